package client

import (
	"context"
	"errors"
	"slices"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// location holds the information needed to restart a watch on the clusters that own its prefix.
type location struct {
	// positions holds the current log position of each owning cluster. The watch's initial snapshot must
	// be at least this recent, or it could predate a move.
	positions map[*Cluster]*Position
	// partial is set if the watch may skip clusters that are down. unavailable lists those clusters.
	partial     bool
	unavailable []string
}

func (l location) isUnavailable(c *Cluster) bool { return slices.Contains(l.unavailable, c.Name()) }

// locate refreshes the routes for prefix and reads the log position of each cluster that owns paths
// under it. If partial is set, it skips clusters that are down, as long as at least one responds.
func (c *Client) locate(ctx context.Context, prefix string, options readOptions, partial bool) (location, error) {
	at := location{positions: map[*Cluster]*Position{}, partial: partial}
	var mu sync.Mutex
	failed := map[*Cluster]bool{}
	g := prefixRead[*lockstepv1.LockList]{target: c, op: "watch", prefix: prefix, options: options}
	g.fetch = func(ctx context.Context, cluster *Cluster, alone bool) (*lockstepv1.LockList, error) {
		if partial && !alone && c.router.isDown(cluster) {
			return nil, withOp(g.op, prefix, unavailable(nil))
		}
		frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_ListLocks{ListLocks: &lockstepv1.ListLocks{Prefix: prefix, Limit: 1}}}
		list, err := readOwn(ctx, cluster, g.op, prefix, options, frame, (*lockstepv1.NodeFrame).GetLockList)
		mu.Lock()
		defer mu.Unlock()
		failed[cluster] = errors.Is(err, ErrUnavailable)
		if err == nil {
			at.positions[cluster] = new(cluster.origin().readInfo(list.GetReadInfo()).Position)
		}
		return list, err
	}
	_, err := g.gather(ctx)
	if !partial || err != nil && (!Retryable(err) || len(at.positions) == 0) {
		return at, err
	}
	clusters, _ := c.watched(prefix, c.router.routes()) // startWatch returns the same error
	for _, cluster := range clusters {
		switch {
		case at.positions[cluster] != nil:
		case failed[cluster] || c.router.isDown(cluster):
			at.unavailable = append(at.unavailable, cluster.Name())
		case err != nil && c.router.routesTo(cluster, prefix):
			return at, err // this owner was just discovered, so the next attempt will read it
		}
	}
	if len(at.unavailable) == 0 {
		return at, err
	}
	return at, nil
}

// awaitRecovery blocks until one of the named clusters recovers or is no longer needed, or ctx is done.
func (c *Client) awaitRecovery(ctx context.Context, prefix string, options readOptions, names []string) {
	for tries := maxProbeTries; c.home.pause(ctx, tries); tries++ {
		at, err := c.locate(ctx, prefix, options, true /* partial */)
		if err == nil && slices.ContainsFunc(names, func(name string) bool { return !slices.Contains(at.unavailable, name) }) {
			return
		}
	}
}

// isDown reports whether a cluster has been unresponsive for the response timeout.
func (r *router) isDown(cluster *Cluster) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	since := cluster.health.silentSince
	return cluster.ctx.Err() == nil && !since.IsZero() && cluster.mono().Since(since) >= cluster.cfg.ResponseTimeout
}
