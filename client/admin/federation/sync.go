package federation

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/api/routes"
	"lockstep/client"
)

// maxRounds bounds how often tables are read again, because others have changed them meanwhile.
const maxRounds = 8

// agree tells some clusters all that is known of the clusters, and returns their tables from after that.
func (o *Operator) agree(ctx context.Context, names []string) ([]*cluster, error) {
	for range maxRounds {
		all, err := o.read(ctx, names...)
		if err != nil {
			return nil, err
		}
		behind := slices.DeleteFunc(slices.Clone(all), func(c *cluster) bool { return c.table.Clusters.Equal(o.known) })
		if len(behind) == 0 {
			return all, nil
		}
		for _, c := range behind {
			if err := c.admin.SetClusters(ctx, o.federation, o.known); err != nil {
				return nil, c.wrap(err)
			}
		}
	}
	return nil, reject("somebody else keeps changing the clusters: try again")
}

// merge returns the merge of the clusters' last tables, which agree.
func merge(all []*cluster) *routes.Table {
	merged := *all[0].table
	for _, c := range all[1:] {
		merged.Routes = merged.Routes.Merge(c.table.Routes)
		merged.Counter = max(merged.Counter, c.table.Counter)
	}
	return &merged
}

// exchange lets some confirmed clusters know each other's routes.
func (o *Operator) exchange(ctx context.Context, names ...string) error {
	// A cluster draws a new number for a range that arrives, of which the others learn in the next round.
	for range maxRounds {
		all, err := o.agree(ctx, names)
		if err != nil {
			return err
		}
		for _, c := range all {
			if !c.table.Confirmed {
				return reject("cluster %s is new, wiped or restored, and not confirmed yet: run `lockstep routes sync`", c.name)
			}
		}
		merged := merge(all)
		behind := slices.DeleteFunc(all, func(c *cluster) bool { return slices.Equal(c.table.Routes, merged.Routes) })
		if len(behind) == 0 {
			break
		}
		for _, c := range behind {
			if err := c.admin.SetRoutes(ctx, merged, false /* confirm */); err != nil {
				return c.wrap(err)
			}
		}
	}
	return nil // tables that still differ have the later moves of others
}

// SyncOptions are the options of Sync.
type SyncOptions struct {
	// Clusters names all clusters of the federation. Sync needs it if no cluster is confirmed, because a backup does not know those
	// that were added later. If one is missing, two clusters may serve one path.
	Clusters []string
	// From names a cluster whose permissions, quotas, revocations, passwords and rules replace those of all others. If it is empty, only new
	// and wiped clusters get those of another.
	From string
	// Copied, if not nil, is called for each difference that was removed.
	Copied func(Difference)
}

// Sync gives all clusters the same table, with the current addresses of their nodes. It finishes interrupted moves, confirms clusters
// that are new, wiped or restored, and deletes what clusters have in the ranges of others.
//
// If a cluster does not answer, Sync confirms none, does the rest without it, and returns its error.
func (o *Operator) Sync(ctx context.Context, opts SyncOptions) error {
	s, err := o.Status(ctx)
	if err != nil {
		return err
	}
	failed := s.failures()
	if opts.From != "" {
		failed = errors.Join(failed, o.copyToAll(ctx, s, opts))
	}
	if failed == nil {
		failed = o.noteAddresses(ctx)
	}
	if failed == nil {
		failed = o.confirm(ctx, opts)
		s = o.collectStatus(ctx)
	}
	if failed == nil {
		failed = s.failures()
	}
	return errors.Join(failed, o.settle(ctx, s, ""))
}

// failures returns the errors of the clusters that have not answered.
func (s *Status) failures() error {
	var errs []error
	for _, m := range s.Clusters {
		if errors.Is(m.Err, client.ErrUnavailable) {
			errs = append(errs, fmt.Errorf("%w; if it is gone for good, restore it or start an empty cluster named %s, "+
				"wait until its old holders have stopped, and run `lockstep routes add` with its address", m.Err, m.Name))
		} else {
			errs = append(errs, m.Err)
		}
	}
	return errors.Join(errs...)
}

// noteAddresses asks all clusters where their nodes are.
func (o *Operator) noteAddresses(ctx context.Context) error {
	for _, name := range o.known.Names() {
		if err := o.noteAddressesOf(ctx, o.clusters[name]); err != nil {
			return err
		}
	}
	return nil
}

func (o *Operator) noteAddressesOf(ctx context.Context, c *cluster) error {
	state, err := c.admin.Cluster(ctx)
	if err != nil {
		return c.wrap(err)
	}
	var addresses []string
	for _, n := range state.Nodes[:min(len(state.Nodes), routes.MaxAddresses)] {
		addresses = append(addresses, n.Address)
	}
	slices.Sort(addresses)
	if entry, _ := o.known.Find(c.name); len(addresses) > 0 && !slices.Equal(entry.Addresses, addresses) {
		o.known = o.known.Merge(routes.Cluster{Name: c.name, Addresses: addresses, Revision: entry.Revision + 1})
	}
	return nil
}

// confirm gives the unconfirmed clusters the merge of all tables. It is Confirm in tla/Move.tla.
func (o *Operator) confirm(ctx context.Context, opts SyncOptions) error {
	names := o.known.Names()
	all, err := o.agree(ctx, names)
	if err != nil {
		return err
	}
	merged := merge(all)
	unconfirmed := slices.DeleteFunc(slices.Clone(all), func(c *cluster) bool { return c.table.Confirmed })
	switch {
	case !slices.Equal(names, merged.Clusters.Names()):
		return reject("a cluster was added or removed meanwhile: try again")
	case len(merged.Routes) == 0:
		return reject("cluster %s knows no routes: run `lockstep routes add` with its address at another cluster, "+
			"or `lockstep routes init` if it is the first", merged.Cluster)
	case len(unconfirmed) == len(names) && !slices.Equal(names, slices.Sorted(slices.Values(opts.Clusters))):
		return reject("all of %q were restored, and their backups do not know clusters that were added later: "+
			"run `lockstep routes sync` at such a cluster, or list all clusters with --clusters", names)
	}
	if err := o.copyToEmpty(ctx, all, opts); err != nil {
		return err
	}
	for _, c := range unconfirmed {
		if err := c.checkRestored(ctx, all); err != nil {
			return err
		}
		if err := c.admin.SetRoutes(ctx, merged, true /* confirm */); err != nil {
			return c.wrap(err)
		}
	}
	return nil
}

// settle gives the same routes to the confirmed clusters that have answered, finishes their
// handoffs, and cleans them. Unless prefix is empty, it handles only the ranges with that prefix.
func (o *Operator) settle(ctx context.Context, s *Status, prefix string) error {
	var names []string
	for _, m := range s.Clusters {
		if m.Err == nil && m.Table.Confirmed {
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
