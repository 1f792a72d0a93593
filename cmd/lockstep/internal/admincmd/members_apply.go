package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/internal/validate"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/prose"
)

const diskProbeTimeout = 3 * time.Second

const minFaultTolerantVoters = 3

func applyMembersCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "apply NODE=ADDRESS...",
		Short: "Reconcile the cluster with a list of voters",
		Long: `Change the cluster's voters to match the given list. The command adds missing voters, readmits
members with empty disks, waits for them to catch up, and then removes unlisted voters. Keep the
old voters running until it finishes. Unlisted replicas are not affected.

The command is idempotent. If it is interrupted, run it again.`,
		Example: `  lockstep members apply n1=10.0.0.1:7411 n2=10.0.0.2:7411 n4=10.0.0.4:7411`,
		Args:    cobra.ArbitraryArgs,
	}
	noWait := cmd.Flags().Bool("no-wait", false, "if a node is still joining, exit without waiting or removing any voters")
	yes := cmd.Flags().Bool("yes", false, "allow fewer than three voters, which provides no fault tolerance")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		desired, err := parseVoters(args)
		if err != nil {
			return cli.Usagef("lockstep members apply: %w", err)
		}
		c, err := conn.Open(cmd.Context())
		if err != nil {
			return err
		}
		defer c.Close()
		r := &voterReconciler{admin: admin.New(c), out: out, desiredVoters: desired, allowTooFewVoters: *yes}
		if err := r.run(cmd.Context(), *noWait); err != nil {
			return annotateMembershipError(err)
		}
		adviseRoutesSync(out, c, desired)
		return nil
	}
	return cmd
}

// parseVoters parses arguments of the form NODE=ADDRESS.
func parseVoters(args []string) ([]client.Member, error) {
	if len(args) == 0 {
		return nil, errors.New("no voters specified: list each voter as NODE=ADDRESS")
	}
	var voters []client.Member
	for _, arg := range args {
		node, address, found := strings.Cut(arg, "=")
		if !found {
			return nil, fmt.Errorf("%q has no address: expected NODE=ADDRESS", arg)
		}
		if err := errors.Join(validate.NodeID(node), validate.Address(address)); err != nil {
			return nil, err
		}
		if slices.ContainsFunc(voters, func(m client.Member) bool { return m.Node == node || m.Address == address }) {
			return nil, fmt.Errorf("duplicate node name or address in %q", arg)
		}
		voters = append(voters, client.Member{Node: node, Address: address})
	}
	return voters, nil
}

// voterReconciler moves a cluster toward the desired set of voters. It is stateless: each iteration starts
// by fetching the member list from the leader.
type voterReconciler struct {
	admin         *admin.Client
	out           cli.Output
	desiredVoters []client.Member
	// allowTooFewVoters permits shrinking to fewer than minFaultTolerantVoters voters.
	allowTooFewVoters bool
}

func (r *voterReconciler) run(ctx context.Context, noWait bool) error {
	for printed := ""; ; {
		members, err := r.admin.ListMembers(ctx)
		if err != nil {
			return err
		}
		if err := r.checkDesiredVoters(members); err != nil {
			return newVoterListError(err.Error())
		}
		if i := slices.IndexFunc(members, r.isUndesiredJoiningMember); i >= 0 {
			if err := r.removeMember(ctx, members[i].Node); err != nil {
				return err
			}
			continue
		}
		joining, err := r.addMissingVoters(ctx, members)
		if err != nil {
			return err
		}
		if len(joining) == 0 {
			return r.removeUndesiredVoters(ctx, members)
		}
		if err := r.checkMembersCanJoin(ctx, members); err != nil {
			return err
		}
		names := strings.Join(joining, ", ")
		if noWait {
			return render.Fprintf(r.out.Stdout, "Still joining: %s. Run this command again to finish.\n", names)
		}
		if names != printed {
			printed = names
			r.out.Notef("waiting for %s to start and catch up", names)
		}
		if !cli.Sleep(ctx, cli.PollInterval) {
			return context.Cause(ctx)
		}
	}
}

// checkMembersCanJoin returns an error if a joining member is running, but will never connect without an operator.
func (r *voterReconciler) checkMembersCanJoin(ctx context.Context, members []admin.MemberInfo) error {
	for _, m := range members {
		if !m.Joining || m.Connected {
			continue
		}
		if reason := explainJoinFailure(ctx, r.admin, m); reason != "" {
			return newVoterListError(reason + "; then run this command again")
		}
	}
	return nil
}

func (r *voterReconciler) isDesiredVoter(node string) bool {
	return slices.ContainsFunc(r.desiredVoters, func(w client.Member) bool { return w.Node == node })
}

// isUndesiredJoiningMember reports whether m is still joining but is no longer in the desired list. These members
// are removed first, because a desired node may use the same address.
func (r *voterReconciler) isUndesiredJoiningMember(m admin.MemberInfo) bool {
	return m.Joining && !m.Voter && !r.isDesiredVoter(m.Node)
}

