package federation

import (
	"cmp"
	"context"
	"slices"
	"strings"

	"lockstep/api/routes"
	"lockstep/client/admin"
	"lockstep/internal/prose"
)

// ActivateOptions configures [Operator.Activate]. An incorrect assertion can cause two clients to hold
// the same lock.
type ActivateOptions struct {
	// Addresses lists one node address for each cluster that cannot be reached through the home cluster's table.
	Addresses []string
	// OldClusterStopped asserts that every inactive cluster's old nodes and lock holders have permanently stopped.
	OldClusterStopped bool
	// NewFederation asserts that no cluster in the federation has ever been active.
	NewFederation bool
	// Clusters asserts the complete list of clusters. It is required if no cluster is active, because
	// backups do not include clusters that were added later.
	Clusters []string
	// OnSettingsCopied, if not nil, is called whenever settings are copied to a cluster.
	OnSettingsCopied func(SettingsDifference)
	// OnDataMissing, if not nil, is called for each range whose values and run records are missing
	// or outdated. This happens if the cluster was wiped, or if its backup was taken before the
	// range moved to it.
	OnDataMissing func(routes.Route)
}

func (o ActivateOptions) reportDataMissing(r routes.Route) {
	if o.OnDataMissing != nil {
		o.OnDataMissing(r)
	}
}

// Activate returns a wiped, restored or recovered cluster to service. The cluster takes over its
// predecessor's ranges and receives the current ACL, passwords and rules. All clusters must be
// reachable, and Activate fails if it finds evidence that contradicts an assertion. If the cluster is
// already active, Activate only completes any interrupted activation and updates its addresses.
func (o *Operator) Activate(ctx context.Context, name string, opts ActivateOptions) error {
	o.resetConns()
	defer o.resetConns()
	if err := o.dialAndLoadFederation(ctx, opts.Addresses); err != nil {
		return err
	}
	prober := o.newAddressProber()
	s, err := o.discoverClusters(ctx, prober, opts.Clusters)
	if err != nil {
		return err
	}
	c, err := o.getOrDialCluster(name)
	if err != nil {
		return err
	}
	if _, listed := s.findMember(name); !listed {
		return newRemovedError(name)
	}
	if err := cmp.Or(s.queryErrors(), prober.checkNameUnique(c), o.checkConflicts(ctx, s, prober)); err != nil {
		return err
	}
	if !c.table.Active {
		if err := o.checkActivationAssertions(c, prober, opts); err != nil {
			return err
		}
		if err := o.activateCluster(ctx, c, opts); err != nil {
			return err
		}
	}
	return o.finishActivation(ctx, name, opts)
}

// finishActivation syncs the active clusters. If a range was moving to or from the named cluster and
// both copies were lost, it reports the loss and lets the target serve the remaining data.
func (o *Operator) finishActivation(ctx context.Context, name string, opts ActivateOptions) error {
	err := o.syncActiveClusters(ctx, o.collectStatus(ctx), SyncOptions{OnSettingsCopied: opts.OnSettingsCopied})
	if !isLostCopyError(err) {
		return err
	}
	for _, r := range o.connsByName[name].table.Routes {
		involved := r.IsPending() && (r.Cluster == name || r.SourceCluster == name)
		if involved && isLostCopyError(o.finishHandoff(ctx, r, false /* allowLoss */)) {
			opts.reportDataMissing(r)
			if err := o.finishHandoff(ctx, r, true /* allowLoss */); err != nil {
				return err
			}
		}
	}
	return o.syncActiveClusters(ctx, o.collectStatus(ctx), SyncOptions{OnSettingsCopied: opts.OnSettingsCopied})
}

// dialAndLoadFederation is like loadFederation, but first connects to the given addresses.
func (o *Operator) dialAndLoadFederation(ctx context.Context, addresses []string) error {
	for _, address := range addresses {
		c, err := o.dialAddresses(ctx, address)
		if err != nil {
			return err
		}
		earlier := o.connsByName[c.name]
		o.storeConn(c)
		if earlier != nil && earlier.clusterID != c.clusterID {
			return newRouteConflictError("the addresses belong to two clusters named %s: permanently shut down one of them", c.name)
		}
		o.mergeClusterList(c)
	}
	return o.loadFederation(ctx)
}

