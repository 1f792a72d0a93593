package model

import (
	"cmp"
	"maps"
	"slices"

	"lockstep/linearizability/history"
)

// routingTable is a cluster's routing table. The model does not limit its size.
type routingTable struct {
	federationName, localCluster string
	routesConfirmed              bool
	clusters                     map[string]history.FederatedCluster
	routes                       Routes
	// handoffCopyCount counts the CopyValues commands applied to ranges that have been transferred
	// but not yet accepted.
	handoffCopyCount uint64
}

// clusterState is the state of a cluster in a federation. It cycles through these values in order.
type clusterState uint32

const (
	clusterActive clusterState = iota
	clusterLeaving
	clusterRemoved
	numClusterStates
)

// clusterStateOf decodes c.StateChanges, which counts state transitions so that the higher value is the newer.
func clusterStateOf(c history.FederatedCluster) clusterState {
	return clusterState(c.StateChanges) % numClusterStates
}

// Routes returns the cluster's routes, and whether they are confirmed. The caller must not change them.
func (s *Service) Routes() (routes Routes, confirmed bool) {
	if s.routingTable == nil {
		return nil, false
	}
	return s.routingTable.routes, s.routingTable.routesConfirmed
}

func (t *routingTable) clone() *routingTable {
	next := *t
	next.clusters = maps.Clone(t.clusters)
	next.routes = maps.Clone(t.routes)
	return &next
}

func (t *routingTable) ownsRoute(o RouteSlotOwner) bool {
	return t != nil && t.routesConfirmed && o.IsServedBy(t.localCluster)
}

// storesRouteData reports whether the cluster serves a route, or is on either side of its handoff.
func (t *routingTable) storesRouteData(o RouteSlotOwner) bool {
	return t.ownsRoute(o) || o.SourceCluster == t.localCluster || o.SourceCluster != "" && o.Cluster == t.localCluster
}

// awaitsHandoff reports whether exactly the range r is waiting to be accepted by this cluster, at the given
// route version.
func (t *routingTable) awaitsHandoff(r history.Range, version uint64) bool {
	if !t.isConfirmed() || t.routes[r.Prefix] == nil || t.routes[r.Prefix].isSpread != (r.SlotCount != 0) {
		return false
	}
	slots, end := t.routes[r.Prefix].slotOwners, rangeEndSlot(r)
	o := slots[r.FirstSlot]
	extendsBeyond := r.FirstSlot > 0 && slots[r.FirstSlot-1] == o || end < SlotsPerNamespace && slots[end] == o
	hasMixedOwners := slices.ContainsFunc(t.routes.ownersInRange(r), func(other RouteSlotOwner) bool { return other != o })
	return !extendsBeyond && !hasMixedOwners && o.SourceCluster != "" && o.Cluster == t.localCluster && o.Version == version
}

// servesPath reports whether the cluster serves path. A nil table serves every path.
func (t *routingTable) servesPath(path string) bool {
	return t == nil || t.ownsRoute(t.routes.PathOwner(path))
}

func (t *routingTable) isConfirmed() bool { return t != nil && t.routesConfirmed }

// hasSameClusters reports whether two tables have the same clusters in the same epochs and states.
func (t *routingTable) hasSameClusters(other *routingTable) bool {
	return maps.EqualFunc(t.clusters, other.clusters, func(a, b history.FederatedCluster) bool {
		return a.Epoch == b.Epoch && a.StateChanges == b.StateChanges
	})
}

// mergeClusters merges cluster metadata, keeping the newest values.
func (t *routingTable) mergeClusters(updates ...history.FederatedCluster) {
	for _, c := range updates {
		old := t.clusters[c.Name]
		c.Epoch = max(c.Epoch, old.Epoch)
		c.StateChanges = max(c.StateChanges, old.StateChanges)
		order := cmp.Or(cmp.Compare(old.AddressRevision, c.AddressRevision), slices.Compare(old.Addresses.Items(), c.Addresses.Items()),
			slices.Compare(old.FormerAddresses.Items(), c.FormerAddresses.Items()))
		if order > 0 {
			c.Addresses, c.AddressRevision = old.Addresses, old.AddressRevision
			c.FormerAddresses = old.FormerAddresses
		}
		t.clusters[c.Name] = c
	}
}

