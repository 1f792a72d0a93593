package federation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
)

const maxConflictRetries = 8

// syncClusterList sends the merged cluster list to the named active clusters and returns them with
// refreshed tables.
func (o *Operator) syncClusterList(ctx context.Context, names []string) ([]*clusterConn, error) {
	for range maxConflictRetries {
		all, err := o.fetchTables(ctx, names...)
		if err != nil {
			return nil, err
		}
		for _, c := range all {
			if c.table.IsClusterRemoved() {
				return nil, newRemovedError(c.name)
			}
			if !c.isActive() {
				return nil, newInactiveError(c.name)
			}
		}
		behind := slices.DeleteFunc(slices.Clone(all), func(c *clusterConn) bool { return c.table.Clusters.Equal(o.knownClusters) })
		if len(behind) == 0 {
			return all, nil
		}
		for _, c := range behind {
			if err := c.admin.SetClusters(ctx, admin.ClusterUpdate{Federation: o.federationName, Clusters: o.knownClusters}); err != nil {
				return nil, c.wrapError(err)
			}
		}
	}
	return nil, newRouteConflictError("the cluster list keeps changing concurrently: try again")
}

// mergeTables combines the clusters' cached tables, which must have the same cluster list.
func mergeTables(all []*clusterConn) *routes.Table {
	merged := *all[0].table
	for _, c := range all[1:] {
		merged.Routes = merged.Routes.Merge(c.table.Routes)
		merged.LastToken = max(merged.LastToken, c.table.LastToken)
	}
	return &merged
}

func (o *Operator) syncRoutes(ctx context.Context, names ...string) error {
	// A cluster updates a route's version (Route.Version) when it receives the range, so another round
	// may be needed to propagate the update.
	for range maxConflictRetries {
		all, err := o.syncClusterList(ctx, names)
		if err != nil {
			return err
		}
		merged := mergeTables(all)
		behind := slices.DeleteFunc(all, func(c *clusterConn) bool { return slices.Equal(c.table.Routes, merged.Routes) })
		if len(behind) == 0 {
			break
		}
		for _, c := range behind {
			if err := c.admin.SetRoutes(ctx, merged); err != nil {
				return c.wrapError(err)
			}
		}
	}
	return nil // any remaining differences come from newer concurrent moves
}

// SyncOptions configures [Operator.Sync].
type SyncOptions struct {
	// SourceCluster, if set, is the cluster whose permissions, quotas, rules and passwords are
	// copied to all others. Passwords that exist only on other clusters are kept and reported as an
	// error. Revocations and the strictest password limits are propagated even if it is empty,
	// except from a cluster that has no routes.
	SourceCluster string
	// OnSettingsCopied, if not nil, is called for each difference that was resolved.
	OnSettingsCopied func(SettingsDifference)
}

// Sync brings the routing tables and node addresses on all active clusters up to date. It completes
// interrupted moves, deletes data in ranges that a cluster no longer owns, and deactivates replaced
// clusters that have come back online. It never activates a cluster.
//
// If a cluster is unreachable or inactive, Sync updates the others and returns an error.
func (o *Operator) Sync(ctx context.Context, opts SyncOptions) error {
	s, err := o.Status(ctx)
	if err != nil {
		return err
	}
	prober := o.probeKnownAddresses(ctx)
	if err := o.deactivateReplacedClusters(ctx, s, prober); err != nil {
		return err
	}
	if err := o.checkConflicts(ctx, s, prober); err != nil {
		return err
	}
	joinedErr := o.syncActiveClusters(ctx, s, opts)
	for _, m := range s.Clusters {
		if m.Err == nil && !m.isActive() {
			joinedErr = errors.Join(joinedErr, newInactiveError(m.Name))
		}
	}
	return joinedErr
}

func (o *Operator) syncActiveClusters(ctx context.Context, s *Status, opts SyncOptions) error {
	joinedErr := s.queryErrors()
	if opts.SourceCluster != "" {
		joinedErr = errors.Join(joinedErr, o.copySettingsToAll(ctx, s, opts))
	}
	joinedErr = errors.Join(joinedErr, o.syncRevocations(ctx, s, opts.OnSettingsCopied))
	for _, m := range s.Clusters {
		if m.isActive() {
			joinedErr = errors.Join(joinedErr, o.recordEpochAndAddresses(ctx, o.connsByName[m.Name]))
		}
	}
	return errors.Join(joinedErr, o.syncAndCleanRanges(ctx, s, ""))
}

func (s *Status) queryErrors() error {
	var errs []error
	for _, m := range s.Clusters {
		if errors.Is(m.Err, client.ErrUnavailable) {
			errs = append(errs, fmt.Errorf("%w; if it is permanently lost, restore it or start an empty cluster named %s; "+
				"if it was restored at new addresses, pass one to `lockstep routes activate` with --address; "+
				"if its nodes were replaced, run `lockstep routes sync --cluster %[2]s --endpoints NEW_ADDRESS`", m.Err, m.Name))
		} else {
			errs = append(errs, m.Err)
		}
	}
	return errors.Join(errs...)
}

// recordEpochAndAddresses updates a cluster's entry in o.knownClusters, to be published later.
func (o *Operator) recordEpochAndAddresses(ctx context.Context, c *clusterConn) error {
	old, _ := o.knownClusters.Find(c.name)
	if err := c.checkNotReplaced(old); err != nil {
		return err
	}
	members, err := c.admin.ListMembers(ctx) // the cluster status is cached, and could predate a change
	if err := cmp.Or(c.wrapError(err), c.checkIDUnchanged()); err != nil {
		return err
	}
	next := routes.Cluster{
		Name: c.name, Epoch: c.table.LocalCluster().Epoch, AddressRevision: old.AddressRevision + 1, FormerAddresses: old.FormerAddresses,
	}
	for _, m := range members {
		next.Addresses = append(next.Addresses, m.Address)
	}
	next.Addresses = routes.PublishedAddresses(next.Addresses)
	if len(next.Addresses) == 0 {
		next.Addresses = old.Addresses
	}
	if !c.isActive() {
		former := slices.DeleteFunc(old.AllAddresses(), func(address string) bool { return slices.Contains(next.Addresses, address) })
		next.FormerAddresses = former[:min(len(former), routes.MaxAddresses)]
	}
	if next.Epoch != old.Epoch || !slices.Equal(next.Addresses, old.Addresses) {
		o.knownClusters = o.knownClusters.Merge(next)
	}
	return nil
}

// syncAndCleanRanges syncs routes across the reachable, active clusters, completes their handoffs, and deletes
// stale data. If prefix is set, only matching ranges are handled.
func (o *Operator) syncAndCleanRanges(ctx context.Context, s *Status, prefix string) error {
	var names []string
	for _, m := range s.Clusters {
		if m.Err == nil && m.Table.Active {
			names = append(names, m.Name)
		}
	}
	if len(names) == 0 {
		return nil
	}
	if err := o.finishHandoffs(ctx, prefix, names...); err != nil {
		return err
	}
	for _, name := range names {
		c := o.connsByName[name]
		for _, r := range c.table.Routes {
			if r.Cluster == name || !slices.Contains(names, r.Cluster) || prefix != "" && r.Prefix != prefix {
				continue
			}
			if err := o.deleteUnownedRangeData(ctx, c, r); err != nil {
				return err
			}
		}
	}
	return nil
}
