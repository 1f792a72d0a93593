package admincmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/cmd/lockstep/internal/cli"
	"lockstep/cmd/lockstep/internal/multiread"
	"lockstep/internal/prose"
)

// clusterFanout applies a permission, password or policy change to every cluster in a federation, or to a
// single standalone cluster. A failure in one cluster does not stop the others, because revocations
// must take effect even during an outage.
type clusterFanout struct {
	// client routes each request to the cluster that owns the path.
	client   *client.Client
	clusters []*client.Cluster
	// errs holds each cluster's first error. Later steps skip failed clusters.
	errs    []error
	timeout time.Duration
	// isRoutesSyncUnsafe is set if "routes sync" could revert a partially applied change instead of completing it.
	isRoutesSyncUnsafe bool
}

func changeAllClusters(ctx context.Context, conn *cli.Connector, change func(*clusterFanout) error) error {
	return conn.WithClient(ctx, func(ctx context.Context, c *client.Client) error {
		clusters, err := c.Clusters(ctx)
		if err != nil {
			return err
		}
		return change(&clusterFanout{client: c, clusters: clusters, errs: make([]error, len(clusters)), timeout: conn.Timeout})
	})
}

// forEachHealthy calls do concurrently for the clusters that have not failed.
func (f *clusterFanout) forEachHealthy(ctx context.Context, do func(ctx context.Context, i int, c *client.Cluster) error) {
	ctx, cancel := context.WithTimeout(ctx, f.timeout)
	defer cancel()
	for i, err := range multiread.ForEachCluster(f.clusters, func(i int, c *client.Cluster) error {
		if f.errs[i] != nil {
			return nil //nolint:nilerr // keep the original error
		}
		return do(ctx, i, c)
	}) {
		if err != nil {
			f.errs[i] = err
		}
	}
}

// firstHealthyIndex returns the index of the first cluster that has not failed, or -1.
func (f *clusterFanout) firstHealthyIndex() int { return slices.Index(f.errs, nil) }

// failureSummary returns an error that lists the clusters that missed the change and explains how to complete it.
func (f *clusterFanout) failureSummary() error {
	var done, failed []string
	for i, c := range f.clusters {
		if f.errs[i] == nil {
			done = append(done, c.Name())
		} else {
			failed = append(failed, c.Name())
		}
	}
	if len(done) == 0 || len(failed) == 0 {
		return errors.Join(f.errs...)
	}
	advice := "run the command again"
	if !f.isRoutesSyncUnsafe {
		advice += ", or `lockstep routes sync --from " + prose.SafeShellArg(done[0], "CLUSTER") + "`"
	}
	return fmt.Errorf("the change was applied to %s, but NOT to %s; to complete it, %s\n%w",
		strings.Join(done, ", "), strings.Join(failed, ", "), advice, errors.Join(f.errs...))
}

// fetchACLs returns each cluster's ACL, with nil for failed clusters.
func (f *clusterFanout) fetchACLs(ctx context.Context, op string) []*admin.Access {
	lists := make([]*admin.Access, len(f.clusters))
	f.forEachHealthy(ctx, func(ctx context.Context, i int, c *client.Cluster) (err error) {
		lists[i], err = fetchACLAsOperator(ctx, c, op)
		return err
	})
	return lists
}

// trustedACLs returns a copy of lists with nil for the clusters that have no routes. Revoked operator
// credentials may still work on such a cluster, so its ACL must not affect the others.
func (f *clusterFanout) trustedACLs(ctx context.Context, lists []*admin.Access) []*admin.Access {
	if len(lists) == 1 {
		return lists
	}
	trusted := make([]*admin.Access, len(lists))
	f.forEachHealthy(ctx, func(ctx context.Context, i int, c *client.Cluster) error {
		table, _, err := admin.New(c).Routes(ctx)
		if table != nil && len(table.Routes) > 0 {
			trusted[i] = lists[i]
		}
		return err
	})
	return trusted
}

// checkAllClustersUpdated returns an error if a new or replacement cluster may have missed the change. A cluster
// is added to the routing tables before it copies revocations, and we read the tables after making the
// change. The cluster has therefore either copied the change or appears in the tables.
func (f *clusterFanout) checkAllClustersUpdated(ctx context.Context) error {
	tables := make([]*routes.Table, len(f.clusters))
	f.forEachHealthy(ctx, func(ctx context.Context, i int, c *client.Cluster) (err error) {
		tables[i], _, err = admin.New(c).Routes(ctx)
		return err
	})
	return checkRoutedClustersReached(tables)
}

// checkRoutedClustersReached returns an error unless we reached every cluster named in the routing tables, at its
// latest known epoch.
func checkRoutedClustersReached(tables []*routes.Table) error {
	if slices.Contains(tables, nil) {
		return nil // not a federation, or failureSummary reports the failed cluster
	}
	var known routes.Clusters
	for _, t := range tables {
		known = known.Merge(t.Clusters...)
	}
	incomplete := func(text string) error {
		return &cli.Error{
			Message: text, ExitCode: cli.ExitUnavailable, Hint: "run the command again on an active cluster (see `lockstep routes`)",
		}
	}
	for _, name := range known.Names() {
		entry, _ := known.Find(name)
		if !slices.ContainsFunc(tables, func(t *routes.Table) bool { return t.Cluster == name && t.LocalCluster().Epoch >= entry.Epoch }) {
			return incomplete("the change may have missed cluster " + name + ", which was added or replaced")
		}
	}
	if !slices.ContainsFunc(tables, func(t *routes.Table) bool { return t.Active }) {
		return incomplete("the change only reached inactive clusters, whose cluster lists may be out of date")
	}
	for _, t := range tables {
		if !t.Active && !isInActiveClusterRoutes(t.LocalCluster(), tables) {
			return &cli.Error{
				Message:  "cluster " + t.Cluster + " is inactive, and its predecessor may still be serving without the change",
				ExitCode: cli.ExitUnavailable, Hint: "stop the old nodes; see lockstep routes activate --help",
			}
		}
	}
	return nil
}

// isInActiveClusterRoutes reports whether c appears with the same epoch in an active cluster's
// routing table. A replacement cluster only appears there after the operator has confirmed that the
// old cluster is stopped.
func isInActiveClusterRoutes(c routes.Cluster, tables []*routes.Table) bool {
	return slices.ContainsFunc(tables, func(t *routes.Table) bool {
		entry, _ := t.Clusters.Find(c.Name)
		return t.Active && entry.Epoch == c.Epoch
	})
}
