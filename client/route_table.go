package client

import (
	"container/list"
	"context"
	"fmt"
	"maps"
	"slices"
	"sync"
	"sync/atomic"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/api/routes"
)

//lockstep:copy routeTable(*lockstepv1.RouteTable) *routes.Table

// router holds a client's routing table and its connections to other clusters. The table is only a
// hint, since clusters reject paths that they do not own. Outside a federation, the router is empty.
//
// Lock order: router.mu before watchHub.mu and Cluster.mu.
type router struct {
	// home is the cluster that the client was configured to connect to.
	home *Cluster
	// table is nil until the first table arrives, at which point firstTableCh is closed. Writes require mu.
	table        atomic.Pointer[routes.Table]
	firstTableCh chan struct{}

	mu            sync.Mutex
	otherClusters map[string]*Cluster
	// pendingRequests holds a *pendingRequest for each active request and watch.
	pendingRequests list.List
	closed          bool
}

// attachCluster connects a cluster to the router. It must be called before the cluster is started.
func (r *router) attachCluster(c *Cluster) {
	c.isStandalone = false
	c.reportHealth = func(unresponsive bool) { r.updateHealth(c, unresponsive) }
	c.belongsToSameClient = r.hasCluster
}

func (r *router) hasCluster(c *Cluster) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.findOpenClusterLocked(c.Name()) == c
}

// routes returns the current routes, or nil if there is no table.
func (r *router) routes() routes.Routes {
	if table := r.table.Load(); table != nil {
		return table.Routes
	}
	return nil
}

// clusters returns the current cluster list, or nil if there is no table.
func (r *router) clusters() routes.Clusters {
	if table := r.table.Load(); table != nil {
		return table.Clusters
	}
	return nil
}

// needsRouting reports whether requests need to be routed across clusters. Until the first connection is
// established, it returns true if the configuration may list other clusters.
func (r *router) needsRouting() bool {
	select {
	case <-r.home.links[0].connectedCh:
		return r.home.isFederated.Load()
	default:
		return r.home.deps.LoadClusters != nil && r.home.cfg.Cluster != ""
	}
}

func (r *router) hasRouteTo(cluster *Cluster, prefix string) bool {
	all := r.routes()
	return len(all) == 0 || len(all.ForPrefix(prefix).OwnedBy(cluster.Name())) > 0
}

