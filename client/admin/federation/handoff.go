package federation

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"lockstep/api/routes"
	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/internal/prose"
)

// A handoff is the phase of a move after the source has given up a range (TransferRange) and before the target
// starts serving it (AcceptRange). Its state is stored in the routing table, so any command can complete it.

// LostCopyError is returned when both the source and the target of a move have lost the range's data
// after being restored or wiped. The range is unavailable until Activate accepts the loss.
type LostCopyError struct{ routes.Route }

func (e *LostCopyError) Error() string {
	return fmt.Sprintf("%v was moving from cluster %s to %s, and both have lost its data: restore a newer backup of either, "+
		"or run `lockstep routes activate %s` to serve what is left",
		e.Range, e.SourceCluster, e.Cluster, prose.SafeShellArg(e.Cluster, "CLUSTER"))
}

// Unwrap returns [client.ErrInvalid].
func (*LostCopyError) Unwrap() error { return client.ErrInvalid }

func isLostCopyError(err error) bool {
	_, lost := errors.AsType[*LostCopyError](err)
	return lost
}

// finishHandoffs syncs routes between the named active clusters and has each one accept the ranges
// being handed off to it. If prefix is set, handoffs for other prefixes are skipped.
func (o *Operator) finishHandoffs(ctx context.Context, prefix string, names ...string) error {
	if err := o.syncRoutes(ctx, names...); err != nil {
		return err
	}
	var results []error
	for _, name := range names {
		table := o.connsByName[name].table
		for _, r := range table.Routes {
			if !table.IsMoveTarget(r) || prefix != "" && r.Prefix != table.Routes.Find(prefix).Prefix {
				continue
			}
			err := o.finishHandoff(ctx, r, false /* allowLoss */)
			if source := o.connsByName[r.SourceCluster]; prefix == "" && source != nil && source.table != nil && !source.isActive() {
				err = nil // activating the source will complete the handoff
			}
			results = append(results, err)
		}
	}
	if len(results) == 0 {
		return nil
	}
	return errors.Join(append(results, o.syncRoutes(ctx, names...))...)
}

// finishHandoff has the target accept a pending route, unless a concurrent move does so first.
func (o *Operator) finishHandoff(ctx context.Context, r routes.Route, allowLoss bool) (err error) {
	for range maxConflictRetries {
		err = o.acceptRange(ctx, r, allowLoss)
		lost := isLostCopyError(err)
		if !lost && !errors.Is(err, client.ReasonRouteConflict) {
			return err
		}
		// A concurrent move may also be copying, or may have finished and deleted the source's copy.
		if _, err := o.fetchTables(ctx, r.Cluster); err != nil {
			return err
		}
		switch table := o.connsByName[r.Cluster].table; {
		case table.Active && !slices.Contains(table.Routes, r):
			return nil
		case lost || !table.Active:
			return err
		}
	}
	return err
}

// acceptRange repairs the target's copy if necessary, and sends AcceptRange.
func (o *Operator) acceptRange(ctx context.Context, r routes.Route, allowLoss bool) error {
	target := o.connsByName[r.Cluster]
	state, err := target.breakUnownedRangeLocks(ctx, r.Range)
	if err != nil {
		return err
	}
	// The digest excludes rate limiters, so a restored target may be missing them even if it matches.
	if intact := state.Digest == r.Digest; !intact || target.table.LocalCluster().Epoch > r.Version {
		if err := o.recopyRange(ctx, r, intact, allowLoss); err != nil {
			return err
		}
		state, err = target.admin.RangeState(ctx, r.Range)
		if err != nil {
			return target.wrapError(err)
		}
	}
	return target.wrapError(target.admin.AcceptRange(ctx, r, state, allowLoss))
}

// recopyRange copies a pending range again, if the source has a better copy than the target.
func (o *Operator) recopyRange(ctx context.Context, r routes.Route, targetIntact, allowLoss bool) error {
	sourceState, err := o.readSourceRangeState(ctx, r)
	if err != nil {
		return err
	}
	switch sourceIntact := sourceState.Digest == r.Digest; {
	case targetIntact && (!sourceIntact || sourceState.Limiters == 0):
		return nil
	case !sourceIntact && !allowLoss:
		return &LostCopyError{r}
	case !sourceIntact && sourceState.RecordCount() == 0:
		return nil // a partial copy is better than none
	}
	anyPage := func(admin.RangeState) error { return nil } // AcceptRange checks the result
	return o.connsByName[r.Cluster].copyRange(ctx, o.connsByName[r.SourceCluster], r.Range, r.Version, anyPage, func() error { return nil })
}

func (o *Operator) readSourceRangeState(ctx context.Context, r routes.Route) (admin.RangeState, error) {
	if entry, _ := o.knownClusters.Find(r.SourceCluster); entry.State() == routes.StateRemoved {
		return admin.RangeState{Digest: ^r.Digest}, nil // a restore brought back an old handoff
	}
	// Sync the routes first so that the range covers the same paths on both clusters.
	if err := o.syncRoutes(ctx, r.Cluster, r.SourceCluster); err != nil {
		return admin.RangeState{}, err
	}
	return o.connsByName[r.SourceCluster].breakUnownedRangeLocks(ctx, r.Range)
}