// discoverClusters reads every routing table and probes the addresses they list. A configured cluster that is
// missing from the tables is included if it was previously a member or appears in names.
func (o *Operator) discoverClusters(ctx context.Context, prober *addressProber, names []string) (*Status, error) {
	for {
		s := o.collectStatus(ctx)
		knownBefore := o.knownClusters
		prober.probeClusters(ctx, knownBefore...)
		for _, n := range prober.results {
			if n.federationName != o.federationName || n.table.IsClusterRemoved() || slices.Contains(o.knownClusters.Names(), n.clusterName) {
				continue
			}
			c, err := o.dial(n.clusterName, []string{n.address})
			if err != nil {
				return nil, err
			}
			o.storeConn(c)
			if err := c.fetchTable(ctx, o.federationName); err != nil {
				return nil, err
			}
			if len(c.table.Routes) > 0 || len(c.table.Clusters) > 1 || slices.Contains(names, c.name) {
				o.mergeClusterList(c)
			}
		}
		if knownBefore.Equal(o.knownClusters) {
			return s, context.Cause(ctx) // results are incomplete if ctx was canceled
		}
	}
}

// memberConns returns a connection to each current member. Every member must already have responded.
func (o *Operator) memberConns() (all []*clusterConn) {
	for _, name := range o.knownClusters.Names() {
		all = append(all, o.connsByName[name])
	}
	return all
}

// checkActivationAssertions rejects an activation whose assertions are missing, or contradicted by evidence.
func (o *Operator) checkActivationAssertions(target *clusterConn, prober *addressProber, opts ActivateOptions) error {
	all, names := o.memberConns(), o.knownClusters.Names()
	if opts.NewFederation {
		if len(o.knownClusters) > 1 || len(target.table.Routes) > 0 {
			return newRouteConflictError("federation %s already exists, with the clusters %q: omit --first", o.federationName, names)
		}
		return nil
	}
	anyActive := slices.ContainsFunc(all, (*clusterConn).isActive)
	var inactive []string
	for _, c := range all {
		if c.isActive() {
			continue
		}
		if anyActive && !c.isListedByOthers(all) {
			return newRouteConflictError("cluster %s has never joined federation %s: use `lockstep routes add`", c.name, o.federationName)
		}
		if err := prober.checkNameUnique(c); err != nil {
			return err
		}
		inactive = append(inactive, c.name)
	}
	switch {
	case len(opts.Clusters) > 0 && !slices.Equal(names, slices.Sorted(slices.Values(opts.Clusters))):
		return newRouteConflictError(
			"found the clusters %q, but --clusters lists %q: list all clusters, and pass --address for each one that was not found",
			names, opts.Clusters)
	case len(opts.Clusters) == 0 && !anyActive:
		return newRouteConflictError(
			"no active cluster was found, and the inactive ones (%s) may be out of date: pass the --address of an active cluster. "+
				"If all were lost, list all clusters with --clusters; if none has ever served, use --first", strings.Join(names, ", "))
	case !opts.OldClusterStopped:
		return newRouteConflictError("cannot verify that the old nodes and lock holders of %s have stopped: make sure that the nodes stay off, "+
			"wait for the longest session or lease TTL, and add --old-cluster-stopped", strings.Join(inactive, " and "))
	}
	return nil
}

func (c *clusterConn) isListedByOthers(all []*clusterConn) bool {
	return slices.ContainsFunc(all, func(other *clusterConn) bool {
		_, listed := other.table.Clusters.Find(c.name)
		return listed && other != c
	})
}

// activateCluster activates a cluster that has passed all checks. It corresponds to the Activate and Join
// actions in tla/Move.tla.
func (o *Operator) activateCluster(ctx context.Context, c *clusterConn, opts ActivateOptions) error {
	all, syncOpts := o.memberConns(), SyncOptions{OnSettingsCopied: opts.OnSettingsCopied}
	if err := o.refreshSettings(ctx, c, all, syncOpts); err != nil {
		return err
	}
	if err := o.announceClusters(ctx, all); err != nil {
		return err
	}
	// Copy again to pick up any changes made before the announcement.
	if err := o.refreshSettings(ctx, c, all, syncOpts); err != nil {
		return err
	}
	merged := mergeTables(all)
	merged.Cluster, merged.Active = c.name, false
	if !opts.NewFederation {
		successor := slices.MaxFunc(all, func(a, b *clusterConn) int { return a.dataRecencyRank() - b.dataRecencyRank() })
		merged.Routes = reassignOwnerlessRanges(merged, successor.name)
	}
	// Report missing data first. Activation overwrites the backup's table, so a retry could no longer detect it.
	if err := c.reportMissingData(ctx, merged.Routes, opts); err != nil {
		return err
	}
	return c.wrapError(c.admin.ActivateCluster(ctx, merged,
		admin.ActivationAssertions{OldClusterStopped: opts.OldClusterStopped, NewFederation: opts.NewFederation}))
}

