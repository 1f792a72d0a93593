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
	c, err := o.connect(o.home.Name())
	if err != nil {
		return err
	}
	table, _, err := c.admin.Routes(ctx)
	switch {
	case err != nil:
		return c.wrap(err)
	case table == nil:
		if err := o.checkUnused(ctx, federation); err != nil {
			return err
		}
		if err := c.admin.InitRoutes(ctx, federation); err != nil {
			return c.wrap(err)
		}
	case table.Federation != federation:
		return reject("cluster %s already belongs to federation %s", c.name, table.Federation)
	case !table.Active:
		return reject("cluster %s is inactive, and init only works on a standalone cluster: see `lockstep routes activate --help`", c.name)
	}
	return o.Sync(ctx, SyncOptions{})
}

// checkUnused returns an error if a configured cluster has already used the federation name.
func (o *Operator) checkUnused(ctx context.Context, federation string) error {
	v := o.newSurvey()
	v.extend(ctx)
	for _, n := range v.nodes {
		if n.federation == federation && n.table != nil && len(n.table.Routes) > 0 {
			return reject("federation %s already exists on cluster %s: choose another name. "+
				"If %s is a member that lost its routes, restart its nodes with the setting federation: %[1]s",
				federation, n.name, o.home.Name())
		}
	}
	return nil
}

// Add adds the empty cluster at the given addresses to the federation and returns its name. The name must not be
// in use, and all other clusters must be active. The new cluster owns no paths until ranges are moved to it. If
// it is already an active member, Add only completes any interrupted call and updates its addresses.
func (o *Operator) Add(ctx context.Context, addresses []string, opts SyncOptions) (string, error) {
	o.reset()
	defer o.reset()
	if err := o.begin(ctx); err != nil {
		return "", err
	}
	c, err := o.dialAddresses(ctx, addresses...)
	if standalone, found := errors.AsType[*standaloneError](err); found {
		return "", reject("cluster %s is standalone and cannot be added, because its data cannot be merged into the federation. "+
			"Do not set the federation option on a cluster that is in use: it would stop serving. "+
			"Add a new, empty cluster that has the option from its first start", standalone.cluster)
	}
	if err != nil {
		return "", err
	}
	if c.table.IsClusterRemoved() {
		c.disconnect()
		return "", errRemoved(c.name)
	}
	o.keep(c)
	if _, listsHome := c.table.Clusters.Find(o.home.Name()); listsHome && c.isActive() {
		o.learn(c) // detects a home cluster that was wiped and reinitialized
	}
	s, v := o.collectStatus(ctx), o.newSurvey()
	v.extend(ctx, o.known...)
	if err := cmp.Or(s.failures(), v.checkUnique(c), o.checkConflicts(ctx, s, v)); err != nil {
		return "", err
	}
	_, listed := s.member(c.name)
	// A new cluster's own table does not prove that it has joined, because a revoked operator can write it.
	if listed && c.isActive() && c.name != o.home.Name() && !c.isListedBy(o.members()) {
		return "", reject("cluster %s is active, but no other cluster lists it: if the others were restored, activate them first; "+
			"otherwise add an empty cluster", c.name)
	}
	if !listed || !c.isActive() {
		if err := o.join(ctx, s, c, opts); err != nil {
			return "", err
		}
	}
	return c.name, o.propagate(ctx, o.collectStatus(ctx), opts)
}

func (o *Operator) join(ctx context.Context, s *Status, c *cluster, opts SyncOptions) error {
	if len(s.Routes) == 0 {
		return reject("cluster %s is inactive: run `lockstep routes add` on an active cluster, or see `lockstep routes activate --help`",
			o.home.Name())
	}
	for _, m := range s.Clusters {
		if err := c.checkMayJoin(s, m); err != nil {
			return err
		}
	}
	state, err := c.admin.Range(ctx, routes.Range{Prefix: routes.Root})
	if err != nil {
		return c.wrap(err)
	}
	if len(c.table.Routes) > 0 || state.BusyLocks > 0 || state.Records() > 0 {
		return reject("cluster %s has routes, locks, values, rate limiters or run records that would be lost: add an empty cluster", c.name)
	}
	o.known = o.known.Merge(routes.Cluster{Name: c.name})
	if entry, _ := o.known.Find(c.name); entry.State() == routes.StateRemoved {
		o.known = o.known.Merge(routes.Cluster{Name: c.name, StateChanges: entry.StateChanges + 1})
	}
	return o.admit(ctx, c, ActivateOptions{Copied: opts.Copied})
}