// cloneOrInitRoutingTable returns a copy of the current table, or initializes one from c.
func (s *Service) cloneOrInitRoutingTable(c *history.Command) *routingTable {
	if s.routingTable != nil {
		return s.routingTable.clone()
	}
	self := map[string]history.FederatedCluster{c.Cluster: {Name: c.Cluster, Epoch: s.lastToken + 1}}
	return &routingTable{federationName: c.Federation, localCluster: c.Cluster, clusters: self, routes: Routes{}}
}

func newRoutingTable(clusters history.List[history.FederatedCluster]) *routingTable {
	t := &routingTable{clusters: map[string]history.FederatedCluster{}}
	t.mergeClusters(clusters.Items()...)
	return t
}

// canMerge reports whether the routes of another table may be merged into t.
func (t *routingTable) canMerge(other history.RouteTable) bool {
	return t != nil && t.federationName == other.Federation && t.hasSameClusters(newRoutingTable(other.Clusters))
}

// initRoutes makes a standalone cluster the owner of all paths.
func (s *Service) initRoutes(sess *session, c *history.Command) history.Result {
	if s.routingTable != nil {
		return s.reject(history.ReasonRouteConflict)
	}
	return s.routeAllToSelf(sess, s.cloneOrInitRoutingTable(c))
}

func (s *Service) routeAllToSelf(sess *session, next *routingTable) history.Result {
	next.routesConfirmed = true
	next.routes.setOwner(history.Range{Prefix: rootPath}, RouteSlotOwner{Cluster: next.localCluster})
	return s.installRoutingTable(sess, rootPath, next, 0 /* counter */)
}

// setClusters updates the cluster list. It deactivates this cluster if it has been replaced, and
// rejects its removal while it still owns ranges.
func (s *Service) setClusters(sess *session, c *history.Command) history.Result {
	if s.routingTable == nil || s.routingTable.federationName != c.Federation {
		return s.reject(history.ReasonRouteConflict)
	}
	next := s.routingTable.clone()
	next.mergeClusters(c.Clusters.Items()...)
	self, storesData := next.clusters[next.localCluster], false
	for _, ns := range next.routes {
		storesData = storesData || slices.ContainsFunc(ns.slotOwners[:], next.storesRouteData)
	}
	switch {
	case c.ExpectedClusters != "" && !maps.Equal(newRoutingTable(c.ExpectedClusters).clusters, s.routingTable.clusters):
		return s.reject(history.ReasonRouteConflict)
	case self.Epoch != s.routingTable.clusters[next.localCluster].Epoch:
		next = s.routingTable.clone()
		next.routesConfirmed = false
	case storesData && clusterStateOf(self) == clusterRemoved:
		return s.reject(history.ReasonRouteConflict)
	}
	return s.installRoutingTable(sess, rootPath, next, c.AboveToken)
}

// activateCluster confirms the routing table. If the cluster has a predecessor or existing data, the
// operator must assert that the old cluster is stopped.
func (s *Service) activateCluster(sess *session, c *history.Command) history.Result {
	old, incoming := s.routingTable, RoutesFromTable(c.Table)
	if !old.canMerge(c.Table) || c.Table.Cluster != old.localCluster {
		return s.reject(history.ReasonRouteConflict)
	}
	if old.routesConfirmed {
		return s.doneResult()
	}
	if c.NewFederation && (len(old.routes) > 0 || len(old.clusters) > 1) {
		return s.reject(history.ReasonRouteConflict)
	}
	if c.OldClusterStopped {
		if c.NewFederation {
			incoming = Routes{}
			incoming.setOwner(history.Range{Prefix: rootPath}, RouteSlotOwner{Cluster: old.localCluster})
		}
		result := s.mergeRoutes(sess, incoming, max(c.Table.LastToken, c.Token))
		if result.Reason == 0 && s.clusterVersion >= restoreTimeVersion { // the token encodes the leader's clock
			s.restoredAtMs = max(s.restoredAtMs, c.Token*1000/history.TokensPerEpoch)
		}
		return result
	}
	hasPredecessor := slices.ContainsFunc(c.Table.Routes.Items(), func(r history.Route) bool { return r.Cluster == old.localCluster })
	hasData := len(s.limiterAndRunRecords) > 0 || slices.ContainsFunc(slices.Collect(maps.Values(s.locks)), (*lock).isInUse)
	switch {
	case hasPredecessor, len(old.routes) > 0, c.NewFederation && s.wasRestored, !c.NewFederation && hasData:
		return s.reject(history.ReasonRouteConflict)
	case c.NewFederation:
		return s.routeAllToSelf(sess, old.clone())
	}
	return s.mergeRoutes(sess, incoming, c.Table.LastToken)
}

