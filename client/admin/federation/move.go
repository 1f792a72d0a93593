package federation

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"lockstep/api/routes"
	"lockstep/client/admin"
)

const (
	// DefaultMaxPause is used when MoveOptions.MaxPause is zero.
	DefaultMaxPause     = 5 * time.Second
	maxSlotsPerMoveStep = 16
)

// MoveOptions configures the operations that move ranges.
type MoveOptions struct {
	// MaxPause is how long to wait for the locks in a range to be released. During this time, only existing
	// holders can acquire additional locks in the range. If zero, DefaultMaxPause is used.
	MaxPause time.Duration
	// Revoke asks holders to release their locks. It never breaks a grant, and skips persistent locks
	// and leases without a TTL.
	Revoke bool
	// DryRun checks each step without making changes.
	DryRun bool
	// OnProgress, if not nil, is called synchronously as each step progresses.
	OnProgress func(Step)
}

func (o MoveOptions) reportProgress(s Step, phase Phase) {
	if o.OnProgress != nil {
		s.Phase = phase
		o.OnProgress(s)
	}
}

// Step describes the move of one namespace or one batch of slots.
type Step struct {
	Range         routes.Range `json:"range"`
	SourceCluster string       `json:"source_cluster"`
	TargetCluster string       `json:"target_cluster"`
	Phase         Phase        `json:"phase,omitempty"`
	// State is the most recent state of the range on the source cluster.
	State admin.RangeState `json:"state"`
	// CopiedRecords is the number of records that the target cluster has received.
	CopiedRecords uint64 `json:"copied_records"`
	// PauseTime is the longest time that new requests were blocked. It is set in PhaseMoved.
	PauseTime time.Duration `json:"pause_time_ns"`
	// Err is the error from updating the clusters after the move. It is only set in PhaseSyncFailed.
	Err error `json:"-"`
}

// Phase indicates the progress of a [Step].
type Phase string

// The phases of a step, in order.
const (
	// PhaseChecked means that the preflight checks passed.
	PhaseChecked Phase = "checked"
	// PhaseDraining means that the source is rejecting new requests. It is reported each time the source
	// is polled.
	PhaseDraining Phase = "draining"
	// PhaseCopying is reported before each page of values.
	PhaseCopying Phase = "copying"
	// PhaseCopied means that all values have been copied to the target.
	PhaseCopied Phase = "copied"
	// PhaseTransferred means that the source has stopped serving the range, but the target has not
	// yet accepted it.
	PhaseTransferred Phase = "given"
	// PhaseMoved means that the target is serving the range.
	PhaseMoved Phase = "moved"
	// PhaseSyncFailed is reported after the last step, with only Err set, if a cluster still has
	// outdated routes or stale copies of the values. This is harmless, but causes extra redirects
	// and memory use until the next Sync.
	PhaseSyncFailed Phase = "unsettled"
)

// Move moves a range to the named cluster. For a spread namespace, a Range without slots selects all
// slots. Only the target and the current owners need to be reachable. If the target already owns the
// range, Move only completes any interrupted move.
//
// After a [RangeBusyError], earlier steps remain in effect and the source continues to serve the rest. If
// the process dies or a cluster fails, the range may be paused for another five seconds, or be left
// without an owner until the next Move or Sync.
func (o *Operator) Move(ctx context.Context, r routes.Range, to string, opts MoveOptions) error {
	if err := r.Validate(); err != nil {
		return newRouteConflictError("%v", err)
	}
	if err := o.loadFederation(ctx); err != nil {
		return err
	}
	return o.runMoves(ctx, []routes.Route{{Range: r, Cluster: to}}, opts)
}

// runMoves performs the moves and then updates every cluster's routing table.
func (o *Operator) runMoves(ctx context.Context, moves []routes.Route, opts MoveOptions) error {
	if opts.DryRun {
		return o.dryRunMoves(ctx, moves, opts)
	}
	var err error
	for _, m := range moves {
		err = o.moveRange(ctx, m.Range, m.Cluster, opts)
		if err != nil {
			break
		}
	}
	if _, busy := errors.AsType[*RangeBusyError](err); err != nil && !busy {
		return err
	}
	s := o.collectStatus(ctx)
	syncErr := s.queryErrors()
	for _, prefix := range routes.Routes(moves).Prefixes() {
		prefixErr := o.syncAndCleanRanges(ctx, s, prefix)
		syncErr = cmp.Or(syncErr, prefixErr)
	}
	if syncErr != nil {
		opts.reportProgress(Step{Err: syncErr}, PhaseSyncFailed)
	}
	return err
}

func splitIntoMoveSteps(all routes.Routes, r routes.Range, to string) (list []Step) {
	for _, route := range all.ClipToRange(r) {
		if route.Cluster == to {
			continue
		}
		for done := uint32(0); done < max(route.SlotCount, 1); done += maxSlotsPerMoveStep {
			batch := routes.Range{Prefix: r.Prefix, FirstSlot: route.FirstSlot + done, SlotCount: min(maxSlotsPerMoveStep, route.SlotCount-done)}
			list = append(list, Step{Range: batch, SourceCluster: route.Cluster, TargetCluster: to})
		}
	}
	return list
}

func (o *Operator) dryRunMoves(ctx context.Context, moves []routes.Route, opts MoveOptions) error {
	s := o.collectStatus(ctx)
	for _, m := range moves {
		for _, step := range splitIntoMoveSteps(s.Routes, m.Range, m.Cluster) {
			if _, err := o.fetchTables(ctx, step.SourceCluster, step.TargetCluster); err != nil {
				return err
			}
			if err := o.newMoveRunner(step, opts).checkPreconditions(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// moveRange moves each part of a range from its current owner, according to the target's table.
func (o *Operator) moveRange(ctx context.Context, r routes.Range, to string, opts MoveOptions) error {
	involved := []string{to}
	var nextSlot uint32 // slots below this have moved; a whole namespace is treated as one slot
	for {
		if err := o.finishHandoffs(ctx, r.Prefix, involved...); err != nil {
			return err
		}
		remaining := splitIntoMoveSteps(o.connsByName[to].table.Routes, r, to)
		if len(remaining) == 0 {
			if !o.connsByName[to].table.ServesRange(r) {
				continue // a concurrent move just transferred part of the range
			}
			return nil
		}
		if remaining[0].Range.FirstSlot < nextSlot {
			return newRouteConflictError("another operation moved %v off cluster %s: see `lockstep routes`", remaining[0].Range, to)
		}
		if !slices.Contains(involved, remaining[0].SourceCluster) {
			involved = append(involved, remaining[0].SourceCluster)
			continue
		}
		if err := o.newMoveRunner(remaining[0], opts).run(ctx); err != nil {
			return err
		}
		nextSlot = remaining[0].Range.FirstSlot + max(remaining[0].Range.SlotCount, 1)
	}
}
