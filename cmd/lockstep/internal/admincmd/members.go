package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/cmdline"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/prose"
)

var (
	errMembershipOutcomeUnknown error = &cli.Error{
		Message:  "the membership change may or may not have been applied",
		ExitCode: cli.ExitUnavailable,
		Hint:     "once `lockstep status` reports a quorum, run `lockstep members` to see whether it was applied",
	}
	// errMembershipNeedsQuorum is returned when there is no leader to process a membership change.
	errMembershipNeedsQuorum error = &cli.Error{
		Message:  "membership changes require a quorum",
		ExitCode: cli.ExitUnavailable,
		Hint: "start a majority of the nodes with their original disks (see `lockstep status`); " +
			"if most of the disks are lost, see `lockstepd recover --help`",
	}
)

func membersCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "members",
		SuggestFor: []string{"member", "peers"},
		Short:      "Manage cluster members",
		Long: `List, add, remove or replace cluster members. Changes that would make the cluster unavailable
are rejected.

Make one change at a time. Once the cluster has accepted a change, interrupting the
command does not cancel it.`,
		Annotations: cmdline.FooterAnnotation(`Exit Codes:
  69   the cluster has no quorum
  75   the change was rejected`),
		Example: `  lockstep members
  lockstep members add n4 10.0.0.4:7411
  lockstep members replace n3                       # rejoin with a new disk
  lockstep members replace n3 n6 10.0.0.6:7411      # replace n3 with n6
  lockstep members -o json | jq -r '.members[] | select(.leader) | .node'`,
		Args: cmdline.RejectUnknownSubcommand,
	}
	configureMembersListCommand(conn, out, cmd)
	list := &cobra.Command{
		Use: "list", Short: "List cluster members", Long: `List each member's role and connection state.`,
		Example: `  lockstep members list -o yaml`, Args: cli.ExactArgs(),
	}
	configureMembersListCommand(conn, out, list)
	cmd.AddCommand(list, addMemberCommand(conn, out), promoteMemberCommand(conn, out), demoteMemberCommand(conn, out),
		replaceMemberCommand(conn, out), applyMembersCommand(conn, out),
		setMemberAddressCommand(conn, out), transferLeadershipCommand(conn, out), removeMemberCommand(conn, out))
	for _, change := range cmd.Commands() {
		if change != list { // identify the user, since operators may share a certificate
			change.PreRun = func(*cobra.Command, []string) { conn.ProcessLabel = cli.ProcessLabel("members") }
		}
	}
	return cmd
}

func configureMembersListCommand(conn *cli.Connector, out cli.Output, cmd *cobra.Command) {
	format := render.AddOutputFlag(cmd)
	cmd.RunE = conn.WrapRunE(func(ctx context.Context, c *client.Client, _ []string) error {
		members, err := admin.New(c).ListMembers(ctx)
		if err != nil {
			return err
		}
		return render.WriteMembers(out.Stdout, *format, members)
	})
}

func findMember(members []admin.MemberInfo, node string) (m admin.MemberInfo, found bool) {
	if i := slices.IndexFunc(members, func(m admin.MemberInfo) bool { return m.Node == node }); i >= 0 {
		return members[i], true
	}
	return admin.MemberInfo{}, false
}

// annotateMembershipError annotates err to indicate whether the membership change may have been applied.
func annotateMembershipError(err error) error {
	switch {
	case errors.Is(err, client.ErrOutcomeUnknown):
		return fmt.Errorf("%w: %w", errMembershipOutcomeUnknown, err)
	case errors.Is(err, client.ErrUnavailable):
		return fmt.Errorf("%w: %w", errMembershipNeedsQuorum, err)
	}
	return err
}

// adviseRoutesSync reminds the operator to publish changed addresses, because clusters never contact
// each other. The command names the new endpoints, since the old ones may be gone by the time it runs.
func adviseRoutesSync(out cli.Output, c *client.Client, members []client.Member) {
	if !c.Federated() {
		return
	}
	var addresses []string
	for _, m := range members {
		addresses = append(addresses, prose.SafeShellArg(m.Address, "ADDRESS"))
	}
	out.Notef("once the change is complete, update the federation's node addresses: lockstep routes sync --cluster %s --endpoints %s",
		prose.SafeShellArg(c.Home().Name(), "CLUSTER"), strings.Join(addresses, ","))
}
