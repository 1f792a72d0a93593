package federation

import (
	"context"
	"errors"
	"slices"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
)

// deleteUnownedRangeData deletes a cluster's data in a range that another cluster owns, such as values left by a move
// or locks restored from a backup.
func (o *Operator) deleteUnownedRangeData(ctx context.Context, c *clusterConn, r routes.Route) error {
	state, err := c.breakUnownedRangeLocks(ctx, r.Range)
	if err != nil || state.Served || state.RecordCount() == 0 {
		return err
	}
	if err := o.syncRoutes(ctx, c.name, r.Cluster); err != nil {
		return err
	}
	owner := o.connsByName[r.Cluster]
	// The routes must match, or the range could cover different paths on each cluster.
	if !owner.table.ServesRange(r.Range) || owner.activeDrain.TargetCluster == c.name || !slices.Equal(owner.table.Routes, c.table.Routes) {
		return nil // another move is in progress
	}
	// Use the owner's token counter to fence the deletes. Any later move uses a higher value, so a
	// delayed delete cannot remove the data copied by that move.
	err = c.deleteRangeRecords(ctx, r.Range, owner.table.LastToken, func(admin.RecordKey) bool { return true }, func() error { return nil })
	if errors.Is(err, client.ReasonRouteConflict) {
		return nil // a newer move will replace the values
	}
	return err
}

// breakUnownedRangeLocks breaks all grants in a range that the cluster does not serve, and returns the resulting
// state. These grants were restored from a backup and had already ended before the range moved.
func (c *clusterConn) breakUnownedRangeLocks(ctx context.Context, r routes.Range) (admin.RangeState, error) {
	for {
		state, err := c.admin.RangeState(ctx, r)
		if err != nil || state.Served {
			return state, c.wrapError(err)
		}
		broken := 0
		for _, l := range state.Locks {
			for _, g := range l.Holders {
				err := c.admin.Break(ctx, l.Path, g.Token, admin.RevokeReason("the lock was restored from a backup, and its path has since moved"))
				if err != nil && !errors.Is(err, client.ErrLost) && !errors.Is(err, client.ReasonMoved) {
					return state, c.wrapError(err)
				}
				broken++
			}
		}
		if broken == 0 {
			return state, nil
		}
	}
}

// forEachRangePage calls visit for each page of records in a range. It calls visit at least once.
func (c *clusterConn) forEachRangePage(ctx context.Context, r routes.Range, visit func(admin.RangeState) error) error {
	var after admin.RecordKey
	for {
		state, err := c.admin.RangeValues(ctx, r, after)
		if err != nil {
			return c.wrapError(err)
		}
		if err := visit(state); err != nil || !state.More || len(state.Page) == 0 {
			return err
		}
		after = state.Page[len(state.Page)-1].Key
	}
}

// copyRange replaces the cluster's records in a range with the records from source. It calls beforePage
// before copying each page, and afterPage between pages.
func (c *clusterConn) copyRange(
	ctx context.Context, source *clusterConn, r routes.Range, number uint64, beforePage func(admin.RangeState) error, afterPage func() error,
) error {
	copied := map[admin.RecordKey]bool{}
	// Send empty pages too. The target keeps accepting delayed writes from earlier moves until it has
	// received a write from this move.
	err := source.forEachRangePage(ctx, r, func(state admin.RangeState) error {
		if err := beforePage(state); err != nil {
			return err
		}
		if err := c.admin.CopyValues(ctx, r, number, state.Page); err != nil {
			return c.wrapError(err)
		}
		for _, v := range state.Page {
			copied[v.Key] = true
		}
		return afterPage()
	})
	if err != nil {
		return err
	}
	return c.deleteRangeRecords(ctx, r, number, func(key admin.RecordKey) bool { return !copied[key] }, afterPage)
}

// deleteRangeRecords deletes the records in a range that match shouldDelete. It calls onPage once per page.
func (c *clusterConn) deleteRangeRecords(
	ctx context.Context, r routes.Range, number uint64, shouldDelete func(admin.RecordKey) bool, onPage func() error,
) error {
	return c.forEachRangePage(ctx, r, func(state admin.RangeState) error {
		var deletions []admin.CopiedValue
		for _, v := range state.Page {
			if shouldDelete(v.Key) {
				deletions = append(deletions, admin.CopiedValue{Key: v.Key})
			}
		}
		if err := onPage(); err != nil || len(deletions) == 0 {
			return err
		}
		return c.wrapError(c.admin.CopyValues(ctx, r, number, deletions))
	})
}
