package client

import (
	"context"
	"errors"
	"slices"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// watchTargets holds the information needed to restart a watch on the clusters that own its prefix.
type watchTargets struct {
	// positionsByCluster holds the current log position of each owning cluster. The watch's initial snapshot must
	// be at least this recent, or it could predate a move.
	positionsByCluster map[*Cluster]*Position
	// allowPartial is set if the watch may skip clusters that are down.
	allowPartial        bool
	unavailableClusters []string
}

func (t watchTargets) isUnavailable(c *Cluster) bool {
	return slices.Contains(t.unavailableClusters, c.Name())
}

// locateWatchTargets is like locateOwningClusters, but also skips the inactive clusters that own nothing. A watch
// on "/" would otherwise include them, and they would reject it until an operator activates them.
func (c *Client) locateWatchTargets(ctx context.Context, prefix string, options readOptions, partial bool) (watchTargets, error) {
	targets, err := c.locateOwningClusters(ctx, prefix, options, partial)
	if err != nil {
		return targets, err
	}
	clusters, _ := c.clustersToWatch(prefix, c.router.routes()) // startWatch returns the same error
	for _, cluster := range clusters {
		if c.router.hasRouteTo(cluster, prefix) || c.router.isDown(cluster) || targets.isUnavailable(cluster) {
			continue
		}
		fetchCtx, cancel := options.withPageTimeout(ctx, cluster)
		table, err := cluster.fetchRouteTable(fetchCtx)
		cancel()
		if err == nil && table != nil && !table.Active {
			targets.unavailableClusters = append(targets.unavailableClusters, cluster.Name())
		}
	}
	return targets, nil
}

// locateOwningClusters refreshes the routes for prefix and reads the log position of each cluster that owns paths
// under it. If partial is set, it skips clusters that are down, as long as at least one responds.
func (c *Client) locateOwningClusters(ctx context.Context, prefix string, options readOptions, partial bool) (watchTargets, error) {
	targets := watchTargets{positionsByCluster: map[*Cluster]*Position{}, allowPartial: partial}
	var mu sync.Mutex
	failed := map[*Cluster]bool{}
	g := prefixRead[*lockstepv1.LockList]{target: c, op: "watch", prefix: prefix, options: options}
	g.fetch = func(ctx context.Context, cluster *Cluster, isOnly bool) (*lockstepv1.LockList, error) {
		if partial && !isOnly && c.router.isDown(cluster) {
			return nil, withOp(g.op, prefix, newUnavailableError(nil))
		}
		frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: &lockstepv1.ListLocks{Prefix: prefix, Limit: 1}}}
		list, err := readFromCluster(ctx, cluster, g.op, prefix, options, frame, (*lockstepv1.NodeFrame).GetLockList)
		mu.Lock()
		defer mu.Unlock()
		failed[cluster] = errors.Is(err, ErrUnavailable)
		if err == nil {
			targets.positionsByCluster[cluster] = new(cluster.logID().toReadInfo(list.GetReadInfo()).Position)
		}
		return list, err
	}
	_, err := g.readAll(ctx)
	if !partial || err != nil && (!Retryable(err) || len(targets.positionsByCluster) == 0) {
		return targets, err
	}
	clusters, _ := c.clustersToWatch(prefix, c.router.routes()) // startWatch returns the same error
	for _, cluster := range clusters {
		switch {
		case targets.positionsByCluster[cluster] != nil:
		case failed[cluster] || c.router.isDown(cluster):
			targets.unavailableClusters = append(targets.unavailableClusters, cluster.Name())
		case err != nil && c.router.hasRouteTo(cluster, prefix):
			return targets, err // this owner was just discovered, so the next attempt will read it
		}
	}
	if len(targets.unavailableClusters) == 0 {
		return targets, err
	}
	return targets, nil
}

// awaitClusterRecovery blocks until one of the named clusters recovers or is no longer needed, or ctx is done.
func (c *Client) awaitClusterRecovery(ctx context.Context, prefix string, options readOptions, names []string) {
	for tries := maxProbeBackoffExp; c.home.backOff(ctx, tries); tries++ {
		targets, err := c.locateWatchTargets(ctx, prefix, options, true /* partial */)
		if err == nil && slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(targets.unavailableClusters, name) }) {
			return
		}
	}
}

// isDown reports whether a cluster has been unresponsive for the response timeout.
func (r *router) isDown(cluster *Cluster) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	since := cluster.health.unresponsiveSince
	return cluster.ctx.Err() == nil && !since.IsZero() && cluster.clock().Since(since) >= cluster.cfg.ResponseTimeout
}
