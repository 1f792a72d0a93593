package workload_test

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/chaos/workload"
	"lockstep/engine"
	"lockstep/linearizability/history"
	"lockstep/nodes/group/replica"
	"lockstep/sim/historyconv"
)

// recorder collects a test's history. Goroutines run in parallel within one instant of virtual time,
// so events can be recorded out of order. The recorder hands out unique timestamps, a few nanoseconds
// ahead of virtual time if necessary, and sorts events by them.
type recorder struct {
	now func() time.Duration

	mu    sync.Mutex
	last  time.Duration
	lines []history.Line
	// applied is the index of the last recorded log entry.
	applied uint64
}

var (
	_ workload.Backdating = (*recorder)(nil)
	_ replica.Sink        = (*recorder)(nil)
)

// Moment implements workload.Backdating. No two moments are equal.
func (r *recorder) Moment() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.momentLocked()
}

func (r *recorder) momentLocked() time.Duration {
	r.last = max(r.now(), r.last+1)
	return r.last
}

// Record implements history.Recorder.
func (r *recorder) Record(e history.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, history.Line{At: r.momentLocked(), Event: e})
}

// RecordAt implements workload.Backdating.
func (r *recorder) RecordAt(moment time.Duration, e history.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, history.Line{At: moment, Event: e})
}

// OnApply implements replica.Sink. It records each entry on first application, before its effects are visible.
func (r *recorder) OnApply(_ *engine.Engine, a *replica.AppliedEntry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if a.Entry.Index <= r.applied {
		return
	}
	r.applied = a.Entry.Index
	r.lines = append(r.lines, history.Line{At: r.momentLocked(), Event: historyconv.ConvertEntry(a)})
}

// OnRestore implements replica.Sink. The snapshot's entries were already recorded from another node.
func (*recorder) OnRestore(*engine.Engine) {}

// history returns the recorded events in timestamp order.
func (r *recorder) history() *history.Log {
	r.mu.Lock()
	defer r.mu.Unlock()
	slices.SortFunc(r.lines, func(a, b history.Line) int { return cmp.Compare(a.At, b.At) })
	for i := range r.lines {
		r.lines[i].Seq = uint64(i) + 1
	}
	return &history.Log{Lines: slices.Clone(r.lines)}
}

// resources holds the guarded resources. Each write is recorded when the fence accepts or rejects it.
type resources struct {
	*workload.Guarded
	record *recorder
}

// act is a workload.Act.
func (r resources) act(ctx context.Context, act history.ResourceWrite, still func() bool) error {
	var decided time.Duration
	if err := r.Act(func(e history.Event) { act, decided = e.(history.ResourceWrite), r.record.Moment() })(ctx, act, nil); err != nil {
		return err
	}
	act.GrantValid = act.GrantValid && still()
	r.record.RecordAt(decided, act)
	return nil
}

// A validity check must keep its place in the history even if it is recorded after the lock has changed hands.
func TestRecorderOrdersByTime(t *testing.T) {
	r := &recorder{now: func() time.Duration { return time.Second }}
	checked := r.Moment()
	r.Record(history.ValidityCheck{Client: "c1", Token: 1})
	r.Record(history.ValidityCheck{Client: "c2", Token: 2, Held: true})
	r.RecordAt(checked, history.ValidityCheck{Client: "c1", Token: 1, Held: true})
	assert.Equal(t, []history.Line{
		{Seq: 1, At: time.Second, Event: history.ValidityCheck{Client: "c1", Token: 1, Held: true}},
		{Seq: 2, At: time.Second + 1, Event: history.ValidityCheck{Client: "c1", Token: 1}},
		{Seq: 3, At: time.Second + 2, Event: history.ValidityCheck{Client: "c2", Token: 2, Held: true}},
	}, r.history().Lines)
}
