package main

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
	"lockstep/internal/launch"
	"lockstep/internal/render"
)

// statusPatience bounds how long status waits for the list of members, and top for the answer of one node.
const statusPatience = 4 * time.Second

// errNoNode is returned only by status. Its hint differs because the hints of other commands
// suggest to run status.
var errNoNode = errors.New("the status is unknown")

func (a *app) statusCommand() *cobra.Command {
	cmd := &cobra.Command{
		Use:        "status",
		SuggestFor: []string{"nodes", "leader", "health"},
		Short:      "Show every node, the leader, and whether there is a quorum",
		Long: `Asks every node of the cluster for its status. LAG is how many log entries a node is behind the
most advanced one. The exit code is 69 if no leader has a quorum. A node that is slow or far away
has four fifths of --timeout to answer.

With --wait, the command returns when every member takes part and is up to date: after a start or a
restore, and between two restarts. The exit code is 69 if that takes too long.

From 30 days before on, it warns of certificates that expire. While a certificate authority is being
replaced, it shows which nodes trust which authority, and whose certificates are still old. It also
warns when a disk has less than 1 GB left, when the audit log has lost records, and when nodes are
too far apart for their timeouts.`,
		Example: `  lockstep status
  lockstep status --wait 1m && systemctl restart lockstepd
  lockstep status -o json | jq -e .quorum`,
		Args: exactly(),
	}
	format := render.OutputFlag(cmd)
	wait := cmd.Flags().Duration("wait", 0, "wait at most this long until all members take part and are up to date")
	cmd.RunE = func(cmd *cobra.Command, _ []string) error {
		if *wait < 0 {
			return usage("lockstep status: --wait %v is negative", *wait)
		}
		patience := a.timeout - a.timeout/5 // the rest is for questions that follow from the answers
		if *wait > 0 {
			a.timeout = max(a.timeout, *wait+statusPatience+patience) // the last look takes time, too
		}
		err := a.with(cmd.Context(), func(ctx context.Context, c *client.Client) error {
			cluster, missing, err := settled(ctx, c, *wait, patience)
			if err != nil {
				return err
			}
			if cause := context.Cause(ctx); errors.As(cause, new(signalError)) {
				return cause // the nodes had no time to answer
			}
			explainMoves(ctx, c, &cluster)
			a.explainSilence(cluster.Nodes)
			cluster.Warnings = append(cluster.Troubles(), cluster.Expiries(time.Now())...)
			if own, _ := inspect(a.located(), time.Now()); own.Warning != "" {
				cluster.Warnings = append(cluster.Warnings, own.Warning)
			}
			if err := render.WriteStatus(a.stdout, *format, cluster); err != nil {
				return err
			}
			if !cluster.Quorum {
				return codeError(exitUnavailable)
			}
			if len(missing) > 0 {
				return fmt.Errorf("%w after %v: %s", errBehind, *wait, strings.Join(missing, ", "))
			}
			return nil
		})
		if errors.Is(err, client.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded) {
			return fmt.Errorf("%w: %w", errNoNode, err)
		}
		return err
	}
	return cmd
}

// explainMoves says which silent nodes run nevertheless. A node that has moved connects to the leader from its new address.
// The leader itself may be silent here, and answer through another node.
func explainMoves(ctx context.Context, c *client.Client, cluster *render.Cluster) {
	hasQuorum := func(n render.Node) bool { return n.Status != nil && n.Status.Quorum }
	if !slices.ContainsFunc(cluster.Nodes, hasQuorum) || !slices.ContainsFunc(cluster.Nodes, silent) {
		return
	}
	members, _ := listed(ctx, c) // only a leader with a quorum answers this
	for i, n := range cluster.Nodes {
		m, _ := memberOf(members, n.Node)
		if !n.Silent || !m.Connected {
			continue
		}
		but := "it is connected to the leader"
		if m.Leader {
			but, cluster.Quorum, cluster.Leader = "it leads", true, n.Node
		}
		cluster.Nodes[i].Problem += fmt.Sprintf("; but %s: if it has moved, run `lockstep members set-address %s ADDRESS`, "+
			"and otherwise check the network between here and %s", but, n.Node, n.Address)
	}
}

