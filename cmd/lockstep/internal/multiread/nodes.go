package multiread

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
)

// StatusTimeout is the default wait for the status of one node, or for the list of members.
const StatusTimeout = 4 * time.Second

// Nodes requests the status of all nodes.
func Nodes(ctx context.Context, c *client.Cluster) []render.Node {
	return NodesWithin(ctx, c, StatusTimeout)
}

// NodesWithin is like Nodes, with a timeout for each node.
func NodesWithin(ctx context.Context, c *client.Cluster, timeout time.Duration) []render.Node {
	members := c.Members()
	if len(members) == 0 { // the node that answers knows no members
		if status, err := admin.New(c).Status(ctx, ""); err == nil {
			return []render.Node{{Node: status.Node, Status: &status}}
		}
	}
	nodes := Statuses(ctx, c, members, timeout)
	AskThroughEndpoint(ctx, c, nodes, timeout)
	// The members may be the initial list of a node that has lost its disk. The node with the
	// highest position has the current list.
	newest := new(admin.Status)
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
	nodes = append(nodes, Statuses(ctx, c, slices.DeleteFunc(slices.Clone(newest.Members), in), timeout)...)
	nodes = slices.DeleteFunc(nodes, func(n render.Node) bool {
		return n.Status == nil && !slices.ContainsFunc(newest.Members, func(m client.Member) bool { return n.Node == m.Node })
	})
	slices.SortFunc(nodes, func(a, b render.Node) int { return cmp.Compare(a.Node, b.Node) })
	return nodes
}

// Statuses requests the status of the given members concurrently.
func Statuses(ctx context.Context, c *client.Cluster, members []client.Member, timeout time.Duration) []render.Node {
	nodes := make([]render.Node, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		nodes[i] = render.Node{Node: m.Node, Address: m.Address}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			status, err := admin.New(c).Status(ctx, m.Address)
			nodes[i].OtherProtocol = errors.Is(err, client.ReasonVersion)
			nodes[i].Unreachable = err != nil && !errors.Is(err, client.ErrNotPermitted) && !nodes[i].OtherProtocol
			switch {
			case err == nil:
				nodes[i] = memberStatus(m, &status)
			case ctx.Err() != nil:
				nodes[i].Problem = fmt.Sprintf("no answer within %v", timeout)
			default:
				nodes[i].Problem = strings.TrimPrefix(cli.Message(err), m.Address+": ")
			}
		})
	}
	wg.Wait()
	return nodes
}

// AskThroughEndpoint adds the status of the nodes that are silent at their own addresses, as far as the node that the client is
// connected to can get it. The endpoint may be a tunnel or a proxy. It takes a small part of the timeout for each node.
func AskThroughEndpoint(ctx context.Context, c *client.Cluster, nodes []render.Node, timeout time.Duration) {
	if !slices.ContainsFunc(nodes, Unreachable) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout/6)
	defer cancel()
	cluster, _ := admin.New(c).Cluster(ctx) // otherwise the nodes stay silent
	for _, found := range cluster.Nodes {
		i := slices.IndexFunc(nodes, func(n render.Node) bool { return n.Unreachable && n.Node == found.Node })
		if i < 0 || found.Status == nil {
			continue
		}
		how := "through " + cluster.Node
		if found.Node == cluster.Node {
			how = "at the endpoint"
		}
		nodes[i].Status, nodes[i].Problem = found.Status, found.Node+" answers "+how+", but not at its own address"
	}
}

// memberStatus combines a member with the status that came from its address. If another node answers there, its status
// would mislead: it asks for a new disk, while the disks of both nodes may be fine.
func memberStatus(m client.Member, status *admin.Status) render.Node {
	if status.Node == m.Node {
		return render.Node{Node: m.Node, Address: m.Address, Status: status}
	}
	return render.Node{Node: m.Node, Address: m.Address, Problem: fmt.Sprintf("%s answers at this address: "+
		"if this is the machine of %s, restore its own configuration, certificates and data", status.Node, m.Node)}
}

// Unreachable reports whether nothing answered at the node's address.
func Unreachable(n render.Node) bool { return n.Unreachable }