func newVoterListError(detail string) error {
	return &client.Error{Op: "apply members", Err: client.ErrInvalid, Reason: client.ReasonMembership, Detail: detail}
}

// checkDesiredVoters checks the desired voters for likely mistakes.
func (r *voterReconciler) checkDesiredVoters(members []admin.MemberInfo) error {
	for _, w := range r.desiredVoters {
		if m, found := findMember(members, w.Node); found && m.Address != w.Address {
			return fmt.Errorf("%s is at %s; to move it, run `lockstep members set-address %s %s`",
				m.Node, m.Address, m.Node, prose.SafeShellArg(w.Address, "ADDRESS"))
		}
	}
	if !slices.ContainsFunc(members, func(m admin.MemberInfo) bool { return m.Voter && r.isDesiredVoter(m.Node) }) {
		return errors.New("the list contains none of the current voters; include the voters you want to keep, or use `lockstep members add`")
	}
	removes := slices.ContainsFunc(members, func(m admin.MemberInfo) bool { return m.Voter && !r.isDesiredVoter(m.Node) })
	if removes && len(r.desiredVoters) < minFaultTolerantVoters && !r.allowTooFewVoters {
		return errors.New("a cluster with fewer than three voters cannot tolerate a failure; list more voters or confirm with --yes")
	}
	return nil
}

// addMissingVoters adds or readmits the desired nodes, and returns the ones that are not voters yet.
func (r *voterReconciler) addMissingVoters(ctx context.Context, members []admin.MemberInfo) (joining []string, err error) {
	for _, w := range r.desiredVoters {
		m, found := findMember(members, w.Node)
		switch {
		case !found || m.IsReplica():
			r.out.Notef("adding %s as a voter", w.Node)
			_, err = r.admin.AddMember(ctx, w.Node, w.Address)
		case r.hasLostDisk(ctx, m):
			r.out.Notef("%s is running on an empty disk; replacing its old disk", w.Node)
			_, err = r.admin.ReplaceMember(ctx, w.Node)
		case memberConditionVoter.isMet(m):
			continue
		}
		if err != nil {
			return nil, err
		}
		joining = append(joining, w.Node)
	}
	return joining, nil
}

// hasLostDisk reports whether a member is running with an empty disk. The node must confirm this itself,
// since an unreachable node may still have its data.
func (r *voterReconciler) hasLostDisk(ctx context.Context, m admin.MemberInfo) bool {
	if m.Connected || m.DiskID == "" {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, diskProbeTimeout)
	defer cancel()
	status, err := r.admin.Status(ctx, m.Address)
	return err == nil && status.Node == m.Node && status.ClusterID == "" && status.JoinWaitReason != ""
}

func (r *voterReconciler) removeUndesiredVoters(ctx context.Context, members []admin.MemberInfo) error {
	down := slices.IndexFunc(members, func(m admin.MemberInfo) bool { return !m.Connected && r.isDesiredVoter(m.Node) })
	leaving := slices.IndexFunc(members, func(m admin.MemberInfo) bool { return m.Connected && m.Voter && !r.isDesiredVoter(m.Node) })
	if down >= 0 && leaving >= 0 {
		return newVoterListError(fmt.Sprintf("%s is unreachable from the leader, so no voter was removed; repair it, or list %s instead",
			members[down].Node, members[leaving].Node))
	}
	slices.SortStableFunc(members, func(a, b admin.MemberInfo) int { return cmp.Compare(memberRemovalRank(a), memberRemovalRank(b)) })
	var voters []admin.MemberInfo
	for _, m := range members {
		switch {
		case r.isDesiredVoter(m.Node):
			voters = append(voters, m)
			if !m.Connected {
				r.out.Notef("%s is unreachable from the leader; run `lockstep status` for details", m.Node)
			}
		case !m.IsReplica():
			if err := r.removeMember(ctx, m.Node); err != nil {
				return err
			}
		}
	}
	var names []string
	for _, w := range r.desiredVoters {
		names = append(names, w.Node)
	}
	if err := render.Fprintf(r.out.Stdout, "Voters: %s\n", strings.Join(names, ", ")); err != nil {
		return err
	}
	return warnIfEvenVoterCount(r.out, voters)
}

func (r *voterReconciler) removeMember(ctx context.Context, node string) error {
	if _, err := r.admin.RemoveMember(ctx, node); err != nil {
		return err
	}
	r.out.Notef("removed %s; stop it if it is still running", node)
	return nil
}

// memberRemovalRank orders members for removal, least important first. The cluster rejects the removal of a
// healthy voter while another member is joining.
func memberRemovalRank(m admin.MemberInfo) int {
	switch {
	case m.Leader:
		return 2
	case m.Connected && !m.Joining:
		return 1
	default:
		return 0
	}
}
