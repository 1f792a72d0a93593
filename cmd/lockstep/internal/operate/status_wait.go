package operate

import (
	"context"
	"errors"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/query"
	"lockstep/internal/render"
)

// errBehind is returned by status if the wait was not long enough.
var errBehind error = &cli.Error{Text: "not all members take part and are up to date", Code: cli.ExitUnavailable}

// settled waits until every member takes part and has everything that the cluster had at first, but for no
// longer than the given time. It returns the last status, and the members that are missing. The error says why the nodes refuse
// this client. Each node has patience to answer. Without any time, it only asks all nodes.
func settled(ctx context.Context, c *client.Client, within, patience time.Duration) (cluster render.Cluster, missing []string, err error) {
	var goal client.Position
	for deadline := time.Now().Add(within); within > 0; {
		members, err := listed(ctx, c)
		if errors.Is(err, client.ErrNotPermitted) {
			return cluster, nil, err
		}
		missing = absent(members)
		if len(missing) == 0 { // otherwise a lost node would delay every look
			cluster = render.NewCluster(query.Statuses(ctx, c, nodesOf(members), patience))
			if goal == (client.Position{}) {
				goal = cluster.Position()
			}
			missing = behind(cluster, goal)
			if cluster.Quorum && len(missing) == 0 {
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
	return render.NewCluster(query.NodesWithin(ctx, c, patience)), missing, nil
}

// listed returns the members that the leader lists, or an error if no leader answers.
func listed(ctx context.Context, c *client.Client) ([]admin.MemberInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, query.StatusTimeout)
	defer cancel()
	return admin.New(c).ListMembers(ctx)
}

func nodesOf(members []admin.MemberInfo) (nodes []client.Member) {
	for _, m := range members {
		nodes = append(nodes, m.Member)
	}
	return nodes
}

// absent returns the members that the leader does not reach, or that have not joined yet.
func absent(members []admin.MemberInfo) (names []string) {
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

// behind returns the nodes that do not take part yet, or do not have everything up to the goal.
func behind(cluster render.Cluster, goal client.Position) (names []string) {
	for _, n := range cluster.Nodes {
		if n.Status == nil || n.Status.Waits != "" || n.Status.Position.Compare(goal) < 0 {
			names = append(names, n.Node)
		}
	}
	return names
}
