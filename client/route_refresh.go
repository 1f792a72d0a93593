package client

import (
	"context"
	"errors"
	"math"
	"slices"
	"sync"
	"time"

	"lockstep/api/routes"
	"lockstep/internal/logpos"
)

// An unreachable cluster cannot redirect clients, so the client checks with other clusters to see
// whether its paths or nodes have moved.

const (
	// clusterSuspectTimeout is how long a cluster must be unresponsive before the client queries other clusters.
	clusterSuspectTimeout = 200 * time.Millisecond
	// Refreshes query at most maxClustersPerRefresh clusters and back off, so that one cluster's outage does
	// not overload the others.
	maxClustersPerRefresh = 3
	minRefreshBackoff     = 500 * time.Millisecond
	maxRefreshBackoff     = 8 * time.Second
)

// clusterHealth tracks an outage of one cluster. It is guarded by router.mu.
type clusterHealth struct {
	// unresponsiveSince is when the cluster became unresponsive, or zero if it is healthy.
	unresponsiveSince time.Time
	// wasNeededSinceRefresh is set if a request has needed the cluster since the last refresh began.
	wasNeededSinceRefresh bool
	// isRefreshing is set while a refresh is running, and nextRefreshAt is the earliest time for the next one.
	// refreshCount counts the refreshes during this outage.
	isRefreshing  bool
	nextRefreshAt time.Time
	refreshCount  int
	// epoch is the highest epoch (routes.Cluster.Epoch) that the client has accepted for this cluster.
	epoch uint64
}

type pendingRequest struct {
	cluster *Cluster
	// isStillRouted reports whether the request is still routed to this cluster. If not, interrupt may be
	// called one or more times.
	isStillRouted func() bool
	interrupt     func()
}

// trackRequest registers a request until done is called.
func (r *router) trackRequest(p *pendingRequest) (done func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p.cluster.health.wasNeededSinceRefresh = true
	element := r.pendingRequests.PushBack(p)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.pendingRequests.Remove(element)
	}
}

// updateHealth updates a cluster's health and refreshes the routes if necessary. It is called periodically
// for each open cluster.
func (r *router) updateHealth(cluster *Cluster, unresponsive bool) {
	if !r.needsRouting() {
		return
	}
	// An idle client needs the routes too if the cluster was recreated, or its dials would be rejected forever.
	needed := unresponsive && (cluster.hasSessionsOrCalls() || cluster.hasReachedWrongCluster())
	r.mu.Lock()
	defer r.mu.Unlock()
	cluster.health.wasNeededSinceRefresh = cluster.health.wasNeededSinceRefresh || needed
	switch h := &cluster.health; {
	case !unresponsive:
		h.unresponsiveSince, h.refreshCount = time.Time{}, 0
		h.wasNeededSinceRefresh = false
		if r.needsTable() { // fetch it now, in case the home cluster fails later
			r.beginRefreshLocked(cluster, func() { r.reloadTable(cluster.ctx, cluster, r.needsTable) })
		}
	case h.unresponsiveSince.IsZero():
		h.unresponsiveSince = cluster.clock().Now()
	case cluster.clock().Since(h.unresponsiveSince) >= clusterSuspectTimeout:
		r.handleOutageLocked(cluster)
	}
}

// refreshFromOtherClusters refreshes the routes from other clusters when a reachable cluster can neither serve nor
// redirect a request.
func (r *router) refreshFromOtherClusters(cluster *Cluster) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.beginRefreshLocked(cluster, func() { r.refreshRoutes(cluster) })
}

// handleOutageLocked handles an unresponsive cluster. It interrupts requests whose paths are now routed
// elsewhere, and refreshes the routes if other requests still need the cluster.
func (r *router) handleOutageLocked(cluster *Cluster) {
	for e := r.pendingRequests.Front(); e != nil; e = e.Next() {
		switch p := e.Value.(*pendingRequest); {
		case p.cluster != cluster:
		case p.isStillRouted():
			cluster.health.wasNeededSinceRefresh = true
		default:
			p.interrupt()
		}
	}
	switch name := cluster.Name(); {
	case r.isRemoved(cluster) && r.otherClusters[name] == cluster && !r.closed:
		delete(r.otherClusters, name)
		r.spawnLocked(cluster.close)
	case cluster.health.wasNeededSinceRefresh || r.table.Load() == nil:
		r.beginRefreshLocked(cluster, func() { r.refreshRoutes(cluster) })
	}
}

// isRemoved reports whether a cluster has left the federation and no longer owns any routes.
func (r *router) isRemoved(cluster *Cluster) bool {
	entry, _ := r.clusters().Find(cluster.Name())
	return entry.State() == routes.StateRemoved && !r.hasRouteTo(cluster, routes.Root)
}

// beginRefreshLocked runs refresh in the background, unless it is too early for another one.
func (r *router) beginRefreshLocked(cluster *Cluster, refresh func()) {
	h := &cluster.health
	if h.isRefreshing || cluster.clock().Now().Before(h.nextRefreshAt) {
		return
	}
	h.isRefreshing, h.wasNeededSinceRefresh = true, false
	r.spawnLocked(func() {
		refresh()
		r.mu.Lock()
		defer r.mu.Unlock()
		h.nextRefreshAt = cluster.clock().Now().Add(minRefreshBackoff +
			jitteredBackoff(h.refreshCount, minRefreshBackoff, maxRefreshBackoff, cluster.rng.int64N))
		h.isRefreshing = false
		h.refreshCount++
	})
}