// getOrDialCluster returns the named cluster, connecting in the background on first use. An empty name selects
// the home cluster.
func (r *router) getOrDialCluster(name string) (*Cluster, error) {
	if name == "" || name == r.home.Name() {
		return r.home, nil
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	entry, known := r.clusters().Find(name)
	switch {
	case r.closed:
		return nil, &Error{Err: ErrUnavailable, Reason: ReasonClosed}
	case r.otherClusters[name] != nil:
		return r.otherClusters[name], nil
	case !known:
		return nil, newUnknownClusterError(name)
	}
	c, err := r.home.newSiblingCluster(name, entry.Addresses)
	if err != nil {
		return nil, &Error{Cluster: name, Err: ErrUnavailable, Detail: "failed to dial: " + messageWithoutPrefix(err)}
	}
	r.attachCluster(c)
	c.lastOwnerID = r.home.lastOwnerID
	c.expectedFederation = r.table.Load().Federation
	c.isFederated.Store(true)
	c.health.epoch = entry.Epoch
	c.start()
	if r.otherClusters == nil {
		r.otherClusters = map[string]*Cluster{}
	}
	r.otherClusters[name] = c
	return c, nil
}

func newUnknownClusterError(name string) error {
	return &Error{Err: ErrInvalid, Reason: ReasonWrongCluster, Detail: fmt.Sprintf("unknown cluster %q", name)}
}

// getOrDialClusters returns the named clusters, or the home cluster if there are no names.
func (r *router) getOrDialClusters(names []string) (all []*Cluster, err error) {
	if len(names) == 0 {
		return []*Cluster{r.home}, nil
	}
	for _, name := range names {
		cluster, err := r.getOrDialCluster(name)
		if err != nil {
			return nil, err
		}
		all = append(all, cluster)
	}
	return all, nil
}

// findOpenClusterLocked returns the named cluster if it is already open, and nil otherwise.
func (r *router) findOpenClusterLocked(name string) *Cluster {
	if name == r.home.Name() {
		return r.home
	}
	return r.otherClusters[name]
}

// mergeTable merges a table's cluster list. It also replaces the current routes if prefer is set or they
// came from an inactive cluster. Routes from different times cannot be merged, because each table is
// filtered by the ACL in effect when it was read.
func (r *router) mergeTable(table *routes.Table, prefer bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old, next := r.table.Load(), *table
	switch _, listsHome := table.Clusters.Find(r.home.Name()); {
	case old == nil && !listsHome, old != nil && old.Federation != table.Federation:
		return // the configuration can include unrelated clusters
	case old == nil:
		defer close(r.firstTableCh)
	case old.Active && !table.Active:
		return // don't trust a restored cluster's epoch until the others confirm it
	case !table.Active, old.Active && !prefer:
		next = *old
	}
	next.Clusters = r.clusters().Merge(table.Clusters...)
	r.table.Store(&next)
	r.home.isFederated.Store(true)
	for _, entry := range next.Clusters {
		if cluster := r.findOpenClusterLocked(entry.Name); cluster != nil {
			cluster.mu.Lock()
			cluster.routeTableAddresses = entry.Addresses
			cluster.mu.Unlock()
		}
	}
}

// reloadTable fetches a new table from a cluster. Calls are serialized and call needed again, so all
// requests redirected by one move share a single read.
func (r *router) reloadTable(ctx context.Context, from *Cluster, needed func() bool) {
	ctx, cancel := from.withTimeout(ctx, from.cfg.DialTimeout)
	defer cancel()
	select {
	case from.routeTableReloadSem <- struct{}{}:
		defer func() { <-from.routeTableReloadSem }()
	case <-ctx.Done():
		return
	}
	if !needed() {
		return
	}
	if table, _ := from.fetchRouteTable(ctx); table != nil { // on failure, the next rejection triggers another reload
		r.mergeTable(table, true /* prefer */)
		r.recordEpoch(from, table)
	}
}

// needsTable reports whether the client is in a federation but has no usable routing table. A table
// from an inactive cluster is not enough, because it may omit other clusters.
func (r *router) needsTable() bool {
	table := r.table.Load()
	return r.home.isFederated.Load() && (table == nil || !table.Active)
}

// spawnLocked runs work in the background, unless the client is closed.
func (r *router) spawnLocked(work func()) {
	if !r.closed {
		r.home.goroutines.Go(work)
	}
}

// close closes all clusters in parallel, so that an unreachable cluster does not delay the others.
func (r *router) close(isAwaited func(*Grant) bool) {
	clusters := []*Cluster{r.home}
	r.mu.Lock()
	r.closed = true
	for _, name := range slices.Sorted(maps.Keys(r.otherClusters)) {
		clusters = append(clusters, r.otherClusters[name])
	}
	r.mu.Unlock()
	draining := make([][]*Session, len(clusters))
	forEachCluster(clusters, func(i int, c *Cluster) { draining[i] = c.beginClose(isAwaited) })
	finish := func() {
		forEachCluster(clusters, func(i int, c *Cluster) { c.finishClose(draining[i]) })
		for _, c := range slices.Backward(clusters) { // the others share the home cluster's dependencies
			c.releaseDeps()
		}
	}
	if len(slices.Concat(draining...)) > 0 {
		go finish()
	} else {
		finish()
	}
}

// fetchRouteTable returns the cluster's routing table, or nil if it has none. It does not require a quorum.
func (c *Cluster) fetchRouteTable(ctx context.Context) (*routes.Table, error) {
	q := newUnaryCall("get routes", "")
	q.isStaleRead = true
	m := &lockstepv1.GetRoutes{Consistency: readOptions{maxStaleness: new(AnyAge)}.consistency()}
	q.frame.Body = &lockstepv1.ClientFrame_GetRoutes{GetRoutes: m}
	response, err := invokeUnary(ctx, c.links[0], q, (*lockstepv1.NodeFrame).GetRoutes)
	if err != nil {
		return nil, err
	}
	return c.parseRouteTable(response.GetTable())
}

// parseRouteTable converts and validates a routing table. m may be nil.
func (c *Cluster) parseRouteTable(m *lockstepv1.RouteTable) (*routes.Table, error) {
	table := routeTable(m)
	if table == nil {
		return nil, nil
	}
	if err := table.Validate(); err != nil {
		return nil, &Error{Op: "get routes", Err: ErrInvalid, Reason: ReasonIncompatibleVersion, Cause: err}
	}
	c.isFederated.Store(true)
	return table, nil
}

// tableMatchesRoutes reports whether the paths that a cluster serves under prefix match the given routes. The
// table comes from the cluster's response, and is nil if it serves the whole prefix. If every cluster
// agrees with the same routes, their responses have no gaps or overlaps.
func tableMatchesRoutes(all routes.Routes, prefix, cluster string, table *routes.Table) bool {
	expected := &routes.Table{Cluster: cluster, Active: true, Routes: slices.Clone(all)}
	for i := range expected.Routes {
		expected.Routes[i].SourceCluster = "" // otherwise all clusters would agree to leave out a pending range
	}
	switch {
	case len(all) == 0:
		return table.ServesPrefix(prefix)
	case table == nil:
		return expected.ServesPrefix(prefix)
	}
	difference := routes.TableChange{Before: expected, After: table}
	return !difference.AffectsPrefix(prefix)
}
