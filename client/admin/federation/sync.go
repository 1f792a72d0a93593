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

// maxRounds limits the number of retries after concurrent changes.
const maxRounds = 8

// agree sends the merged cluster list to the named active clusters and returns them with refreshed tables.
func (o *Operator) agree(ctx context.Context, names []string) ([]*cluster, error) {
	for range maxRounds {
		all, err := o.read(ctx, names...)
		if err != nil {
			return nil, err
		}
		for _, c := range all {
			if c.table.IsClusterRemoved() {
				return nil, errRemoved(c.name)
			}
			if !c.isActive() {
				return nil, errInactive(c.name)
			}
		}
		behind := slices.DeleteFunc(slices.Clone(all), func(c *cluster) bool { return c.table.Clusters.Equal(o.known) })
		if len(behind) == 0 {
			return all, nil
		}
		for _, c := range behind {
			if err := c.admin.SetClusters(ctx, admin.ClusterUpdate{Federation: o.federation, Clusters: o.known}); err != nil {
				return nil, c.wrap(err)
			}
		}
	}
	return nil, reject("the cluster list keeps changing concurrently: try again")
}

// merge combines the clusters' cached tables, which must have the same cluster list.
func merge(all []*cluster) *routes.Table {
	merged := *all[0].table
	for _, c := range all[1:] {
		merged.Routes = merged.Routes.Merge(c.table.Routes)
		merged.LastToken = max(merged.LastToken, c.table.LastToken)
	}
	return &merged
}

// exchange syncs routes between the named active clusters.
func (o *Operator) exchange(ctx context.Context, names ...string) error {
	// A cluster updates a route's version (Route.Version) when it receives the range, so another round
	// may be needed to propagate the update.
	for range maxRounds {
		all, err := o.agree(ctx, names)
		if err != nil {
			return err
		}
		merged := merge(all)
		behind := slices.DeleteFunc(all, func(c *cluster) bool { return slices.Equal(c.table.Routes, merged.Routes) })
		if len(behind) == 0 {
			break
		}
		for _, c := range behind {
			if err := c.admin.SetRoutes(ctx, merged); err != nil {
				return c.wrap(err)
			}
		}
	}
	return nil // any remaining differences come from newer concurrent moves
}

// SyncOptions configures [Operator.Sync].
type SyncOptions struct {
	// From, if set, is the cluster whose permissions, quotas, rules and passwords are copied to all
	// others. Passwords that exist only on other clusters are kept and reported as an error. Revocations
	// and the strictest password limits are propagated even if From is empty, except from a cluster that has no routes.
	From string
	// Copied, if not nil, is called for each difference that was resolved.
	Copied func(Difference)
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
	v := o.quickSurvey(ctx)
	if err := o.deactivatePredecessors(ctx, s, v); err != nil {
		return err
	}
	if err := o.checkConflicts(ctx, s, v); err != nil {
		return err
	}
	failed := o.propagate(ctx, s, opts)
	for _, m := range s.Clusters {
		if m.Err == nil && !m.isActive() {
			failed = errors.Join(failed, errInactive(m.Name))
		}
	}
	return failed
}

// propagate brings the active clusters up to date with each other.
func (o *Operator) propagate(ctx context.Context, s *Status, opts SyncOptions) error {
	failed := s.failures()
	if opts.From != "" {
		failed = errors.Join(failed, o.copyToAll(ctx, s, opts))
	}
	failed = errors.Join(failed, o.shareRevocations(ctx, s, opts.Copied))
	for _, m := range s.Clusters {
		if m.isActive() {
			failed = errors.Join(failed, o.noteIdentity(ctx, o.clusters[m.Name]))
		}
	}
	return errors.Join(failed, o.settle(ctx, s, ""))
}

// failures joins the errors from all clusters that could not be queried.
func (s *Status) failures() error {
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

// noteIdentity records a cluster's epoch and node addresses in o.known, to be published later.
func (o *Operator) noteIdentity(ctx context.Context, c *cluster) error {
	old, _ := o.known.Find(c.name)
	if err := c.checkCurrent(old); err != nil {
		return err
	}
	members, err := c.admin.ListMembers(ctx) // the cluster status is cached, and could predate a change
	if err := cmp.Or(c.wrap(err), c.checkUnchanged()); err != nil {
		return err
	}
	next := routes.Cluster{
		Name: c.name, Epoch: c.table.OwnCluster().Epoch, AddressRevision: old.AddressRevision + 1, FormerAddresses: old.FormerAddresses,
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
		o.known = o.known.Merge(next)
	}
	return nil
}

// settle syncs routes across the reachable, active clusters, completes their handoffs, and deletes
// stale data. If prefix is set, only matching ranges are handled.
func (o *Operator) settle(ctx context.Context, s *Status, prefix string) error {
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
		c := o.clusters[name]
		for _, r := range c.table.Routes {
			if r.Cluster == name || !slices.Contains(names, r.Cluster) || prefix != "" && r.Prefix != prefix {
				continue
			}
			if err := o.clean(ctx, c, r); err != nil {
				return err
			}
		}
	}
	return nil
}
