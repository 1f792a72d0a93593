package admincmd

import (
	"context"
	"slices"
	"sync"
	"time"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/admin/federation"
	"lockstep/cmd/internal/render"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
)

// federationStatus asks the other clusters of c's federation. timeout bounds the wait for each node.
func federationStatus(ctx context.Context, c *client.Client, timeout time.Duration) *render.Federation {
	f := &render.Federation{Others: []render.Cluster{}, Findings: []admin.Finding{}}
	clusters, err := c.Clusters(ctx)
	if err != nil {
		f.Findings = append(f.Findings, unknownRoutes(err))
		return f
	}
	var asking sync.WaitGroup
	asking.Go(func() {
		o := federation.New(c)
		defer o.Close()
		routes, err := describeRoutes(ctx, o, "/")
		if err != nil {
			routes.Findings = []admin.Finding{unknownRoutes(err)}
		}
		f.Name, f.Findings = routes.Federation, routes.Findings
	})
	others := slices.DeleteFunc(clusters, func(other *client.Cluster) bool { return other.Name() == c.Home().Name() })
	f.Others = make([]render.Cluster, len(others))
	for i, other := range others {
		asking.Go(func() { f.Others[i] = otherStatus(ctx, other, timeout) })
	}
	asking.Wait()
	return f
}

func unknownRoutes(err error) admin.Finding {
	return admin.Finding{
		Critical: true, What: "The routes are unknown: " + cli.Message(err) + ".",
		Remedy: "Ask another cluster: `lockstep routes --cluster NAME`.",
	}
}

func otherStatus(ctx context.Context, c *client.Cluster, timeout time.Duration) render.Cluster {
	if err := multiread.Connect(ctx, c); err != nil {
		return render.Cluster{Cluster: c.Name(), Nodes: []render.Node{}, Problem: cli.Message(err)}
	}
	cluster := render.NewCluster(multiread.NodesWithin(ctx, c, timeout))
	cluster.Cluster = c.Name()
	explainMoves(ctx, c, &cluster)
	cluster.Warnings = append(cluster.HealthWarnings(), cluster.Expiries(time.Now())...)
	return cluster
}
