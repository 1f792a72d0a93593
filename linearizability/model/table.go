package model

import (
	"cmp"
	"maps"
	"slices"

	"lockstep/linearizability/history"
)

// table is a cluster's routing table. The model does not limit its size.
type table struct {
	federation, cluster string
	confirmed           bool
	clusters            map[string]history.FederatedCluster
	routes              Routes
	// recopies counts the CopyValues commands applied to ranges that have been transferred but not yet accepted.
	recopies uint64
}

// clusterState is the state of a cluster in a federation. It cycles through these values in order.
type clusterState uint32

const (
	clusterActive clusterState = iota
	clusterLeaving
	clusterRemoved
	numClusterStates
)

// clusterStateOf decodes c.Stage, which counts state transitions so that the higher value is the newer.
func clusterStateOf(c history.FederatedCluster) clusterState {
	return clusterState(c.StateChanges) % numClusterStates
}

// Routes returns the cluster's routes, and whether they are confirmed. The caller must not change them.
func (s *Service) Routes() (all Routes, confirmed bool) {
	if s.table == nil {
		return nil, false
	}
	return s.table.routes, s.table.confirmed
}

func (t *table) clone() *table {
	next := *t
	next.clusters = maps.Clone(t.clusters)
	next.routes = maps.Clone(t.routes)
	return &next
}

func (t *table) owns(o Owner) bool { return t != nil && t.confirmed && o.ServedBy(t.cluster) }

// stores reports whether the cluster serves a route, or is on either side of its handoff.
func (t *table) stores(o Owner) bool {
	return t.owns(o) || o.Source == t.cluster || o.Source != "" && o.Cluster == t.cluster
}

// awaits reports whether exactly the range r is waiting to be accepted by this cluster, at the given
// route version.
func (t *table) awaits(r history.Range, number uint64) bool {
	if !t.isConfirmed() || t.routes[r.Prefix] == nil || t.routes[r.Prefix].spread != (r.SlotCount != 0) {
		return false
	}
	slots, end := t.routes[r.Prefix].slots, slotAfter(r)
	o := slots[r.FirstSlot]
	extends := r.FirstSlot > 0 && slots[r.FirstSlot-1] == o || end < Slots && slots[end] == o
	divided := slices.ContainsFunc(t.routes.in(r), func(other Owner) bool { return other != o })
	return !extends && !divided && o.Source != "" && o.Cluster == t.cluster && o.Number == number
}

// serves reports whether the cluster serves path. A nil table serves every path.
func (t *table) serves(path string) bool { return t == nil || t.owns(t.routes.Find(path)) }

func (t *table) isConfirmed() bool { return t != nil && t.confirmed }

// agrees reports whether two tables have the same clusters in the same epochs and stages.
func (t *table) agrees(other *table) bool {
	return maps.EqualFunc(t.clusters, other.clusters, func(a, b history.FederatedCluster) bool {
		return a.Epoch == b.Epoch && a.StateChanges == b.StateChanges
	})
}

