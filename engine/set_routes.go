package engine

import (
	"cmp"
	"errors"
	"slices"
	"time"

	"lockstep/api/routes"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

// RequireRoutes installs an empty, unconfirmed routing table if the cluster has none. A leader that is
// configured for a federation proposes it after BecomeLeader. This ensures that a cluster that has
// lost its table serves no paths.
//
//lockstep:command 28
type RequireRoutes struct {
	Federation string
	Cluster    string
}

// InitRoutes creates a federation from a standalone cluster, which initially owns all paths.
//
//lockstep:command 29
type InitRoutes struct {
	Request
	Federation string
	Cluster    string
}

// SetClusters merges updated cluster entries into the routing table. Any change other than an address update
// cancels the current drain and invalidates previously read tables. If the update shows that this cluster has
// been replaced, the cluster becomes inactive. It corresponds to SetEpochs in tla/Move.tla.
//
//lockstep:command 30
type SetClusters struct {
	Request
	Federation string
	Clusters   routes.Clusters
	// ExpectedClusters, if set, must match the current table. This prevents two concurrent activations
	// from both succeeding.
	ExpectedClusters routes.Clusters
	// AboveToken is the token counter of a joining cluster whose clients will be redirected here. This
	// cluster will only issue higher tokens.
	AboveToken Token
}

// SetRoutes merges the routes of other clusters into the table. Pending routes stay pending.
//
//lockstep:command 31
type SetRoutes struct {
	Request
	// Table must list the same clusters as the local table, and both tables must be confirmed.
	Table routes.Table
}

// SpreadNamespace divides a namespace into slots, which stay with this cluster until they are moved.
//
//lockstep:command 32
type SpreadNamespace struct {
	Request
	Path string
}

const redisNamespace = "/redis"

func (*InitRoutes) pathAndPermission() (string, authz.Permissions) { return rootPath, authz.Admin }

func (*SetClusters) pathAndPermission() (string, authz.Permissions) { return rootPath, authz.Admin }

func (*SetRoutes) pathAndPermission() (string, authz.Permissions) { return rootPath, authz.Admin }

func (*SpreadNamespace) pathAndPermission() (string, authz.Permissions) { return rootPath, authz.Admin }

func checkFederationNames(federation, cluster string) error {
	return cmp.Or(routes.ValidateName("federation", federation), routes.ValidateName("cluster", cluster))
}

func (r *RequireRoutes) validate() error { return checkFederationNames(r.Federation, r.Cluster) }

func (r *InitRoutes) validate() error {
	return cmp.Or(r.checkHeader(), checkFederationNames(r.Federation, r.Cluster))
}

func (c *SetClusters) validate() error {
	return cmp.Or(c.checkHeader(), routes.ValidateName("federation", c.Federation), c.Clusters.Validate(),
		c.ExpectedClusters.Validate())
}

func (r *SetRoutes) validate() error {
	return cmp.Or(r.checkHeader(), r.Table.Validate(), checkRequiredField("route", len(r.Table.Routes) > 0))
}

func (n *SpreadNamespace) validate() error {
	if n.Path == redisNamespace {
		//nolint:staticcheck // Redis is a proper noun
		return errors.New("Redis clients cannot be redirected by slot, so " + redisNamespace + " cannot be spread: move it as a whole")
	}
	return cmp.Or(n.checkHeader(), n.fullSlotRange().Validate(), checkPath(n.Path))
}

func (n *SpreadNamespace) fullSlotRange() routes.Range {
	return routes.Range{Prefix: n.Path, SlotCount: routes.SlotsPerNamespace}
}

func (st *state) emptyRoutingTable(federation, cluster string) routes.Table {
	return routes.Table{Federation: federation, Cluster: cluster, Clusters: routes.Clusters{{Name: cluster, Epoch: uint64(st.lastToken + 1)}}}
}

func (e *Engine) requireRoutes(c *RequireRoutes) Result {
	if e.federation != nil {
		return &Done{Position: e.position()}
	}
	return e.storeRoutingTable(nil, rootPath, e.emptyRoutingTable(c.Federation, c.Cluster))
}

func (e *Engine) initRoutes(s *session, c *InitRoutes) Result {
	if table := e.Routes(); table != nil {
		return e.rejectRouteConflict("cluster %s already belongs to federation %s: see `lockstep routes`", table.Cluster, table.Federation)
	}
	return e.routeAllPathsHere(s, e.emptyRoutingTable(c.Federation, c.Cluster))
}

func (e *Engine) setClusters(s *session, c *SetClusters) Result {
	if rejection := e.checkFederation(c.Federation); rejection != nil {
		return rejection
	}
	old, next := e.Routes(), *e.Routes()
	next.Clusters = old.Clusters.Merge(c.Clusters...)
	next.LastToken = uint64(c.AboveToken)
	switch self := next.LocalCluster(); {
	case len(c.ExpectedClusters) > 0 && !old.Clusters.Equal(c.ExpectedClusters):
		return e.rejectRouteConflict(clustersChangedDetail)
	case self.Epoch != old.LocalCluster().Epoch:
		// This cluster has been replaced. Keep its old epoch so that its table never matches the others again.
		next.Clusters, next.Active = old.Clusters, false
	case self.State() == routes.StateRemoved && slices.ContainsFunc(old.Routes, old.StoresRouteData):
		return e.rejectRouteConflict("cluster %s still owns ranges: finish moving them before you remove the cluster", self.Name)
	}
	return e.storeRoutingTable(s, rootPath, next)
}

const clustersChangedDetail = "a cluster was added, removed or replaced during the operation: try again"

func (e *Engine) checkClusterListsAgree(other *routes.Table) Result {
	if rejection := e.checkFederation(other.Federation); rejection != nil {
		return rejection
	}
	if !e.Routes().Clusters.SameMembership(other.Clusters) {
		return e.rejectRouteConflict(clustersChangedDetail)
	}
	return nil
}

func (e *Engine) setRoutes(s *session, c *SetRoutes) Result {
	if rejection := e.checkClusterListsAgree(&c.Table); rejection != nil {
		return rejection
	}
	if !e.Routes().Active || !c.Table.Active {
		return e.rejectRouteConflict(routes.ClusterInactiveMessage)
	}
	return e.mergeRoutes(s, &c.Table)
}

// mergeRoutes merges another table's routes into the local table and marks it as confirmed.
func (e *Engine) mergeRoutes(s *session, other *routes.Table) Result {
	old, next := e.Routes(), *e.Routes()
	// Allocate a new Route.Version for ranges that this cluster takes over. If it reused the existing
	// one, restoring a backup could reinstate a move that an earlier restore rolled back.
	number := max(uint64(e.lastToken), other.MaxToken()) + 1
	next.Active = true
	next.LastToken = other.MaxToken() // a range's new owner may initialize its token counter from our table
	next.Routes = old.Routes.MergeFunc(other.Routes, func(before, newest routes.Route) routes.Route {
		if !old.OwnsRoute(before) && next.OwnsRoute(newest) {
			newest.Version = number
		}
		return newest
	})
	if conflict, found := findConflictingRoute(old, next.Routes); found {
		return e.rejectRouteConflict("cluster %s serves %v, but another routing table has a newer route to %s: "+
			"if a cluster was activated on its own, stop its clients and restore it", old.Cluster, conflict.Range, conflict.Cluster)
	}
	return e.storeRoutingTable(s, rootPath, next)
}

// findConflictingRoute returns a merged route that would override a range owned by this cluster.
func findConflictingRoute(old *routes.Table, merged routes.Routes) (routes.Route, bool) {
	for _, prefix := range slices.Concat(old.Routes, merged).Prefixes() {
		for _, before := range old.Routes.ClipToRange(routes.Range{Prefix: prefix}) {
			for _, after := range merged.ClipToRange(before.Range) {
				if old.OwnsRoute(before) && (after.Cluster != before.Cluster || after.Version != before.Version) {
					return after, true
				}
			}
		}
	}
	return routes.Route{}, false
}

func (e *Engine) spreadNamespace(s *session, c *SpreadNamespace) Result {
	if rejection := e.checkClusterActive(); rejection != nil {
		return rejection
	}
	next := *e.Routes()
	if next.Routes.IsSpread(c.Path) {
		return &Done{Position: e.position()}
	}
	if rejection := e.checkPathAccesses([]pathAccess{{path: c.Path, mayAcquire: true}}); rejection != nil {
		rejection.Position = e.position()
		return rejection
	}
	if l, found := e.findLock(c.Path); found && l.isInUse() {
		return e.rejectRouteConflict("%s itself is locked or has a value, and no cluster would own it: see `lockstep explain PATH`", c.Path)
	}
	if e.countKeyedRecords(runRecordLimit.kinds, authz.PathSpan{From: c.Path, To: c.Path + "\x00"}) > 0 {
		return e.rejectRouteConflict("%s itself has run records, and no cluster would own them: see `lockstep runs prune --help`", c.Path)
	}
	route := next.Routes.Find(c.Path)
	route.Range = c.fullSlotRange()
	next.Routes = next.Routes.WithRoute(route)
	prefixes := next.Routes.Prefixes()
	spread := slices.DeleteFunc(slices.Clone(prefixes), func(prefix string) bool { return !next.Routes.IsSpread(prefix) })
	if len(prefixes)-1 > routes.MaxRoutedNamespaces || len(spread) > routes.MaxSpreadNamespaces {
		return e.rejectRouteConflict("at most %d namespaces can have routes, and at most %d can be spread",
			routes.MaxRoutedNamespaces, routes.MaxSpreadNamespaces)
	}
	return e.storeRoutingTable(s, c.Path, next)
}

func (e *Engine) checkFederation(name string) Result {
	switch table := e.Routes(); {
	case table == nil:
		return e.rejectRouteConflict("the cluster is not part of a federation: set `federation: %s` in each node's configuration", name)
	case table.Federation != name:
		return e.rejectRouteConflict("cluster %s belongs to federation %s, not to %s: check the address", table.Cluster, table.Federation, name)
	}
	return nil
}

func (e *Engine) checkClusterActive() Result {
	switch table := e.Routes(); {
	case table == nil:
		return e.rejectRouteConflict("the cluster is not part of a federation: run `lockstep routes init` first")
	case !table.Active:
		return e.rejectRouteConflict(routes.ClusterInactiveMessage)
	}
	return nil
}

// storeRoutingTable replaces the routing table and advances the token counter to at least table.MaxToken(). s is
// nil for leader-generated commands.
func (e *Engine) storeRoutingTable(s *session, path string, table routes.Table) Result {
	if err := table.Validate(); err != nil {
		return e.rejectRouteConflict("%v", err)
	}
	e.lastToken = max(e.lastToken, Token(table.MaxToken()))
	old, next := e.Routes(), &federationState{table: &table}
	if old != nil {
		if old.Active == table.Active && old.Clusters.Equal(table.Clusters) && slices.Equal(old.Routes, table.Routes) {
			return &Done{Position: e.position()}
		}
		next.appliedCopyRequestCount = e.federation.appliedCopyRequestCount
		next.copyFences = neededRangeCopyFences(e.federation.copyFences, table.Routes)
		if old.Clusters.SameMembership(table.Clusters) { // keep the drain only if no cluster was added, removed or restored
			next.drain = e.federation.drain
		}
	}
	e.federation = next
	if next.drain.DrainNumber != 0 && e.checkDrain(next.drain.Range, next.drain.TargetCluster) != nil {
		next.drain = ActiveDrain{} // the range has been transferred
	}
	table.LastToken = 0
	ev := Event{Kind: EventRoutesSet, Path: path, Routes: &routes.TableChange{Before: old, After: &table}}
	if s != nil {
		ev.Session, ev.Client = s.id, s.client
		ev.Name = s.client.Principal
	}
	e.emitEvent(ev)
	e.requeueAfterRouteChange()
	return &Done{Position: e.position()}
}

// ActivateCluster is the only command that allows a new, wiped or restored cluster to serve requests.
// Unless OldClusterStopped or NewFederation is set, the cluster must be empty and own no ranges. It
// corresponds to Activate and Join in tla/Move.tla.
//
//lockstep:command 42
type ActivateCluster struct {
	Request
	// Table is the result of merging every cluster's table. It must list this cluster with its current epoch.
	Table routes.Table
	// OldClusterStopped confirms that the previous cluster's nodes and lock holders have permanently stopped.
	OldClusterStopped bool
	// NewFederation confirms that no cluster in the federation has ever served requests. This
	// cluster then owns all paths.
	NewFederation bool
	// Token is set by the leader from its wall clock (see MaxTokenAt), so it may differ between retries.
	Token Token
}

func (*ActivateCluster) pathAndPermission() (string, authz.Permissions) { return rootPath, authz.Admin }

func (c *ActivateCluster) validate() error {
	return cmp.Or(c.checkHeader(), c.Table.Validate(), checkRequiredField("route", c.NewFederation || len(c.Table.Routes) > 0))
}

// MaxTokenAt returns the highest token that a cluster with a correct clock could have issued by time t.
// It has subsecond precision because a cluster can be replaced in less than a second.
func MaxTokenAt(t time.Time) Token {
	second := min(max(t.Unix(), 0), MaxEpoch)
	return FirstToken(uint64(second)) + Token(t.Nanosecond())*TokensPerEpoch/Token(time.Second)
}

func (e *Engine) activateCluster(s *session, c *ActivateCluster) Result {
	if rejection := e.checkClusterListsAgree(&c.Table); rejection != nil {
		return rejection
	}
	old, merged := e.Routes(), c.Table
	switch {
	case merged.Cluster != old.Cluster:
		return e.rejectRouteConflict("this is cluster %s, not %s: check the address", old.Cluster, merged.Cluster)
	case old.Active:
		return &Done{Position: e.position()} // ignore the table, which may include a move that a restore rolled back
	case c.NewFederation && (len(old.Routes) > 0 || len(old.Clusters) > 1):
		return e.rejectRouteConflict("cluster %s is not the first cluster in federation %s: omit --first", old.Cluster, old.Federation)
	case c.OldClusterStopped:
		// The old cluster may have kept issuing tokens after this cluster was created or restored.
		merged.LastToken = max(merged.LastToken, uint64(c.Token))
	case c.NewFederation && e.epoch > 1, len(old.Routes) > 0, len(merged.Routes.OwnedBy(old.Cluster)) > 0:
		return e.rejectRouteConflict("cluster %s replaces an earlier cluster: after the old nodes and lock holders have stopped, "+
			"run `lockstep routes activate` with --old-cluster-stopped", old.Cluster)
	case c.NewFederation:
		return e.routeAllPathsHere(s, *old)
	case e.hasData():
		return e.rejectRouteConflict("cluster %s has locks, values, rate limiters or run records: only an empty cluster can be added",
			old.Cluster)
	}
	if c.NewFederation {
		merged.Routes = routes.InitialRoutes(old.Cluster)
	}
	result := e.mergeRoutes(s, &merged)
	if c.OldClusterStopped && e.Routes().Active {
		e.raiseRestoreTimeToActivation(c.Token)
	}
	return result
}

// routeAllPathsHere routes all paths to this cluster. It leaves Route.Version at 0, because increasing it
// would fence out the current holders.
func (e *Engine) routeAllPathsHere(s *session, table routes.Table) Result {
	table.Active = true
	table.Routes = routes.InitialRoutes(table.Cluster)
	return e.storeRoutingTable(s, rootPath, table)
}

func (st *state) hasData() bool {
	for _, l := range cow.All(&st.locks) {
		if l.isInUse() {
			return true
		}
	}
	return cow.Len(&st.keyedRecords) > 0
}

// ClusterRemovedDetail is the error message for requests that a removed cluster no longer serves.
const ClusterRemovedDetail = "the cluster was removed from its federation and only redirects clients: use another cluster with --cluster"

// rejectIfRemoved rejects administrative commands after the cluster has been removed from its federation. A
// removed cluster no longer receives credential revocations, so it cannot trust operator credentials.
func (e *Engine) rejectIfRemoved(c Command) Result {
	switch c.(type) {
	case *SetACL, *SetRules, *SetClusters, *SetRoutes, *ActivateCluster, *CopyValues, *RaiseRestoreTime:
		if e.Routes().IsClusterRemoved() {
			return e.rejectRouteConflict(ClusterRemovedDetail)
		}
	}
	return nil
}
