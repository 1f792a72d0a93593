package admincmd

import (
	"context"
	"errors"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
)

// errMembersNotReady is returned by status if --wait expires.
var errMembersNotReady error = &cli.Error{Message: "not all members are healthy and up to date", ExitCode: cli.ExitUnavailable}

// awaitMembersReady polls until every member has joined and caught up to the log position seen in the first
// poll, or until within has elapsed. If within is 0, it polls once. The timeout applies per node.
//
// It returns the latest status and the members that are not ready. It only fails if the nodes reject
// this client.
func awaitMembersReady(
	ctx context.Context, c *client.Client, within, timeout time.Duration,
) (cluster render.ClusterStatus, missing []string, err error) {
	var goal client.Position
	for deadline := time.Now().Add(within); within > 0; {
		members, err := fetchMembersFromLeader(ctx, c)
		if errors.Is(err, client.ErrNotPermitted) {
			return cluster, nil, err
		}
		missing = absentMemberNames(members)
		if len(missing) == 0 { // querying a disconnected node would delay every poll
			nodes := multiread.MemberStatuses(ctx, c.Home(), toClientMembers(members), timeout)
			multiread.RetryStatusesViaEndpoint(ctx, c.Home(), nodes, timeout)
			cluster = render.NewClusterStatus(nodes)
			if goal == (client.Position{}) {
				goal = cluster.HighestLogPosition()
			}
			missing = unreadyNodeNames(cluster, goal)
			if cluster.HasQuorum && len(missing) == 0 {
				return cluster, nil, nil
			}
		}
		if time.Now().After(deadline) {
			break
		}
		if !cli.Sleep(ctx, cli.PollInterval) {
			return cluster, missing, nil
		}
	}
	return render.NewClusterStatus(multiread.NodeStatusesWithTimeout(ctx, c.Home(), timeout)), missing, nil
}

func fetchMembersFromLeader(ctx context.Context, c client.Target) ([]admin.MemberInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, multiread.NodeStatusTimeout)
	defer cancel()
	return admin.New(c).ListMembers(ctx)
}

func toClientMembers(members []admin.MemberInfo) (nodes []client.Member) {
	for _, m := range members {
		nodes = append(nodes, m.Member)
	}
	return nodes
}

// absentMemberNames returns the members that are disconnected from the leader, or have not joined yet.
func absentMemberNames(members []admin.MemberInfo) (names []string) {
	if len(members) == 0 {
		return []string{"the leader"}
	}
	for _, m := range members {
		if !m.Connected || m.Joining || m.Replaces != "" {
			names = append(names, m.Node)
		}
	}
	return names
}

// unreadyNodeNames returns the nodes that are unhealthy or have not caught up to goal.
func unreadyNodeNames(cluster render.ClusterStatus, goal client.Position) (names []string) {
	for _, n := range cluster.Nodes {
		if n.Status == nil || len(cluster.Problems.NodeFailures(n.Node)) > 0 || n.Status.Position.Compare(goal) < 0 {
			names = append(names, n.Node)
		}
	}
	return names
}
