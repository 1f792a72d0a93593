package federation

import (
	"cmp"
	"context"
	"errors"
	"slices"

	"lockstep/api/routes"
	"lockstep/client/admin"
	"lockstep/internal/prose"
)

// Init creates a federation with the standalone home cluster as its first member. The cluster keeps all paths,
// and clients are unaffected. If it is already an active member of that federation, Init is equivalent to Sync.
func (o *Operator) Init(ctx context.Context, federation string) error {
	c, err := o.getOrDialCluster(o.homeCluster.Name())
	if err != nil {
		return err
	}
	table, _, err := c.admin.Routes(ctx)
	switch {
	case err != nil:
		return c.wrapError(err)
	case table == nil:
		if err := o.checkFederationNameUnused(ctx, federation); err != nil {
			return err
		}
		if err := c.admin.InitRoutes(ctx, federation); err != nil {
			return c.wrapError(err)
		}
	case table.Federation != federation:
		return newRouteConflictError("cluster %s already belongs to federation %s", c.name, table.Federation)
	case !table.Active:
		return newRouteConflictError("cluster %s is inactive, and init only works on a standalone cluster: see `lockstep routes activate --help`",
			c.name)
	}
	return o.Sync(ctx, SyncOptions{})
}

func (o *Operator) checkFederationNameUnused(ctx context.Context, federation string) error {
	prober := o.newAddressProber()
	prober.probeClusters(ctx)
	for _, n := range prober.results {
		if n.federationName == federation && n.table != nil && len(n.table.Routes) > 0 {
			return newRouteConflictError("federation %s already exists on cluster %s: choose another name. "+
				"If %s is a member that lost its routes, restart its nodes with the setting federation: %[1]s",
				federation, n.clusterName, o.homeCluster.Name())
		}
	}
	return nil
}

// Add adds the empty cluster at the given addresses to the federation and returns its name. The name must not be
// in use, and all other clusters must be active. The new cluster owns no paths until ranges are moved to it. If
// it is already an active member, Add only completes any interrupted call and updates its addresses.
func (o *Operator) Add(ctx context.Context, addresses []string, opts SyncOptions) (string, error) {
	o.resetConns()
	defer o.resetConns()
	if err := o.loadFederation(ctx); err != nil {
		return "", err
	}
	c, err := o.dialAddresses(ctx, addresses...)
	if standalone, found := errors.AsType[*standaloneError](err); found {
		return "", newRouteConflictError("cluster %s is standalone and cannot be added, because its data cannot be merged into the federation. "+
			"Do not set the federation option on a cluster that is in use: it would stop serving. "+
			"Add a new, empty cluster that has the option from its first start", standalone.cluster)
	}
	if err != nil {
		return "", err
	}
	if c.table.IsClusterRemoved() {
		c.disconnect()
		return "", newRemovedError(c.name)
	}
	o.storeConn(c)
	if _, listsHome := c.table.Clusters.Find(o.homeCluster.Name()); listsHome && c.isActive() {
		o.mergeClusterList(c) // detects a home cluster that was wiped and reinitialized
	}
	s, prober := o.collectStatus(ctx), o.newAddressProber()
	prober.probeClusters(ctx, o.knownClusters...)
	if err := cmp.Or(s.queryErrors(), prober.checkNameUnique(c), o.checkConflicts(ctx, s, prober)); err != nil {
		return "", err
	}
	_, listed := s.findMember(c.name)
	// A new cluster's own table does not prove that it has joined, because a revoked operator can write it.
	if listed && c.isActive() && c.name != o.homeCluster.Name() && !c.isListedByOthers(o.memberConns()) {
		return "", newRouteConflictError(
			"cluster %s is active, but no other cluster lists it: if the others were restored, activate them first; "+
				"otherwise add an empty cluster", c.name)
	}
	if !listed || !c.isActive() {
		if err := o.addCluster(ctx, s, c, opts); err != nil {
			return "", err
		}
	}
	return c.name, o.syncActiveClusters(ctx, o.collectStatus(ctx), opts)
}

func (o *Operator) addCluster(ctx context.Context, s *Status, c *clusterConn, opts SyncOptions) error {
	if len(s.Routes) == 0 {
		return newRouteConflictError(
			"cluster %s is inactive: run `lockstep routes add` on an active cluster, or see `lockstep routes activate --help`",
			o.homeCluster.Name())
	}
	for _, m := range s.Clusters {
		if err := c.checkMayJoin(s, m); err != nil {
			return err
		}
	}
	state, err := c.admin.RangeState(ctx, routes.Range{Prefix: routes.Root})
	if err != nil {
		return c.wrapError(err)
	}
	if len(c.table.Routes) > 0 || state.BusyLocks > 0 || state.RecordCount() > 0 {
		return newRouteConflictError(
			"cluster %s has routes, locks, values, rate limiters or run records that would be lost: add an empty cluster",
			c.name)
	}
	o.knownClusters = o.knownClusters.Merge(routes.Cluster{Name: c.name})
	if entry, _ := o.knownClusters.Find(c.name); entry.State() == routes.StateRemoved {
		o.knownClusters = o.knownClusters.Merge(routes.Cluster{Name: c.name, StateChanges: entry.StateChanges + 1})
	}
	return o.activateCluster(ctx, c, ActivateOptions{OnSettingsCopied: opts.OnSettingsCopied})
}

