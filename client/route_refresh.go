package client

import (
	"context"
	"math"
	"slices"
	"sync"
	"time"

	"lockstep/api/routes"
)

// An unreachable cluster cannot redirect clients, so the client checks with other clusters to see
// whether its paths or nodes have moved.

const (
	// suspectAfter is how long a cluster must be unresponsive before the client queries other clusters.
	suspectAfter = 200 * time.Millisecond
	// Refreshes query at most maxRouteSources clusters and back off, so that one cluster's outage does
	// not overload the others.
	maxRouteSources = 3
	minRefreshPause = 500 * time.Millisecond
	maxRefreshPause = 8 * time.Second
)

// clusterHealth tracks an outage of one cluster. It is guarded by router.mu.
type clusterHealth struct {
	// silentSince is when the cluster became unresponsive, or zero if it is healthy.
	silentSince time.Time
	// wanted is set if a request has needed the cluster since the last refresh began.
	wanted bool
	// refreshing is set while a refresh is running, and refreshAt is the earliest time for the next one.
	// refreshes counts the refreshes during this outage.
	refreshing bool
	refreshAt  time.Time
	refreshes  int
	// epoch is the highest epoch (routes.Cluster.Epoch) that the client has accepted for this cluster.
	epoch uint64
}

// pendingRequest is a request or watch that is waiting on a cluster.
type pendingRequest struct {
	at *Cluster
	// needed reports whether the request is still routed to this cluster. If not, interrupt may be
	// called one or more times.
	needed    func() bool
	interrupt func()
}

// track registers a request until done is called.
func (r *router) track(p *pendingRequest) (done func()) {
	r.mu.Lock()
	defer r.mu.Unlock()
	p.at.health.wanted = true
	element := r.pending.PushBack(p)
	return func() {
		r.mu.Lock()
		defer r.mu.Unlock()
		r.pending.Remove(element)
	}
}

// sweep updates a cluster's health and refreshes the routes if necessary. It is called periodically
// for each open cluster. silent is true if the cluster is unresponsive.
func (r *router) sweep(cluster *Cluster, silent bool) {
	if !r.active() {
		return
	}
	needed := silent && cluster.awaitsCluster()
	r.mu.Lock()
	defer r.mu.Unlock()
	cluster.health.wanted = cluster.health.wanted || needed
	switch h := &cluster.health; {
	case !silent:
		h.silentSince, h.refreshes = time.Time{}, 0
		h.wanted = false
		if r.needsTable() { // fetch it now, in case the home cluster fails later
			r.beginRefreshLocked(cluster, func() { r.reloadTable(cluster.ctx, cluster, r.needsTable) })
		}
	case h.silentSince.IsZero():
		h.silentSince = cluster.mono().Now()
	case cluster.mono().Since(h.silentSince) >= suspectAfter:
		r.suspectLocked(cluster)
	}
}

// suspect refreshes the routes from other clusters when a reachable cluster can neither serve nor
// redirect a request.
func (r *router) suspect(cluster *Cluster) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.beginRefreshLocked(cluster, func() { r.refreshRoutes(cluster) })
}

// suspectLocked handles an unresponsive cluster. It interrupts requests whose paths are now routed
// elsewhere, and refreshes the routes if other requests still need the cluster.
func (r *router) suspectLocked(cluster *Cluster) {
	for e := r.pending.Front(); e != nil; e = e.Next() {
		switch p := e.Value.(*pendingRequest); {
		case p.at != cluster:
		case p.needed():
			cluster.health.wanted = true
		default:
			p.interrupt()
		}
	}
	switch name := cluster.Name(); {
	case r.isRemoved(cluster) && r.others[name] == cluster && !r.closed:
		delete(r.others, name)
		r.goLocked(cluster.close)
	case cluster.health.wanted || r.table.Load() == nil:
		r.beginRefreshLocked(cluster, func() { r.refreshRoutes(cluster) })
	}
}

// isRemoved reports whether a cluster has left the federation and no longer owns any routes.
func (r *router) isRemoved(cluster *Cluster) bool {
	entry, _ := r.clusters().Find(cluster.Name())
	return entry.State() == routes.Removed && !r.routesTo(cluster, routes.Root)
}

// beginRefreshLocked runs refresh in the background, unless it is too early for another one.
func (r *router) beginRefreshLocked(cluster *Cluster, refresh func()) {
	h := &cluster.health
	if h.refreshing || cluster.mono().Now().Before(h.refreshAt) {
		return
	}
	h.refreshing, h.wanted = true, false
	r.goLocked(func() {
		refresh()
		r.mu.Lock()
		defer r.mu.Unlock()
		h.refreshAt = cluster.mono().Now().Add(minRefreshPause + pause(h.refreshes, minRefreshPause, maxRefreshPause, cluster.rng.draw))
		h.refreshing = false
		h.refreshes++
	})
}

