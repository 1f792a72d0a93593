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
	// First asserts that no cluster in the federation has ever been active.
	First bool
	// Clusters asserts the complete list of clusters. It is required if no cluster is active, because
	// backups do not include clusters that were added later.
	Clusters []string
	// Copied, if not nil, is called whenever settings are copied to a cluster.
	Copied func(Difference)
	// DataMissing, if not nil, is called for each range whose values and run records are missing or outdated. This
	// happens if the cluster was wiped, or if its backup was taken before the range moved to it.
	DataMissing func(routes.Route)
}

func (o ActivateOptions) reportMissing(r routes.Route) {
	if o.DataMissing != nil {
		o.DataMissing(r)
	}
}

// Activate returns a wiped, restored or recovered cluster to service. The cluster takes over its
// predecessor's ranges and receives the current ACL, passwords and rules. All clusters must be
// reachable, and Activate fails if it finds evidence that contradicts an assertion. If the cluster is
// already active, Activate only completes any interrupted activation and updates its addresses.
func (o *Operator) Activate(ctx context.Context, name string, opts ActivateOptions) error {
	o.reset()
	defer o.reset()
	if err := o.beginAt(ctx, opts.Addresses); err != nil {
		return err
	}
	v := o.newSurvey()
	s, err := o.discover(ctx, v, opts.Clusters)
	if err != nil {
		return err
	}
	c, err := o.connect(name)
	if err != nil {
		return err
	}
	if _, listed := s.member(name); !listed {
		return errRemoved(name)
	}
	if err := cmp.Or(s.failures(), v.checkUnique(c), o.checkConflicts(ctx, s, v)); err != nil {
		return err
	}
	if !c.table.Active {
		if err := o.checkAssertions(c, v, opts); err != nil {
			return err
		}
		if err := o.admit(ctx, c, opts); err != nil {
			return err
		}
	}
	return o.finishActivation(ctx, name, opts)
}

// finishActivation syncs the active clusters. If a range was moving to or from the named cluster and
// both copies were lost, it reports the loss and lets the target serve the remaining data.
func (o *Operator) finishActivation(ctx context.Context, name string, opts ActivateOptions) error {
	err := o.propagate(ctx, o.collectStatus(ctx), SyncOptions{Copied: opts.Copied})
	if !isLostCopy(err) {
		return err
	}
	for _, r := range o.clusters[name].table.Routes {
		involved := r.IsPending() && (r.Cluster == name || r.SourceCluster == name)
		if involved && isLostCopy(o.finishHandoff(ctx, r, false /* allowLoss */)) {
			opts.reportMissing(r)
			if err := o.finishHandoff(ctx, r, true /* allowLoss */); err != nil {
				return err
			}
		}
	}
	return o.propagate(ctx, o.collectStatus(ctx), SyncOptions{Copied: opts.Copied})
}

// beginAt is like begin, but first connects to the given addresses.
func (o *Operator) beginAt(ctx context.Context, addresses []string) error {
	for _, address := range addresses {
		c, err := o.dialAddresses(ctx, address)
		if err != nil {
			return err
		}
		earlier := o.clusters[c.name]
		o.keep(c)
		if earlier != nil && earlier.id != c.id {
			return reject("the addresses belong to two clusters named %s: permanently shut down one of them", c.name)
		}
		o.learn(c)
	}
	return o.begin(ctx)
}

// discover reads every routing table and probes the addresses they list. A configured cluster that is
// missing from the tables is included if it was previously a member or appears in names.
func (o *Operator) discover(ctx context.Context, v *survey, names []string) (*Status, error) {
	for {
		s := o.collectStatus(ctx)
		asked := o.known
		v.extend(ctx, asked...)
		for _, n := range v.nodes {
			if n.federation != o.federation || n.table.IsClusterRemoved() || slices.Contains(o.known.Names(), n.name) {
				continue
			}
			c, err := o.dial(n.name, []string{n.address})
			if err != nil {
				return nil, err
			}
			o.keep(c)
			if err := c.fetch(ctx, o.federation); err != nil {
				return nil, err
			}
			if len(c.table.Routes) > 0 || len(c.table.Clusters) > 1 || slices.Contains(names, c.name) {
				o.learn(c)
			}
		}
		if asked.Equal(o.known) {
			return s, context.Cause(ctx) // results are incomplete if ctx was canceled
		}
	}
}

// members returns a connection to each current member. Every member must already have responded.
func (o *Operator) members() (all []*cluster) {
	for _, name := range o.known.Names() {
		all = append(all, o.clusters[name])
	}
	return all
}

// checkAssertions rejects an activation whose assertions are missing, or contradicted by evidence.
func (o *Operator) checkAssertions(target *cluster, v *survey, opts ActivateOptions) error {
	all, names := o.members(), o.known.Names()
	if opts.First {
		if len(o.known) > 1 || len(target.table.Routes) > 0 {
			return reject("federation %s already exists, with the clusters %q: omit --first", o.federation, names)
		}
		return nil
	}
	anyActive := slices.ContainsFunc(all, (*cluster).isActive)
	var inactive []string
	for _, c := range all {
		if c.isActive() {
			continue
		}
		if anyActive && !c.isListedBy(all) {
			return reject("cluster %s has never joined federation %s: use `lockstep routes add`", c.name, o.federation)
		}
		if err := v.checkUnique(c); err != nil {
			return err
		}
		inactive = append(inactive, c.name)
	}
	switch {
	case len(opts.Clusters) > 0 && !slices.Equal(names, slices.Sorted(slices.Values(opts.Clusters))):
		return reject("found the clusters %q, but --clusters lists %q: list all clusters, and pass --address for each one that was not found",
			names, opts.Clusters)
	case len(opts.Clusters) == 0 && !anyActive:
		return reject("no active cluster was found, and the inactive ones (%s) may be out of date: pass the --address of an active cluster. "+
			"If all were lost, list all clusters with --clusters; if none has ever served, use --first", strings.Join(names, ", "))
	case !opts.OldClusterStopped:
		return reject("cannot verify that the old nodes and lock holders of %s have stopped: make sure that the nodes stay off, "+
			"wait for the longest session or lease TTL, and add --old-cluster-stopped", strings.Join(inactive, " and "))
	}
	return nil
}

