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
	"lockstep/internal/diagnosis"
	"lockstep/internal/logpos"
)

// NodeStatusTimeout is the default timeout for fetching a node's status or the member list.
const NodeStatusTimeout = 4 * time.Second

// NodeStatuses requests the status of all nodes.
func NodeStatuses(ctx context.Context, c *client.Cluster) []render.NodeStatus {
	return NodeStatusesWithTimeout(ctx, c, NodeStatusTimeout)
}

// NodeStatusesWithTimeout is like NodeStatuses, with a timeout for each node.
func NodeStatusesWithTimeout(ctx context.Context, c *client.Cluster, timeout time.Duration) []render.NodeStatus {
	nodes := MemberStatuses(ctx, c, c.Members(), timeout)
	if len(nodes) == 0 { // the connected node has no member list yet
		if status, err := admin.New(c).Status(ctx, ""); err == nil {
			nodes = []render.NodeStatus{{Node: status.Node, Status: &status}}
		}
	}
	RetryStatusesViaEndpoint(ctx, c, nodes, timeout)
	// A node that lost its disk reports its configured member list, which may be outdated or empty.
	members := newestMemberList(nodes)
	if len(members) == 0 {
		members = fetchMembersFromEndpoints(ctx, c, nodes, timeout)
	}
	if len(members) == 0 {
		return nodes
	}
	nodes = slices.DeleteFunc(nodes, func(n render.NodeStatus) bool {
		return !hasClusterData(n) &&
			!slices.ContainsFunc(members, func(m client.Member) bool { return n.Node == m.Node && n.Address == m.Address })
	})
	missing := slices.DeleteFunc(slices.Clone(members), func(m client.Member) bool {
		return slices.ContainsFunc(nodes, func(n render.NodeStatus) bool { return n.Node == m.Node })
	})
	nodes = append(nodes, MemberStatuses(ctx, c, missing, timeout)...)
	slices.SortFunc(nodes, func(a, b render.NodeStatus) int { return cmp.Compare(a.Node, b.Node) })
	return nodes
}

func hasClusterData(n render.NodeStatus) bool { return n.Status != nil && n.Status.ClusterID != "" }

// newestMemberList returns the member list of the node with the highest log position, ignoring empty nodes.
func newestMemberList(nodes []render.NodeStatus) []client.Member {
	newest := new(admin.Status)
	for _, n := range nodes {
		if hasClusterData(n) && n.Status.Position.Compare(newest.Position) > 0 {
			newest = n.Status
		}
	}
	return newest.Members
}

// fetchMembersFromEndpoints asks the client's other endpoints for the member list, and returns the first
// one from a node with data.
func fetchMembersFromEndpoints(ctx context.Context, c *client.Cluster, queried []render.NodeStatus, timeout time.Duration) []client.Member {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	endpoints := slices.DeleteFunc(c.Endpoints(), func(endpoint string) bool {
		return slices.ContainsFunc(queried, func(n render.NodeStatus) bool { return n.Address == endpoint })
	})
	responses := make(chan admin.Status, len(endpoints))
	for _, endpoint := range endpoints {
		go func() {
			status, _ := admin.New(c).Status(ctx, endpoint) // an unreachable node is skipped like an empty one
			responses <- status
		}()
	}
	for range endpoints {
		if status := <-responses; status.ClusterID != "" && len(status.Members) > 0 {
			return status.Members
		}
	}
	return nil
}

// MemberStatuses requests the status of the given members concurrently.
func MemberStatuses(ctx context.Context, c *client.Cluster, members []client.Member, timeout time.Duration) []render.NodeStatus {
	nodes := make([]render.NodeStatus, len(members))
	var wg sync.WaitGroup
	for i, m := range members {
		nodes[i] = render.NodeStatus{Node: m.Node, Address: m.Address}
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, timeout)
			defer cancel()
			status, err := admin.New(c).Status(ctx, m.Address)
			nodes[i].UsesOtherProtocol = errors.Is(err, client.ReasonIncompatibleVersion)
			nodes[i].HasOldData = errors.Is(err, logpos.ErrOldEpoch)
			nodes[i].Unreachable = err != nil && !errors.Is(err, client.ErrNotPermitted) && !nodes[i].UsesOtherProtocol && !nodes[i].HasOldData
			switch {
			case err == nil:
				nodes[i] = matchStatusToMember(m, &status)
			case nodes[i].HasOldData:
				nodes[i].ConnectionProblem = diagnosis.OldEpochProblem(m.Node)
			case ctx.Err() != nil:
				nodes[i].ConnectionProblem = fmt.Sprintf("no response within %v", timeout)
			default:
				nodes[i].ConnectionProblem = strings.TrimPrefix(cli.FormatError(err), m.Address+": ")
			}
		})
	}
	wg.Wait()
	return nodes
}

// RetryStatusesViaEndpoint tries to fetch the status of unreachable nodes through the node that the client is
// connected to. This helps when the endpoint is a tunnel or proxy. It uses only a fraction of timeout.
func RetryStatusesViaEndpoint(ctx context.Context, c *client.Cluster, nodes []render.NodeStatus, timeout time.Duration) {
	if !slices.ContainsFunc(nodes, IsUnreachable) {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, timeout/6)
	defer cancel()
	cluster, _ := admin.New(c).Cluster(ctx) // on error, the nodes are reported as unreachable
	for _, found := range cluster.Nodes {
		i := slices.IndexFunc(nodes, func(n render.NodeStatus) bool { return n.Unreachable && n.Node == found.Node })
		if i < 0 || found.Status == nil {
			continue
		}
		route := "through " + cluster.Node
		if found.Node == cluster.Node {
			route = "at the endpoint"
		}
		nodes[i].Status, nodes[i].ConnectionProblem = found.Status, found.Node+" is reachable "+route+", but not at its advertised address"
	}
}

// matchStatusToMember pairs a member with the status returned from its address. If a different node
// responded, the status is discarded because it would wrongly suggest replacing a disk.
func matchStatusToMember(m client.Member, status *admin.Status) render.NodeStatus {
	if status.Node == m.Node {
		return render.NodeStatus{Node: m.Node, Address: m.Address, Status: status}
	}
	return render.NodeStatus{Node: m.Node, Address: m.Address, ConnectionProblem: fmt.Sprintf("%s is responding at this address; "+
		"if this machine should be %s, restore that node's configuration, certificates and data", status.Node, m.Node)}
}

// IsUnreachable reports whether the node did not respond at its advertised address.
func IsUnreachable(n render.NodeStatus) bool { return n.Unreachable }