// refreshRoutes fetches tables from other clusters, and adopts any that has newer routes for the
// suspect's paths.
func (r *router) refreshRoutes(suspect *Cluster) {
	var asking sync.WaitGroup
	for _, name := range r.chooseRouteSources(suspect.Name()) {
		asking.Go(func() {
			if table := r.tableOf(name); table != nil {
				r.learn(table, supersedes(table.Routes, r.routes(), suspect.Name()))
			}
		})
	}
	asking.Wait()
	r.followEpoch(suspect)
}

func (r *router) chooseRouteSources(suspect string) []string {
	names := r.clusters().Names()
	for _, configured := range r.home.configured() {
		if !slices.Contains(names, configured.Name) {
			names = append(names, configured.Name)
		}
	}
	names = slices.DeleteFunc(names, func(name string) bool { return name == suspect })
	r.home.rng.shuffle(len(names), func(i, j int) { names[i], names[j] = names[j], names[i] })
	return names[:min(len(names), maxRouteSources)]
}

// supersedes reports whether next has a newer route for any path that old assigns to cluster.
func supersedes(next, old routes.Routes, cluster string) (later bool) {
	old.MergeFunc(next, func(before, newest routes.Route) routes.Route {
		later = later || before.Cluster == cluster && newest.Version > before.Version
		return newest
	})
	return later
}

// tableOf fetches a cluster's routing table. It returns nil on failure.
func (r *router) tableOf(name string) *routes.Table {
	r.mu.Lock()
	cluster := r.inUseLocked(name)
	r.mu.Unlock()
	ctx, cancel := r.home.withTimeout(r.home.ctx, r.home.cfg.DialTimeout)
	defer cancel()
	if cluster == nil || !cluster.connected() { // this cluster may have been recreated with a new ID too
		table, _ := r.visit(ctx, name)
		return table
	}
	table, _ := cluster.readTable(ctx)
	return table
}

// visit reads a cluster's table over a temporary connection that accepts any ID and epoch. The table
// is nil on failure. The returned Cluster is already closed.
func (r *router) visit(ctx context.Context, name string) (*routes.Table, *Cluster) {
	entry, _ := r.clusters().Find(name)
	visitor, err := r.home.dialCluster(name, entry.Addresses)
	if err != nil {
		return nil, nil
	}
	defer visitor.close()
	table, _ := visitor.readTable(ctx)
	return table, visitor
}

// noteEpoch records the cluster's epoch from a routing table that the cluster itself sent.
func (r *router) noteEpoch(cluster *Cluster, table *routes.Table) {
	r.mu.Lock()
	defer r.mu.Unlock()
	cluster.health.epoch = max(cluster.health.epoch, table.Self().Epoch)
}

// followEpoch reconnects to a cluster that was recreated with empty disks. To rule out an unrelated
// cluster with the same name, its epoch must match the federation's routing table.
func (r *router) followEpoch(cluster *Cluster) {
	entry, _ := r.clusters().Find(cluster.Name())
	r.mu.Lock()
	known := entry.Epoch <= cluster.health.epoch
	r.mu.Unlock()
	if known || cluster.connected() {
		return
	}
	ctx, cancel := cluster.withTimeout(r.home.ctx, cluster.cfg.DialTimeout)
	defer cancel()
	table, visitor := r.visit(ctx, entry.Name)
	if table == nil || table.Federation != r.table.Load().Federation || table.Self().Epoch != entry.Epoch {
		return
	}
	if id := visitor.hello().GetClusterId(); id != "" {
		cluster.replaceCluster(id, visitor.Epoch())
		r.noteEpoch(cluster, table)
	}
}

// replaceCluster switches to a new cluster ID. It first discards the old cluster's sessions and
// positions, because the new cluster reuses those numbers.
func (c *Cluster) replaceCluster(id string, epoch uint64) {
	if old := c.hello().GetClusterId(); old == "" || old == id {
		return
	}
	c.log.Warn("cluster was recreated; all sessions have expired", "id", id)
	c.endEpochsBefore(math.MaxUint64)
	c.mu.Lock()
	defer c.mu.Unlock()
	c.clusterID, c.epoch = id, epoch
	c.leader, c.members, c.led = nil, nil, nil
}

// awaitsCluster reports whether any sessions or calls depend on the cluster, including background
// calls such as the breaker probe.
func (c *Cluster) awaitsCluster() bool {
	return slices.ContainsFunc(c.links, func(l *link) bool {
		l.mu.Lock()
		defer l.mu.Unlock()
		return len(l.sessions)+len(l.waiting) > 0
	})
}

// connected reports whether the client has a connection to the cluster.
func (c *Cluster) connected() bool {
	l := c.links[0]
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.conn != nil
}