func (c *cluster) isListedBy(all []*cluster) bool {
	return slices.ContainsFunc(all, func(other *cluster) bool {
		_, listed := other.table.Clusters.Find(c.name)
		return listed && other != c
	})
}

// admit activates a cluster that has passed all checks. It corresponds to the Activate and Join
// actions in tla/Move.tla.
func (o *Operator) admit(ctx context.Context, c *cluster, opts ActivateOptions) error {
	all, copying := o.members(), SyncOptions{Copied: opts.Copied}
	if err := o.refreshSettings(ctx, c, all, copying); err != nil {
		return err
	}
	if err := o.announce(ctx, all); err != nil {
		return err
	}
	// Copy again to pick up any changes made before the announcement.
	if err := o.refreshSettings(ctx, c, all, copying); err != nil {
		return err
	}
	merged := merge(all)
	merged.Cluster, merged.Active = c.name, false
	if !opts.First {
		heir := slices.MaxFunc(all, func(a, b *cluster) int { return a.recency() - b.recency() })
		merged.Routes = reassignOrphans(merged, heir.name)
	}
	// Report missing data first. Activation overwrites the backup's table, so a retry could no longer detect it.
	if err := c.reportMissingData(ctx, merged.Routes, opts); err != nil {
		return err
	}
	return c.wrap(c.admin.ActivateCluster(ctx, merged, admin.Assertions{OldClusterStopped: opts.OldClusterStopped, NewFederation: opts.First}))
}

// reportMissingData reports the ranges that an inactive cluster accepted after its backup was taken.
// Any records it has in those ranges are outdated or incomplete.
func (c *cluster) reportMissingData(ctx context.Context, merged routes.Routes, opts ActivateOptions) error {
	saved := c.table.Routes
	if len(saved) == 0 {
		state, err := c.admin.Range(ctx, routes.Range{Prefix: routes.Root})
		if err != nil {
			return c.wrap(err)
		}
		if state.Records() > 0 { // the backup is older than the federation
			saved = routes.InitialRoutes(c.name)
		}
	}
	for _, r := range merged.OwnedBy(c.name) {
		differs := func(old routes.Route) bool {
			return old.Cluster != c.name || old.IsPending() || old.AcceptedVersion != r.AcceptedVersion
		}
		if !r.IsPending() && (len(saved) == 0 || slices.ContainsFunc(saved.ClipToRange(r.Range), differs)) {
			opts.reportMissing(r)
		}
	}
	return nil
}

// announce sends the inactive clusters' epochs and addresses to all clusters, and raises each
// cluster's token counter to at least the highest inactive cluster's counter. It then rereads the
// routing tables, and fails if the cluster list changed concurrently.
func (o *Operator) announce(ctx context.Context, all []*cluster) error {
	update := admin.ClusterUpdate{Federation: o.federation}
	var active, inactive []*cluster
	for _, c := range all {
		if err := o.noteIdentity(ctx, c); err != nil {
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
		if err := c.checkCounterKnown(active); err != nil {
			return err
		}
	}
	update.Clusters = o.known
	// Update active clusters first, so that if two calls race, the loser fails before changing anything.
	for _, c := range slices.Concat(active, inactive) {
		update.ExpectedClusters = c.table.Clusters
		if err := c.admin.SetClusters(ctx, update); err != nil {
			return c.wrap(err)
		}
	}
	for _, c := range all {
		if err := c.fetch(ctx, o.federation); err != nil {
			return err
		}
		if !c.table.Clusters.Equal(update.Clusters) {
			return reject("a cluster was added, removed or replaced concurrently: try again")
		}
	}
	return nil
}

// checkCounterKnown returns an error if c has never served, but its token counter has been raised above
// those of all active clusters. Copying it could use up the federation's tokens.
func (c *cluster) checkCounterKnown(active []*cluster) error {
	if len(active) == 0 || c.recency() > 0 || c.table.LastToken <= max(c.table.OwnCluster().Epoch, merge(active).LastToken) {
		return nil
	}
	return reject("cluster %s has no routes, but its token counter was raised to %d, possibly with a revoked operator key: recreate it",
		c.name, c.table.LastToken)
}

// reassignOrphans assigns ranges with no surviving owner to heir. This only happens if every cluster
// was wiped, or restored from a backup that predates the federation or a cluster removal.
func reassignOrphans(merged *routes.Table, heir string) routes.Routes {
	names, all := merged.Clusters.Names(), slices.Clone(merged.Routes)
	if len(all) == 0 {
		return routes.InitialRoutes(heir)
	}
	for i, r := range all {
		if !slices.Contains(names, r.Cluster) {
			all[i] = routes.Route{Range: r.Range, Cluster: heir, Version: r.Version + 1, AcceptedVersion: r.Version + 1}
		}
	}
	return all
}

func errInactive(name string) error {
	return reject("cluster %s is inactive: run `lockstep routes activate %s`, or rerun `lockstep routes add` if it was interrupted",
		name, prose.SafeShellArg(name, "CLUSTER"))
}

func errRemoved(name string) error {
	return reject("cluster %s was permanently removed: "+
		"to reuse it, wipe its nodes, run `lockstep init`, and run `lockstep routes add` on another cluster", name)
}