// learn merges cluster metadata, keeping the newest values.
func (t *table) learn(news ...history.FederatedCluster) {
	for _, c := range news {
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

// tableFor returns a copy of the current table, or initializes one from c.
func (s *Service) tableFor(c *history.Command) *table {
	if s.table != nil {
		return s.table.clone()
	}
	self := map[string]history.FederatedCluster{c.Cluster: {Name: c.Cluster, Epoch: s.lastToken + 1}}
	return &table{federation: c.Federation, cluster: c.Cluster, clusters: self, routes: Routes{}}
}

// listing returns a table that contains the given clusters and no routes.
func listing(clusters history.List[history.FederatedCluster]) *table {
	t := &table{clusters: map[string]history.FederatedCluster{}}
	t.learn(clusters.Items()...)
	return t
}

// matches reports whether the routes of another table may be merged into t.
func (t *table) matches(other history.RouteTable) bool {
	return t != nil && t.federation == other.Federation && t.agrees(listing(other.Clusters))
}

// initRoutes makes a standalone cluster the owner of all paths.
func (s *Service) initRoutes(x *session, c *history.Command) history.Result {
	if s.table != nil {
		return s.reject(history.ReasonRouteConflict)
	}
	return s.ownEverything(x, s.tableFor(c))
}

func (s *Service) ownEverything(x *session, next *table) history.Result {
	next.confirmed = true
	next.routes.put(history.Range{Prefix: everything}, Owner{Cluster: next.cluster})
	return s.putTable(x, everything, next, 0 /* counter */)
}

// setClusters updates the cluster list. It deactivates this cluster if it has been replaced, and
// rejects its removal while it still owns ranges.
func (s *Service) setClusters(x *session, c *history.Command) history.Result {
	if s.table == nil || s.table.federation != c.Federation {
		return s.reject(history.ReasonRouteConflict)
	}
	next := s.table.clone()
	next.learn(c.Clusters.Items()...)
	self, owner := next.clusters[next.cluster], false
	for _, d := range next.routes {
		owner = owner || slices.ContainsFunc(d.slots[:], next.stores)
	}
	switch {
	case c.ExpectedClusters != "" && !maps.Equal(listing(c.ExpectedClusters).clusters, s.table.clusters):
		return s.reject(history.ReasonRouteConflict)
	case self.Epoch != s.table.clusters[next.cluster].Epoch:
		next = s.table.clone()
		next.confirmed = false
	case owner && clusterStateOf(self) == clusterRemoved:
		return s.reject(history.ReasonRouteConflict)
	}
	return s.putTable(x, everything, next, c.AboveToken)
}

// activateCluster confirms the routing table. If the cluster has a predecessor or existing data, the
// operator must assert that the old cluster is stopped.
func (s *Service) activateCluster(x *session, c *history.Command) history.Result {
	old, told := s.table, RoutesOf(c.Table)
	if !old.matches(c.Table) || c.Table.Cluster != old.cluster {
		return s.reject(history.ReasonRouteConflict)
	}
	if old.confirmed {
		return s.done()
	}
	if c.NewFederation && (len(old.routes) > 0 || len(old.clusters) > 1) {
		return s.reject(history.ReasonRouteConflict)
	}
	if c.OldClusterStopped {
		if c.NewFederation {
			told = Routes{}
			told.put(history.Range{Prefix: everything}, Owner{Cluster: old.cluster})
		}
		return s.mergeRoutes(x, told, max(c.Table.LastToken, c.Token))
	}
	inherits := slices.ContainsFunc(c.Table.Routes.Items(), func(r history.Route) bool { return r.Cluster == old.cluster })
	hasData := len(s.records) > 0 || slices.ContainsFunc(slices.Collect(maps.Values(s.locks)), (*lock).used)
	switch {
	case inherits, len(old.routes) > 0, c.NewFederation && s.restored, !c.NewFederation && hasData:
		return s.reject(history.ReasonRouteConflict)
	case c.NewFederation:
		return s.ownEverything(x, old.clone())
	}
	return s.mergeRoutes(x, told, c.Table.LastToken)
}

func (s *Service) setRoutes(x *session, c *history.Command) history.Result {
	if !s.table.matches(c.Table) || !s.table.confirmed || !c.Table.Active {
		return s.reject(history.ReasonRouteConflict)
	}
	return s.mergeRoutes(x, RoutesOf(c.Table), c.Table.LastToken)
}

// mergeRoutes merges routes into the table and assigns a new version to each route that this cluster
// gains. It rejects changes to routes that this cluster already owns.
func (s *Service) mergeRoutes(x *session, told Routes, counter uint64) history.Result {
	old, next := s.table, s.table.clone()
	counter = max(s.lastToken, counter, told.highest())
	next.confirmed = true
	next.routes = old.routes.Merge(told)
	for namespace, d := range next.routes {
		for slot, o := range d.slots {
			switch before := old.routes.At(namespace, slot); {
			case old.owns(before) && o != before:
				return s.reject(history.ReasonRouteConflict)
			case !old.owns(before) && next.owns(o):
				d.slots[slot].Number = counter + 1
			}
		}
	}
	return s.putTable(x, everything, next, counter)
}

// spread divides a namespace into slots, unless its root path is in use.
func (s *Service) spread(x *session, c *history.Command) history.Result {
	if !s.table.isConfirmed() {
		return s.reject(history.ReasonRouteConflict)
	}
	if s.table.routes.of(c.Path).spread {
		return s.done()
	}
	if r := s.rejectUses(use{path: c.Path, isNew: true}); r.Reason != 0 {
		return r
	}
	hasRuns := first(s.budgetOf(history.RecordRun).used, func(r *record) bool { return r.path == c.Path }) != nil
	if _, used := s.Lock(c.Path); used || hasRuns {
		return s.reject(history.ReasonRouteConflict)
	}
	next := s.table.clone()
	next.routes.put(history.Range{Prefix: c.Path, SlotCount: Slots}, next.routes.Find(c.Path))
	return s.putTable(x, c.Path, next, 0 /* counter */)
}

// putTable installs a new routing table if it has changed. It also ensures that future fencing tokens
// are greater than counter and every route version.
func (s *Service) putTable(x *session, path string, next *table, counter uint64) history.Result {
	maps.DeleteFunc(next.routes, func(namespace string, d *division) bool {
		return namespace != everything && *d == *next.routes[everything]
	})
	s.lastToken = max(s.lastToken, counter, next.routes.highest())
	old := s.table
	if old != nil && old.confirmed == next.confirmed && maps.Equal(old.clusters, next.clusters) && old.routes.Equal(next.routes) {
		return s.done()
	}
	s.table = next
	if s.drain.number != 0 && (!old.agrees(next) || !s.mayGive(s.drain.of, s.drain.to)) {
		s.drain = drain{}
	}
	s.forgetCopies()
	s.change(history.Change{Kind: history.ChangeRoutesSet, Path: path, Session: x.id, Name: x.principal})
	s.reroute()
	return s.done()
}

// unconfirm stops a restored cluster from serving paths until it is reactivated.
func (s *Service) unconfirm(e history.Epoch) {
	if s.table == nil {
		return
	}
	s.table.confirmed = false
	s.table.learn(history.FederatedCluster{Name: s.table.cluster, Epoch: e.FirstToken})
	s.drain = drain{}
	clear(s.copies)
	s.table.recopies = 0
}