func (s *Service) setRoutes(sess *session, c *history.Command) history.Result {
	if !s.routingTable.canMerge(c.Table) || !s.routingTable.routesConfirmed || !c.Table.Active {
		return s.reject(history.ReasonRouteConflict)
	}
	return s.mergeRoutes(sess, RoutesFromTable(c.Table), c.Table.LastToken)
}

// mergeRoutes merges routes into the table and assigns a new version to each route that this cluster
// gains. It rejects changes to routes that this cluster already owns.
func (s *Service) mergeRoutes(sess *session, incoming Routes, counter uint64) history.Result {
	old, next := s.routingTable, s.routingTable.clone()
	counter = max(s.lastToken, counter, incoming.maxVersion())
	next.routesConfirmed = true
	next.routes = old.routes.Merge(incoming)
	for namespace, ns := range next.routes {
		for slot, o := range ns.slotOwners {
			switch before := old.routes.SlotOwner(namespace, slot); {
			case old.ownsRoute(before) && o != before:
				return s.reject(history.ReasonRouteConflict)
			case !old.ownsRoute(before) && next.ownsRoute(o):
				ns.slotOwners[slot].Version = counter + 1
			}
		}
	}
	return s.installRoutingTable(sess, rootPath, next, counter)
}

// spreadNamespace divides a namespace into slots, unless its root path is in use.
func (s *Service) spreadNamespace(sess *session, c *history.Command) history.Result {
	if !s.routingTable.isConfirmed() {
		return s.reject(history.ReasonRouteConflict)
	}
	if s.routingTable.routes.forNamespace(c.Path).isSpread {
		return s.doneResult()
	}
	if r := s.checkPathsServed(pathAccess{path: c.Path, isAcquire: true}); r.Reason != 0 {
		return r
	}
	hasRuns := findFirst(s.limiterOrRunBudgetFor(history.RecordRun).records,
		func(r *limiterOrRunRecord) bool { return r.path == c.Path }) != nil
	if _, inUse := s.Lock(c.Path); inUse || hasRuns {
		return s.reject(history.ReasonRouteConflict)
	}
	next := s.routingTable.clone()
	next.routes.setOwner(history.Range{Prefix: c.Path, SlotCount: SlotsPerNamespace}, next.routes.PathOwner(c.Path))
	return s.installRoutingTable(sess, c.Path, next, 0 /* counter */)
}

// installRoutingTable installs a new routing table if it has changed. It also ensures that future fencing tokens
// are greater than counter and every route version.
func (s *Service) installRoutingTable(sess *session, path string, next *routingTable, counter uint64) history.Result {
	maps.DeleteFunc(next.routes, func(namespace string, ns *namespaceRoutes) bool {
		return namespace != rootPath && *ns == *next.routes[rootPath]
	})
	s.lastToken = max(s.lastToken, counter, next.routes.maxVersion())
	old := s.routingTable
	if old != nil && old.routesConfirmed == next.routesConfirmed && maps.Equal(old.clusters, next.clusters) && old.routes.Equal(next.routes) {
		return s.doneResult()
	}
	s.routingTable = next
	if s.activeDrain.id != 0 && (!old.hasSameClusters(next) || !s.canTransferRange(s.activeDrain.pathRange, s.activeDrain.targetCluster)) {
		s.activeDrain = rangeDrain{}
	}
	s.pruneFinishedRangeCopies()
	s.emitChange(history.Change{Kind: history.ChangeRoutesSet, Path: path, Session: sess.id, Name: sess.principal})
	s.requeueForRouteChange()
	return s.doneResult()
}

// suspendRoutesAfterRestore stops a restored cluster from serving paths until it is reactivated.
func (s *Service) suspendRoutesAfterRestore(e history.Epoch) {
	if s.routingTable == nil {
		return
	}
	s.routingTable.routesConfirmed = false
	s.routingTable.mergeClusters(history.FederatedCluster{Name: s.routingTable.localCluster, Epoch: e.FirstToken})
	s.activeDrain = rangeDrain{}
	clear(s.lastCopyDrainIDs)
	s.routingTable.handoffCopyCount = 0
}