// checkMayJoin returns an error if c conflicts with the existing member m. After an interrupted Add, m
// may be c itself.
func (c *clusterConn) checkMayJoin(s *Status, m Member) error {
	if m.Name == c.name {
		if m.Epoch != c.table.LocalCluster().Epoch || len(c.table.Routes) > 0 || len(s.Routes.OwnedBy(c.name)) > 0 {
			return newRouteConflictError(
				"the federation already has a cluster named %s: to replace it, run `lockstep routes activate %s --address ADDRESS`",
				c.name, prose.SafeShellArg(c.name, "CLUSTER"))
		}
		return nil
	}
	if !m.isActive() {
		return newInactiveError(m.Name)
	}
	if node, shared := findSharedNodeName(m, c); shared {
		return newRouteConflictError("clusters %s and %s both have a node %s, whose certificate would be valid in both: rename one",
			m.Name, c.name, node)
	}
	return nil
}

func findSharedNodeName(m Member, c *clusterConn) (node string, shared bool) {
	for _, theirs := range m.Client.Members() {
		for _, own := range c.client.Members() {
			if own.Node == theirs.Node {
				return own.Node, true
			}
		}
	}
	return "", false
}

// Remove moves all ranges off a cluster and removes it from the federation. Slots are divided among
// the remaining clusters. Whole namespaces move to successor, or to the first cluster by name if it is
// empty. All clusters must be reachable.
//
// The cluster stops accepting ranges as soon as removal starts, even if Remove later fails. Removal is
// permanent, and a removed cluster only redirects clients.
func (o *Operator) Remove(ctx context.Context, name, successor string, opts MoveOptions) error {
	s, err := o.Status(ctx)
	if err != nil {
		return err
	}
	if _, err := o.getOrDialCluster(name); err != nil {
		return err
	}
	successors := slices.DeleteFunc(s.activeClusterNames(), func(other string) bool { return other == name })
	switch {
	case len(successors) == 0:
		return newRouteConflictError("%s is the last cluster in the federation and cannot be removed", name)
	case successor == "":
		successor = successors[0]
	case !slices.Contains(successors, successor):
		return newRouteConflictError("%s cannot take over the ranges of %s: choose one of %q", successor, name, successors)
	}
	if opts.DryRun {
		return o.runMoves(ctx, planEvacuation(s.Routes, name, successor, successors), opts)
	}
	if err := s.queryErrors(); err != nil {
		return err
	}
	if err := o.advanceClusterState(ctx, name, routes.StateLeaving); err != nil {
		return err
	}
	// The cluster can no longer receive ranges, so its table lists everything we need to move.
	if entry, _ := o.knownClusters.Find(name); entry.State() == routes.StateLeaving {
		if err := o.runMoves(ctx, planEvacuation(o.connsByName[name].table.Routes, name, successor, successors), opts); err != nil {
			return err
		}
	}
	return o.advanceClusterState(ctx, name, routes.StateRemoved)
}

// advanceClusterState advances a cluster to state if it is in the preceding state. It syncs all tables before and
// after the change.
func (o *Operator) advanceClusterState(ctx context.Context, name string, state routes.ClusterState) error {
	names := o.knownClusters.Names()
	if err := o.finishHandoffs(ctx, "", names...); err != nil {
		return err
	}
	entry, _ := o.knownClusters.Find(name)
	if entry.State() != state-1 {
		return nil
	}
	var all []*clusterConn
	for _, other := range names {
		all = append(all, o.connsByName[other])
		if state == routes.StateRemoved && len(o.connsByName[other].table.Routes.OwnedBy(name)) > 0 {
			return newRouteConflictError("cluster %s still routes ranges to %s: try again", other, name)
		}
	}
	// This cluster may have revocations that the others have not received.
	if err := mergeRevocations(ctx, all, nil /* onCopied */); err != nil {
		return err
	}
	entry.StateChanges++
	// The cluster records its removal first. Otherwise an interruption could leave it able to serve,
	// but excluded from revocations.
	c := o.connsByName[name]
	update := admin.ClusterUpdate{Federation: o.federationName, Clusters: routes.Clusters{entry}, ExpectedClusters: c.table.Clusters}
	if err := c.admin.SetClusters(ctx, update); err != nil {
		return c.wrapError(err)
	}
	o.knownClusters = o.knownClusters.Merge(entry)
	return o.syncRoutes(ctx, o.knownClusters.Names()...)
}

// activeClusterNames returns the names of the clusters that can accept ranges.
func (s *Status) activeClusterNames() (names []string) {
	for _, m := range s.Clusters {
		if m.State() == routes.StateActive {
			names = append(names, m.Name)
		}
	}
	return names
}

func planEvacuation(all routes.Routes, name, successor string, successors []string) (moves []routes.Route) {
	for _, prefix := range routes.Routes(all.OwnedBy(name)).Prefixes() {
		if all.IsSpread(prefix) {
			moves = append(moves, planBalance(all.ForPrefix(prefix), successors)...)
		} else {
			moves = append(moves, routes.Route{Range: routes.Range{Prefix: prefix}, Cluster: successor})
		}
	}
	return moves
}