func silent(n render.Node) bool { return n.Silent }

// askEndpoint adds the status of the node that the client is connected to, if that node is silent at its own address. The endpoint
// may be a tunnel.
func askEndpoint(ctx context.Context, c *client.Client, nodes []render.Node, patience time.Duration) {
	if !slices.ContainsFunc(nodes, silent) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	status, err := c.Status(ctx, "")
	for i, n := range nodes {
		if err == nil && n.Silent && n.Node == status.Node {
			nodes[i].Status, nodes[i].Problem = &status, n.Node+" answers at the endpoint, and not at its own address"
		}
	}
}

// explainSilence says why nodes of a `lockstepd dev` cluster do not answer, if that command has given them up.
func (a *app) explainSilence(nodes []render.Node) {
	layout := launch.Layout{Root: a.located().DataDir}
	for i, n := range nodes {
		if layout.Root != "" && n.Status == nil {
			nodes[i].Problem = cmp.Or(layout.Down(n.Node), n.Problem)
		}
	}
}

// ask requests the status of all nodes.
func ask(ctx context.Context, c *client.Client) []render.Node {
	return askWithin(ctx, c, statusPatience)
}

// askWithin is like ask, and waits for each node for the given time.
func askWithin(ctx context.Context, c *client.Client, patience time.Duration) []render.Node {
	members := c.Members()
	if len(members) == 0 { // the node that answers knows no members
		if status, err := c.Status(ctx, ""); err == nil {
			return []render.Node{{Node: status.Node, Status: &status}}
		}
	}
	nodes := askAll(ctx, c, members, patience)
	askEndpoint(ctx, c, nodes, patience/8)
	// The members may be the initial list of a node that has lost its disk. The node with the
	// highest position has the current list.
	newest := new(client.Status)
	for _, n := range nodes {
		if n.Status != nil && n.Status.Position.Compare(newest.Position) > 0 {
			newest = n.Status
		}
	}
	if len(newest.Members) == 0 {
		return nodes
	}
	in := func(m client.Member) bool {
		return slices.ContainsFunc(nodes, func(n render.Node) bool { return n.Node == m.Node })
	}
	nodes = append(nodes, askAll(ctx, c, slices.DeleteFunc(slices.Clone(newest.Members), in), patience)...)
	nodes = slices.DeleteFunc(nodes, func(n render.Node) bool {
		return n.Status == nil && !slices.ContainsFunc(newest.Members, func(m client.Member) bool { return n.Node == m.Node })
	})
	slices.SortFunc(nodes, func(a, b render.Node) int { return cmp.Compare(a.Node, b.Node) })
	return nodes
}

// askAll requests the status of the given members concurrently.
func askAll(ctx context.Context, c *client.Client, members []client.Member, patience time.Duration) []render.Node {
	nodes := make([]render.Node, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		nodes[i] = render.Node{Node: m.Node, Address: m.Address}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, patience)
			defer cancel()
			status, err := c.Status(ctx, m.Address)
			nodes[i].OtherProtocol = errors.Is(err, client.ReasonVersion)
			nodes[i].Silent = err != nil && !errors.Is(err, client.ErrNotPermitted) && !nodes[i].OtherProtocol
			switch {
			case err == nil:
				nodes[i] = answered(m, &status)
			case ctx.Err() != nil:
				nodes[i].Problem = fmt.Sprintf("no answer within %v", patience)
			default:
				nodes[i].Problem = strings.TrimPrefix(plain(err), m.Address+": ")
			}
		})
	}
	wg.Wait()
	return nodes
}

// answered combines a member with the status that came from its address. If another node answers there, its status
// would mislead: it asks for a new disk, while the disks of both nodes may be fine.
func answered(m client.Member, status *client.Status) render.Node {
	if status.Node == m.Node {
		return render.Node{Node: m.Node, Address: m.Address, Status: status}
	}
	return render.Node{Node: m.Node, Address: m.Address, Problem: fmt.Sprintf("%s answers at this address: "+
		"if this is the machine of %s, give it back its own configuration, certificates and data", status.Node, m.Node)}
}
