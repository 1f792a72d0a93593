package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/internal/diagnosis"
	"lockstep/internal/logpos"
)

// memberWaitCondition is a member state to wait for. successFormat has a %s for the member name.
type memberWaitCondition struct {
	isMet         func(admin.MemberInfo) bool
	successFormat string
	// If requireCatchUp is set, the node must also reach the log position that the cluster had when the
	// wait started.
	requireCatchUp bool
}

var (
	memberConditionVoter = memberWaitCondition{isMet: func(m admin.MemberInfo) bool {
		return m.Voter && !m.Joining && m.Replaces == ""
	}, successFormat: "%s is now a voter."}
	memberConditionReplica = memberWaitCondition{
		isMet: admin.MemberInfo.IsReplica, successFormat: "%s has caught up and is serving watches and stale reads.", requireCatchUp: true,
	}
	// memberConditionRejoined applies to a voter or replica that is rejoining with a new disk.
	memberConditionRejoined = memberWaitCondition{
		isMet: func(m admin.MemberInfo) bool { return !m.Joining && m.DiskID != "" }, successFormat: "%s has rejoined with its new disk.",
		requireCatchUp: true,
	}
)

func addNoWaitFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("no-wait", false, "do not wait until the change is complete")
}

// changeMemberAndWait makes a change, prints the next step for the user, and waits until the node meets
// condition g.
func changeMemberAndWait(
	ctx context.Context, conn *cli.Connector, out cli.Output, node string, g memberWaitCondition, noWait bool,
	change func(context.Context, *client.Client) (members []admin.MemberInfo, next string, err error),
) error {
	c, err := conn.Open(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	members, next, err := change(ctx, c)
	if err != nil {
		return annotateMembershipError(err)
	}
	defer adviseRoutesSync(out, c, toClientMembers(members))
	if m, _ := findMember(members, node); !g.isMet(m) || !m.Connected {
		if err := render.Fprintf(out.Stdout, "%s\n", render.EscapedLines(next)); err != nil || noWait {
			return err
		}
	}
	err = awaitMemberCondition(ctx, out, c, node, g, members)
	if err != nil && !errors.Is(err, client.ReasonMembership) {
		out.Notef("the change will complete in the background once %s is running; run `lockstep status` to check", node)
	}
	return err
}

func awaitMemberCondition(
	ctx context.Context, out cli.Output, c *client.Client, node string, g memberWaitCondition, members []admin.MemberInfo,
) error {
	var startPosition client.Position
	if g.requireCatchUp {
		status, err := admin.New(c).Status(ctx, "")
		if err != nil {
			return err
		}
		startPosition = status.Position
	}
	for printed := ""; ; {
		m, found := findMember(members, node)
		met := found && g.isMet(m)
		if met && g.requireCatchUp {
			status, err := admin.New(c).Status(ctx, m.Address)
			met = err == nil && status.Position.Compare(startPosition) >= 0
		}
		message := "Waiting for " + node + " to start..."
		switch {
		case !found:
			return &client.Error{
				Op: "wait for " + node, Err: client.ErrInvalid, Reason: client.ReasonMembership,
				Detail: "the node has been removed from the cluster",
			}
		case met:
			message = fmt.Sprintf(g.successFormat, node)
		case m.Connected:
			message = node + " is connected and catching up..."
		default:
			message = cmp.Or(explainJoinFailure(ctx, admin.New(c), m), message)
		}
		if message != printed {
			printed = message
			if err := render.Fprintf(out.Stdout, "%s\n", message); err != nil {
				return err
			}
		}
		if met {
			return warnIfEvenVoterCount(out, members)
		}
		if !cli.Sleep(ctx, cli.PollInterval) {
			return context.Cause(ctx)
		}
		var err error
		members, err = admin.New(c).ListMembers(ctx)
		if err != nil {
			return err
		}
	}
}

// explainJoinFailure returns why a disconnected member cannot join, if it is running with a different CA or with
// data from before a restore. Otherwise it returns "". The cluster only reports such a node as disconnected.
func explainJoinFailure(ctx context.Context, a *admin.Client, m admin.MemberInfo) string {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	switch _, err := a.Status(ctx, m.Address); {
	case errors.Is(err, client.ErrNotPermitted):
		return fmt.Sprintf("%s is running, but cannot join: %s", m.Node, cli.FormatError(err))
	case errors.Is(err, logpos.ErrOldEpoch):
		return m.Node + " is " + diagnosis.OldEpochProblem(m.Node)
	}
	return ""
}

// warnIfEvenVoterCount points out that an even number of voters adds no fault tolerance.
func warnIfEvenVoterCount(out cli.Output, members []admin.MemberInfo) error {
	voters := 0
	for _, m := range members {
		if m.Voter || m.Joining {
			voters++
		}
	}
	if voters == 0 || voters%2 == 1 {
		return nil
	}
	return render.Fprintf(out.Stdout,
		"The cluster has %d voters and can lose %s of them, the same as with %d. With %d voters, it could lose %d.\n",
		voters, cmp.Or(strings.TrimPrefix(strconv.Itoa(voters/2-1), "0"), "none"), voters-1, voters+1, voters/2)
}
