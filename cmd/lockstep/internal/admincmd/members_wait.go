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
)

// goal is a member state to wait for. reached is the success message, with %s for the member name.
type goal struct {
	met     func(admin.MemberInfo) bool
	reached string
	// If applied is set, the node must also reach the log position that the cluster had when the wait started.
	applied bool
}

var (
	goalVoter   = goal{met: func(m admin.MemberInfo) bool { return m.Voter && !m.Joining && m.Replaces == "" }, reached: "%s is now a voter."}
	goalReplica = goal{met: admin.MemberInfo.Replica, reached: "%s has caught up and is serving watches and stale reads.", applied: true}
	// goalRejoined applies to a voter or replica that is rejoining with a new disk.
	goalRejoined = goal{
		met: func(m admin.MemberInfo) bool { return !m.Joining && m.DiskID != "" }, reached: "%s has rejoined with its new disk.", applied: true,
	}
)

func addNoWaitFlag(cmd *cobra.Command) *bool {
	return cmd.Flags().Bool("no-wait", false, "do not wait until the change is complete")
}

// changeAndWait makes a change, prints the next step for the user, and waits until the node meets the goal.
func changeAndWait(
	ctx context.Context, conn *cli.Connector, out cli.Output, node string, g goal, noWait bool,
	change func(context.Context, *client.Client) (members []admin.MemberInfo, next string, err error),
) error {
	c, err := conn.Open(ctx)
	if err != nil {
		return err
	}
	defer c.Close()
	members, next, err := change(ctx, c)
	if err != nil {
		return changeError(err)
	}
	defer adviseRoutesSync(out, c, nodesOf(members))
	if m, _ := memberOf(members, node); !g.met(m) || !m.Connected {
		if err := render.Fprintf(out.Stdout, "%s\n", render.Lines(next)); err != nil || noWait {
			return err
		}
	}
	err = awaitGoal(ctx, out, c, node, g, members)
	if err != nil && !errors.Is(err, client.ReasonMembership) {
		out.Notef("the change will complete in the background once %s is running; run `lockstep status` to check", node)
	}
	return err
}

// awaitGoal waits until a node meets the goal, and prints its progress.
func awaitGoal(ctx context.Context, out cli.Output, c *client.Client, node string, g goal, members []admin.MemberInfo) error {
	var begun client.Position
	if g.applied {
		status, err := admin.New(c).Status(ctx, "")
		if err != nil {
			return err
		}
		begun = status.Position
	}
	for printed := ""; ; {
		m, found := memberOf(members, node)
		met := found && g.met(m)
		if met && g.applied {
			status, err := admin.New(c).Status(ctx, m.Address)
			met = err == nil && status.Position.Compare(begun) >= 0
		}
		now := "Waiting for " + node + " to start..."
		switch {
		case !found:
			return &client.Error{
				Op: "wait for " + node, Err: client.ErrInvalid, Reason: client.ReasonMembership,
				Detail: "the node has been removed from the cluster",
			}
		case met:
			now = fmt.Sprintf(g.reached, node)
		case m.Connected:
			now = node + " is connected and catching up..."
		default:
			if why := checkTrust(ctx, c, m.Address); why != nil {
				now = fmt.Sprintf("%s is running, but cannot join: %s", node, cli.Message(why))
			}
		}
		if now != printed {
			printed = now
			if err := render.Fprintf(out.Stdout, "%s\n", now); err != nil {
				return err
			}
		}
		if met {
			return adviseOnVoters(out, members)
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

// checkTrust returns an error if the node at address uses a different CA. We check this directly
// because the cluster only reports the node as disconnected.
func checkTrust(ctx context.Context, c *client.Client, address string) error {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := admin.New(c).Status(ctx, address); errors.Is(err, client.ErrNotPermitted) {
		return err
	}
	return nil
}

// adviseOnVoters warns if the cluster has an even number of voters, which adds no fault tolerance.
func adviseOnVoters(out cli.Output, members []admin.MemberInfo) error {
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
