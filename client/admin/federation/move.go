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
	// DefaultPause is used when MoveOptions.Pause is zero.
	DefaultPause = 5 * time.Second
	// slotsAtOnce is the maximum number of slots moved in one step.
	slotsAtOnce = 16
)

// MoveOptions configures the operations that move ranges.
type MoveOptions struct {
	// Pause is how long to wait for the locks in a range to be released. During this time, only existing
	// holders can acquire additional locks in the range. If zero, DefaultPause is used.
	Pause time.Duration
	// Revoke asks holders to release their locks. It never breaks a grant, and skips persistent locks
	// and leases without a TTL.
	Revoke bool
	// DryRun checks each step without making changes.
	DryRun bool
	// Progress, if not nil, is called synchronously as each step progresses.
	Progress func(Step)
}

func (o MoveOptions) report(s Step, phase Phase) {
	if o.Progress != nil {
		s.Phase = phase
		o.Progress(s)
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
	// Err is the error from updating the clusters after the move. It is only set in PhaseUnsettled.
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
	// PhaseGiven means that the source has stopped serving the range, but the target has not yet accepted it.
	PhaseGiven Phase = "given"
	// PhaseMoved means that the target is serving the range.
	PhaseMoved Phase = "moved"
	// PhaseUnsettled is reported after the last step, with only Err set, if a cluster still has outdated routes or
	// stale copies of the values. This is harmless, but causes extra redirects and memory use until the next Sync.
	PhaseUnsettled Phase = "unsettled"
)

// Move moves a range to the named cluster. For a spread namespace, a Range without slots selects all
// slots. Only the target and the current owners need to be reachable. If the target already owns the
// range, Move only completes any interrupted move.
//
// After a [BusyError], earlier steps remain in effect and the source continues to serve the rest. If
// the process dies or a cluster fails, the range may be paused for another five seconds, or be left
// without an owner until the next Move or Sync.
func (o *Operator) Move(ctx context.Context, r routes.Range, to string, opts MoveOptions) error {
	if err := r.Validate(); err != nil {
		return reject("%v", err)
	}
	if err := o.begin(ctx); err != nil {
		return err
	}
	return o.moveAll(ctx, []routes.Route{{Range: r, Cluster: to}}, opts)
}

// moveAll performs the moves and then updates every cluster's routing table.
func (o *Operator) moveAll(ctx context.Context, moves []routes.Route, opts MoveOptions) error {
	if opts.DryRun {
		return o.dryRun(ctx, moves, opts)
	}
	var err error
	for _, m := range moves {
		err = o.moveRange(ctx, m.Range, m.Cluster, opts)
		if err != nil {
			break
		}
	}
	if _, busy := errors.AsType[*BusyError](err); err != nil && !busy {
		return err
	}
	s := o.collectStatus(ctx)
	unsettled := s.failures()
	for _, prefix := range routes.Routes(moves).Prefixes() {
		failed := o.settle(ctx, s, prefix)
		unsettled = cmp.Or(unsettled, failed)
	}
	if unsettled != nil {
		opts.report(Step{Err: unsettled}, PhaseUnsettled)
	}
	return err
}

// steps splits a move into steps.
func steps(all routes.Routes, r routes.Range, to string) (list []Step) {
	for _, route := range all.ClipToRange(r) {
		if route.Cluster == to {
			continue
		}
		for done := uint32(0); done < max(route.SlotCount, 1); done += slotsAtOnce {
			part := routes.Range{Prefix: r.Prefix, FirstSlot: route.FirstSlot + done, SlotCount: min(slotsAtOnce, route.SlotCount-done)}
			list = append(list, Step{Range: part, SourceCluster: route.Cluster, TargetCluster: to})
		}
	}
	return list
}

func (o *Operator) dryRun(ctx context.Context, moves []routes.Route, opts MoveOptions) error {
	s := o.collectStatus(ctx)
	for _, m := range moves {
		for _, step := range steps(s.Routes, m.Range, m.Cluster) {
			if _, err := o.read(ctx, step.SourceCluster, step.TargetCluster); err != nil {
				return err
			}
			if err := o.newMove(step, opts).check(ctx); err != nil {
				return err
			}
		}
	}
	return nil
}

// moveRange moves each part of a range from its current owner, according to the target's table.
func (o *Operator) moveRange(ctx context.Context, r routes.Range, to string, opts MoveOptions) error {
	involved := []string{to}
	var done uint32 // slots below this have moved; a whole namespace is treated as one slot
	for {
		if err := o.finishHandoffs(ctx, r.Prefix, involved...); err != nil {
			return err
		}
		left := steps(o.clusters[to].table.Routes, r, to)
		if len(left) == 0 {
			if !o.clusters[to].table.ServesRange(r) {
				continue // a concurrent move just transferred part of the range
			}
			return nil
		}
		if left[0].Range.FirstSlot < done {
			return reject("another operation moved %v off cluster %s: see `lockstep routes`", left[0].Range, to)
		}
		if !slices.Contains(involved, left[0].SourceCluster) {
			involved = append(involved, left[0].SourceCluster)
			continue
		}
		if err := o.newMove(left[0], opts).run(ctx); err != nil {
			return err
		}
		done = left[0].Range.FirstSlot + max(left[0].Range.SlotCount, 1)
	}
}