// reportMissingData reports the ranges that an inactive cluster accepted after its backup was taken.
// Any records it has in those ranges are outdated or incomplete.
func (c *clusterConn) reportMissingData(ctx context.Context, merged routes.Routes, opts ActivateOptions) error {
	saved := c.table.Routes
	if len(saved) == 0 {
		state, err := c.admin.RangeState(ctx, routes.Range{Prefix: routes.Root})
		if err != nil {
			return c.wrapError(err)
		}
		if state.RecordCount() > 0 { // the backup is older than the federation
			saved = routes.InitialRoutes(c.name)
		}
	}
	for _, r := range merged.OwnedBy(c.name) {
		differs := func(old routes.Route) bool {
			return old.Cluster != c.name || old.IsPending() || old.AcceptedVersion != r.AcceptedVersion
		}
		if !r.IsPending() && (len(saved) == 0 || slices.ContainsFunc(saved.ClipToRange(r.Range), differs)) {
			opts.reportDataMissing(r)
		}
	}
	return nil
}

// announceClusters sends the inactive clusters' epochs and addresses to all clusters, and raises each
// cluster's token counter to at least the highest inactive cluster's counter. It then rereads the
// routing tables, and fails if the cluster list changed concurrently.
func (o *Operator) announceClusters(ctx context.Context, all []*clusterConn) error {
	update := admin.ClusterUpdate{Federation: o.federationName}
	var active, inactive []*clusterConn
	for _, c := range all {
		if err := o.recordEpochAndAddresses(ctx, c); err != nil {
			return err
		}
		if c.isActive() {
			active = append(active, c)
		} else {
			inactive = append(inactive, c)
			update.AboveToken = max(update.AboveToken, c.table.LastToken)
		}
	}
	for _, c := range inactive {
		if err := c.checkTokenCounter(active); err != nil {
			return err
		}
	}
	update.Clusters = o.knownClusters
	// Update active clusters first, so that if two calls race, the loser fails before changing anything.
	for _, c := range slices.Concat(active, inactive) {
		update.ExpectedClusters = c.table.Clusters
		if err := c.admin.SetClusters(ctx, update); err != nil {
			return c.wrapError(err)
		}
	}
	for _, c := range all {
		if err := c.fetchTable(ctx, o.federationName); err != nil {
			return err
		}
		if !c.table.Clusters.Equal(update.Clusters) {
			return newRouteConflictError("a cluster was added, removed or replaced concurrently: try again")
		}
	}
	return nil
}

// checkTokenCounter returns an error if c has never served, but its token counter has been raised above
// those of all active clusters. Copying it could use up the federation's tokens.
func (c *clusterConn) checkTokenCounter(active []*clusterConn) error {
	if len(active) == 0 || c.dataRecencyRank() > 0 || c.table.LastToken <= max(c.table.LocalCluster().Epoch, mergeTables(active).LastToken) {
		return nil
	}
	return newRouteConflictError(
		"cluster %s has no routes, but its token counter was raised to %d, possibly with a revoked operator key: recreate it",
		c.name, c.table.LastToken)
}

// reassignOwnerlessRanges assigns ranges with no surviving owner to successor. This only happens if
// every cluster was wiped, or restored from a backup that predates the federation or a cluster removal.
func reassignOwnerlessRanges(merged *routes.Table, successor string) routes.Routes {
	names, all := merged.Clusters.Names(), slices.Clone(merged.Routes)
	if len(all) == 0 {
		return routes.InitialRoutes(successor)
	}
	for i, r := range all {
		if !slices.Contains(names, r.Cluster) {
			all[i] = routes.Route{Range: r.Range, Cluster: successor, Version: r.Version + 1, AcceptedVersion: r.Version + 1}
		}
	}
	return all
}

func newInactiveError(name string) error {
	return newRouteConflictError(
		"cluster %s is inactive: run `lockstep routes activate %s`, or rerun `lockstep routes add` if it was interrupted",
		name, prose.SafeShellArg(name, "CLUSTER"))
}

func newRemovedError(name string) error {
	return newRouteConflictError("cluster %s was permanently removed: "+
		"to reuse it, wipe its nodes, run `lockstep init`, and run `lockstep routes add` on another cluster", name)
}
