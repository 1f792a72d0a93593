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

// federationStatus fetches the status of the other clusters in the federation. The timeout applies per node.
func federationStatus(ctx context.Context, c *client.Client, timeout time.Duration) *render.Federation {
	f := &render.Federation{OtherClusters: []render.Cluster{}}
	clusters, err := c.Clusters(ctx)
	if err != nil {
		f.Problems = unknownRoutes(err)
		return f
	}
	var asking sync.WaitGroup
	asking.Go(func() {
		o := federation.New(c)
		defer o.Close()
		routes, err := describeRoutes(ctx, o, "/")
		if err != nil {
			routes.Problems = unknownRoutes(err)
		}
		f.Name, f.Problems = routes.Federation, routes.Problems
	})
	others := slices.DeleteFunc(clusters, func(other *client.Cluster) bool { return other.Name() == c.Home().Name() })
	f.OtherClusters = make([]render.Cluster, len(others))
	for i, other := range others {
		asking.Go(func() { f.OtherClusters[i] = otherStatus(ctx, other, timeout) })
	}
	asking.Wait()
	return f
}

func unknownRoutes(err error) (all health.Problems) {
	all.Add(health.RoutesBroken, "", "failed to read routes: "+cli.Message(err), "try another cluster: `lockstep routes --endpoints ADDRESS`")
	return all
}

func otherStatus(ctx context.Context, c *client.Cluster, timeout time.Duration) render.Cluster {
	if err := multiread.Connect(ctx, c); err != nil {
		cluster := unreachableCluster()
		cluster.Cluster, cluster.Problem = c.Name(), cli.Message(err)
		return cluster
	}
	cluster := render.NewCluster(multiread.NodesWithin(ctx, c, timeout))
	cluster.Cluster = c.Name()
	explainMoves(ctx, c, &cluster)
	cluster.Diagnose()
	return cluster
}

// standaloneConflicts reports a split brain if the cluster has no routing table but is listed in a federation.
func standaloneConflicts(ctx context.Context, c *client.Client) health.Problems {
	o := federation.New(c)
	defer o.Close()
	return describeStandalone(ctx, o).Problems
}
