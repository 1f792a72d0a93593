package admincmd

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"lockstep/client"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
	"lockstep/internal/localcluster"
)

func statusCommand(conn *cli.Connector, out cli.Output) *cobra.Command {
	cmd := &cobra.Command{
		Use:        "status",
		SuggestFor: []string{"nodes", "leader", "health"},
		Short:      "Show every node, the leader, and whether there is a quorum",
		Long: `Asks every node of the cluster for its status. LAG is how many log entries a node is behind the
most advanced one. The exit code is 69 if no leader has a quorum. A node that is slow or far away
has four fifths of --timeout to answer. If it cannot be reached from here, as behind a proxy, the
node at the endpoint asks it.

The exit code is 70 if a node sees a split brain: a replica whose state differs, a copied disk, or
a rival cluster of the same name. "Split brain" in docs/repair.md says what to do.

With --wait, the command returns when every member has joined and is up to date: after a start or a
restore, and between two restarts. The exit code is 69 if that takes too long.

It warns about certificates that expire within 30 days. While a certificate authority is being
replaced, it shows which nodes trust which CA, and whose certificates are still old. It also
warns when a disk has less than 1 GB left, when the audit log has lost records, and when nodes are
too far apart for their timeouts, fall behind, or run different versions.

It warns when a limit or quota is 80% used. --capacity lists all of them, and shows operators the
largest user of each. See "Capacity" in docs/reference.md.

If several clusters divide the paths, it covers all of them, except with --wait.`,
		Example: `  lockstep status
  lockstep status --capacity
  lockstep status --wait 1m && systemctl restart lockstepd
  lockstep status -o json | jq -e .quorum`,
		Args: cli.ExactArgs(),
	}
	format := render.OutputFlag(cmd)
	wait := cmd.Flags().Duration("wait", 0, "wait at most this long until all members have joined and are up to date")
	allLimits := cmd.Flags().Bool("capacity", false, "list the usage of every limit")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *wait < 0 {
			return cli.Usagef("lockstep status: --wait %v is negative", *wait)
		}
		timeout := conn.Timeout - conn.Timeout/5 // leave time for follow-up requests
		if *wait > 0 {
			conn.Timeout = max(conn.Timeout, *wait+multiread.StatusTimeout+timeout) // the last poll takes time, too
		}
		err := conn.Do(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			var federation *render.Federation
			var asking sync.WaitGroup
			if *wait > 0 {
				conn.NoteCluster(c)
			} else if c.Federated() {
				asking.Go(func() { federation = federationStatus(cmd.Context(), c, timeout) })
			}
			cluster, missing, err := awaitReady(ctx, c, *wait, timeout)
			if err != nil {
				return err
			}
			if cause := context.Cause(ctx); errors.As(cause, new(cli.SignalError)) {
				return cause // the nodes had no time to answer
			}
			explainMoves(ctx, c, &cluster)
			asking.Wait()
			if federation != nil {
				cluster.Cluster = c.Home().Name() // also if no node answers
				cluster.Federation = federation
				cluster.CheckOptions()
			}
			explainUnreachable(conn, cluster.Nodes)
			cluster.Warnings = append(cluster.HealthWarnings(), cluster.Expiries(time.Now())...)
			if own, _ := cli.CheckCertificate(conn.Locate(), time.Now()); own.Warning != "" {
				cluster.Warnings = append(cluster.Warnings, own.Warning)
			}
			cluster.AllLimits = *allLimits
			if err := render.WriteStatus(out.Stdout, *format, cluster); err != nil {
				return err
			}
			if slices.ContainsFunc(cluster.All(), func(c render.Cluster) bool { return len(c.SplitBrain) > 0 }) {
				return cli.ExitError(cli.ExitSplitBrain)
			}
			if !cluster.Available() {
				return cli.ExitError(cli.ExitUnavailable)
			}
			if len(missing) > 0 {
				return fmt.Errorf("%w after %v: %s", errNotReady, *wait, strings.Join(missing, ", "))
			}
			return nil
		})
		if errors.Is(err, client.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
			return fmt.Errorf("%w: %w", cli.ErrNoStatus, err)
		}
		return err
	}
	return cmd
}

// explainMoves marks unreachable nodes that are still connected to the leader, for example from a new address. The leader
// itself may be unreachable from here, and answer through another node.
func explainMoves(ctx context.Context, c client.Target, cluster *render.Cluster) {
	if len(cluster.SplitBrain) > 0 {
		return // nodes may be unreachable because this client has met a rival cluster
	}
	hasQuorum := func(n render.Node) bool { return n.Status != nil && n.Status.Quorum }
	if !slices.ContainsFunc(cluster.Nodes, hasQuorum) || !slices.ContainsFunc(cluster.Nodes, multiread.Unreachable) {
		return
	}
	members, _ := leaderMembers(ctx, c) // only a leader with a quorum answers this
	for i, n := range cluster.Nodes {
		m, _ := memberOf(members, n.Node)
		if !n.Unreachable || !m.Connected {
			continue
		}
		but := "it is connected to the leader"
		if m.Leader {
			but = "it leads"
			cluster.Quorum = true
			cluster.Leader = n.Node
		}
		cluster.Nodes[i].Problem += fmt.Sprintf("; but %s: if it has moved, run `lockstep members set-address %s ADDRESS`, "+
			"and otherwise check the network between here and %s", but, n.Node, n.Address)
	}
}

// explainUnreachable says why nodes of a `lockstepd dev` cluster do not answer, if that command has stopped restarting them.
func explainUnreachable(conn *cli.Connector, nodes []render.Node) {
	layout := localcluster.Layout{Root: conn.Locate().DataDir}
	for i, n := range nodes {
		if layout.Root != "" && n.Status == nil {
			nodes[i].Problem = cmp.Or(layout.Down(n.Node), n.Problem)
		}
	}
}