// checkMayJoin returns an error if c conflicts with the existing member m. After an interrupted Add, m
// may be c itself.
func (c *cluster) checkMayJoin(s *Status, m Member) error {
	if m.Name == c.name {
		if m.Epoch != c.table.OwnCluster().Epoch || len(c.table.Routes) > 0 || len(s.Routes.OwnedBy(c.name)) > 0 {
			return reject("the federation already has a cluster named %s: to replace it, run `lockstep routes activate %s --address ADDRESS`",
				c.name, prose.SafeShellArg(c.name, "CLUSTER"))
		}
		return nil
	}
	if !m.isActive() {
		return errInactive(m.Name)
	}
	if node, shared := sharedNode(m, c); shared {
		return reject("clusters %s and %s both have a node %s, whose certificate would be valid in both: rename one", m.Name, c.name, node)
	}
	return nil
}

func sharedNode(m Member, c *cluster) (node string, shared bool) {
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
// the remaining clusters. Whole namespaces move to heir, or to the first cluster by name if heir is
// empty. All clusters must be reachable.
//
// The cluster stops accepting ranges as soon as removal starts, even if Remove later fails. Removal is
// permanent, and a removed cluster only redirects clients.
func (o *Operator) Remove(ctx context.Context, name, heir string, opts MoveOptions) error {
	s, err := o.Status(ctx)
	if err != nil {
		return err
	}
	if _, err := o.connect(name); err != nil {
		return err
	}
	heirs := slices.DeleteFunc(s.active(), func(other string) bool { return other == name })
	switch {
	case len(heirs) == 0:
		return reject("%s is the last cluster in the federation and cannot be removed", name)
	case heir == "":
		heir = heirs[0]
	case !slices.Contains(heirs, heir):
		return reject("%s cannot take over the ranges of %s: choose one of %q", heir, name, heirs)
	}
	if opts.DryRun {
		return o.moveAll(ctx, evacuation(s.Routes, name, heir, heirs), opts)
	}
	if err := s.failures(); err != nil {
		return err
	}
	if err := o.enter(ctx, name, routes.StateLeaving); err != nil {
		return err
	}
	// The cluster can no longer receive ranges, so its table lists everything we need to move.
	if entry, _ := o.known.Find(name); entry.State() == routes.StateLeaving {
		if err := o.moveAll(ctx, evacuation(o.clusters[name].table.Routes, name, heir, heirs), opts); err != nil {
			return err
		}
	}
	return o.enter(ctx, name, routes.StateRemoved)
}

// enter advances a cluster to state if it is in the preceding state. It syncs all tables before and
// after the change.
func (o *Operator) enter(ctx context.Context, name string, state routes.ClusterState) error {
	names := o.known.Names()
	if err := o.finishHandoffs(ctx, "", names...); err != nil {
		return err
	}
	entry, _ := o.known.Find(name)
	if entry.State() != state-1 {
		return nil
	}
	var all []*cluster
	for _, other := range names {
		all = append(all, o.clusters[other])
		if state == routes.StateRemoved && len(o.clusters[other].table.Routes.OwnedBy(name)) > 0 {
			return reject("cluster %s still routes ranges to %s: try again", other, name)
		}
	}
	// This cluster may have revocations that the others have not received.
	if err := mergeRevocations(ctx, all, nil /* copied */); err != nil {
		return err
	}
	entry.StateChanges++
	// The cluster records its removal first. Otherwise an interruption could leave it able to serve,
	// but excluded from revocations.
	c := o.clusters[name]
	update := admin.ClusterUpdate{Federation: o.federation, Clusters: routes.Clusters{entry}, ExpectedClusters: c.table.Clusters}
	if err := c.admin.SetClusters(ctx, update); err != nil {
		return c.wrap(err)
	}
	o.known = o.known.Merge(entry)
	return o.exchange(ctx, o.known.Names()...)
}

// active returns the names of the clusters that can accept ranges.
func (s *Status) active() (names []string) {
	for _, m := range s.Clusters {
		if m.State() == routes.StateActive {
			names = append(names, m.Name)
		}
	}
	return names
}

// evacuation returns the moves needed to empty a cluster.
func evacuation(all routes.Routes, name, heir string, heirs []string) (moves []routes.Route) {
	for _, prefix := range routes.Routes(all.OwnedBy(name)).Prefixes() {
		if all.IsSpread(prefix) {
			moves = append(moves, balance(all.ForPrefix(prefix), heirs)...)
		} else {
			moves = append(moves, routes.Route{Range: routes.Range{Prefix: prefix}, Cluster: heir})
		}
	}
	return moves
}