// refreshRoutes fetches tables from other clusters, and adopts any that has newer routes for the
// suspect's paths.
func (r *router) refreshRoutes(suspect *Cluster) {
	var fetches sync.WaitGroup
	for _, name := range r.chooseRefreshClusters(suspect.Name()) {
		fetches.Go(func() {
			if table := r.fetchTable(name); table != nil {
				r.mergeTable(table, hasNewerRoute(table.Routes, r.routes(), suspect.Name()))
			}
		})
	}
	fetches.Wait()
	r.reconnectIfRecreated(suspect)
}

func (r *router) chooseRefreshClusters(suspect string) []string {
	names := r.clusters().Names()
	for _, configured := range r.home.configuredClusters() {
		if !slices.Contains(names, configured.Name) {
			names = append(names, configured.Name)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == suspect })
	r.home.rng.shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:min(len(names), maxClustersPerRefresh)]
}

// hasNewerRoute reports whether next has a newer route for any path that old assigns to cluster.
func hasNewerRoute(next, old routes.Routes, cluster string) (later bool) {
	old.MergeFunc(next, func(before, newest routes.Route) routes.Route {
		later = later || before.Cluster == cluster && newest.Version > before.Version
		return newest
	})
	return later
}

// fetchTable fetches a cluster's routing table. It returns nil on failure.
func (r *router) fetchTable(name string) *routes.Table {
	r.mu.Lock()
	cluster := r.findOpenClusterLocked(name)
	r.mu.Unlock()
	ctx, cancel := r.home.withTimeout(r.home.ctx, r.home.cfg.DialTimeout)
	defer cancel()
	if cluster == nil || !cluster.isConnected() { // this cluster may have been recreated with a new ID too
		table, _ := r.probeCluster(ctx, name)
		return table
	}
	table, _ := cluster.fetchRouteTable(ctx)
	return table
}

// probeCluster reads a cluster's table over a temporary connection that accepts any ID and epoch. The table
// is nil on failure. The returned Cluster is already closed.
func (r *router) probeCluster(ctx context.Context, name string) (*routes.Table, *Cluster) {
	entry, _ := r.clusters().Find(name)
	probe, err := r.home.dialCluster(name, entry.Addresses)
	if err != nil {
		return nil, nil
	}
	defer probe.close()
	table, _ := probe.fetchRouteTable(ctx)
	return table, probe
}

// recordEpoch records the cluster's epoch from a routing table that the cluster itself sent.
func (r *router) recordEpoch(cluster *Cluster, table *routes.Table) {
	r.mu.Lock()
	defer r.mu.Unlock()
	cluster.health.epoch = max(cluster.health.epoch, table.LocalCluster().Epoch)
}

// reconnectIfRecreated reconnects to a cluster that was recreated with empty disks. To rule out an unrelated
// cluster with the same name, its epoch must match the federation's routing table.
func (r *router) reconnectIfRecreated(cluster *Cluster) {
	entry, _ := r.clusters().Find(cluster.Name())
	r.mu.Lock()
	known := entry.Epoch <= cluster.health.epoch
	r.mu.Unlock()
	if known || cluster.isConnected() {
		return
	}
	ctx, cancel := cluster.withTimeout(r.home.ctx, cluster.cfg.DialTimeout)
	defer cancel()
	table, probe := r.probeCluster(ctx, entry.Name)
	if table == nil || table.Federation != r.table.Load().Federation || table.LocalCluster().Epoch != entry.Epoch {
		return
	}
	if id := probe.newHello().GetClusterId(); id != "" {
		cluster.switchClusterID(id, probe.Epoch())
		r.recordEpoch(cluster, table)
	}
}

// switchClusterID switches to a new cluster ID. It first discards the old cluster's sessions and
// positions, because the new cluster reuses those numbers.
func (c *Cluster) switchClusterID(id string, epoch uint64) {
	if old := c.newHello().GetClusterId(); old == "" || old == id {
		return
	}
	c.log.Warn("cluster was recreated; all sessions have expired", "id", id)
	c.expireSessionsBeforeEpoch(math.MaxUint64)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clusterID, c.epoch = id, epoch
	c.leader, c.members, c.lastMembersWithLeader = nil, nil, nil
}

// hasSessionsOrCalls reports whether any sessions or calls depend on the cluster, including background
// calls such as the breaker probe.
func (c *Cluster) hasSessionsOrCalls() bool {
	return slices.ContainsFunc(c.links, func(l *clusterLink) bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.sessions)+len(l.unsentCalls) > 0
	})
}

// hasReachedWrongCluster reports whether the last attempt to connect found a different cluster at an endpoint.
// A recreated cluster starts again in epoch 1, so it can also look like an earlier epoch of this one.
func (c *Cluster) hasReachedWrongCluster() bool {
	l := c.links[0]
	l.mu.Lock()
	defer l.mu.Unlock()
	return errors.Is(l.lastConnErr, ReasonWrongCluster) || errors.Is(l.lastConnErr, logpos.ErrOldEpoch)
}

func (c *Cluster) isConnected() bool {
	l := c.links[0]
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conn != nil
}
