package admincmd

import (
	"context"
	"slices"
	"sync"
	"time"

	"lockstep/api/health"
	"lockstep/client"
	"lockstep/client/admin/federation"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
)

// fetchFederationStatus fetches the status of the other clusters in the federation. The timeout applies per node.
func fetchFederationStatus(ctx context.Context, c *client.Client, timeout time.Duration) *render.FederationStatus {
	f := &render.FederationStatus{OtherClusters: []render.ClusterStatus{}}
	clusters, err := c.Clusters(ctx)
	if err != nil {
		f.Problems = routesUnreadableProblem(err)
		return f
	}
	var wg sync.WaitGroup
	wg.Go(func() {
		o := federation.New(c)
		defer o.Close()
		routes, err := describeRoutes(ctx, o, "/")
		if err != nil {
			routes.Problems = routesUnreadableProblem(err)
		}
		f.Name, f.Problems = routes.Federation, routes.Problems
	})
	others := slices.DeleteFunc(clusters, func(other *client.Cluster) bool { return other.Name() == c.Home().Name() })
	f.OtherClusters = make([]render.ClusterStatus, len(others))
	for i, other := range others {
		wg.Go(func() { f.OtherClusters[i] = fetchOtherClusterStatus(ctx, other, timeout) })
	}
	wg.Wait()
	return f
}

func routesUnreadableProblem(err error) (all health.Problems) {
	all.Add(health.RoutesBroken, "", "failed to read routes: "+cli.FormatError(err),
		"try another cluster: `lockstep routes --endpoints ADDRESS`")
	return all
}

func fetchOtherClusterStatus(ctx context.Context, c *client.Cluster, timeout time.Duration) render.ClusterStatus {
	if err := multiread.AwaitMemberDiscovery(ctx, c); err != nil {
		cluster := unreachableClusterStatus()
		cluster.Cluster, cluster.ConnectionProblem = c.Name(), cli.FormatError(err)
		return cluster
	}
	cluster := render.NewClusterStatus(multiread.NodeStatusesWithTimeout(ctx, c, timeout))
	cluster.Cluster = c.Name()
	addAddressChangeHints(ctx, c, &cluster)
	cluster.Diagnose()
	return cluster
}

// findMissingRoutesSplitBrain reports a split brain if the cluster has no routing table but is listed
// in a federation.
func findMissingRoutesSplitBrain(ctx context.Context, c *client.Client) health.Problems {
	o := federation.New(c)
	defer o.Close()
	return describeStandaloneCluster(ctx, o).Problems
}
