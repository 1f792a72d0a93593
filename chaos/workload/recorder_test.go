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

// orderedRecorder collects a test's history. Goroutines run in parallel within one instant of virtual time,
// so events can be recorded out of order. The recorder hands out unique timestamps, a few nanoseconds
// ahead of virtual time if necessary, and sorts events by them.
type orderedRecorder struct {
	now func() time.Duration

	mu               sync.Mutex
	lastTimestamp    time.Duration
	lines            []history.Line
	lastAppliedIndex uint64
}

var (
	_ workload.BackdatingRecorder = (*orderedRecorder)(nil)
	_ replica.ApplySink           = (*orderedRecorder)(nil)
)

// Timestamp implements workload.BackdatingRecorder. No two timestamps are equal.
func (r *orderedRecorder) Timestamp() time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.nextTimestampLocked()
}

func (r *orderedRecorder) nextTimestampLocked() time.Duration {
	r.lastTimestamp = max(r.now(), r.lastTimestamp+1)
	return r.lastTimestamp
}

// Record implements history.Recorder.
func (r *orderedRecorder) Record(e history.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, history.Line{At: r.nextTimestampLocked(), Event: e})
}

// RecordAt implements workload.BackdatingRecorder.
func (r *orderedRecorder) RecordAt(at time.Duration, e history.Event) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.lines = append(r.lines, history.Line{At: at, Event: e})
}

// OnApply implements replica.ApplySink. It records each entry on first application, before its
// effects are visible.
func (r *orderedRecorder) OnApply(_ *engine.Engine, a *replica.AppliedEntry) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if a.Entry.Index <= r.lastAppliedIndex {
		return
	}
	r.lastAppliedIndex = a.Entry.Index
	r.lines = append(r.lines, history.Line{At: r.nextTimestampLocked(), Event: historyconv.ConvertEntry(a)})
}

// OnRestore implements replica.ApplySink. The snapshot's entries were already recorded from another node.
func (*orderedRecorder) OnRestore(*engine.Engine) {}

// sortedHistory returns the recorded events in timestamp order.
func (r *orderedRecorder) sortedHistory() *history.Log {
	r.mu.Lock()
	defer r.mu.Unlock()
	slices.SortFunc(r.lines, func(a, b history.Line) int { return cmp.Compare(a.At, b.At) })
	for i := range r.lines {
		r.lines[i].Seq = uint64(i) + 1
	}
	return &history.Log{Lines: slices.Clone(r.lines)}
}

// testResources holds the guarded resources. Each write is recorded when the fence accepts or rejects it.
type testResources struct {
	*workload.GuardedResources
	recorder *orderedRecorder
}

// writeResource is a workload.WriteFunc.
func (r testResources) writeResource(ctx context.Context, write history.ResourceWrite, stillValid func() bool) error {
	var decidedAt time.Duration
	if err := r.NewWriteFunc(func(e history.Event) { write, decidedAt = e.(history.ResourceWrite), r.recorder.Timestamp() })(ctx,
		write, nil); err != nil {
		return err
	}
	write.GrantValid = write.GrantValid && stillValid()
	r.recorder.RecordAt(decidedAt, write)
	return nil
}

// A validity check must keep its place in the history even if it is recorded after the lock has changed hands.
func TestRecorderOrdersByTime(t *testing.T) {
	r := &orderedRecorder{now: func() time.Duration { return time.Second }}
	checked := r.Timestamp()
	r.Record(history.ValidityCheck{Client: "c1", Token: 1})
	r.Record(history.ValidityCheck{Client: "c2", Token: 2, Held: true})
	r.RecordAt(checked, history.ValidityCheck{Client: "c1", Token: 1, Held: true})
	assert.Equal(t, []history.Line{
		{Seq: 1, At: time.Second, Event: history.ValidityCheck{Client: "c1", Token: 1, Held: true}},
		{Seq: 2, At: time.Second + 1, Event: history.ValidityCheck{Client: "c1", Token: 1}},
		{Seq: 3, At: time.Second + 2, Event: history.ValidityCheck{Client: "c2", Token: 2, Held: true}},
	}, r.sortedHistory().Lines)
}
