package raftwire

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// minReplayCost is the minimum cumulative apply time that triggers a snapshot.
	minReplayCost = time.Second
	// replayToSnapshotCostRatio is the minimum ratio of apply time to the last snapshot's duration. It prevents
	// back-to-back snapshots of a large state.
	replayToSnapshotCostRatio = 2
)

// replayCostTracker estimates how long it would take to replay the log after a restart. Raft's entry count is
// a poor estimate, because one entry may contain a thousand commands.
type replayCostTracker struct {
	// totalApplyTime is the total apply time since the last snapshot. It is only accessed from
	// Raft's FSM goroutine.
	totalApplyTime    time.Duration
	lastSnapshotNanos atomic.Int64
	snapshotDueCh     chan struct{}
}

func (t *replayCostTracker) recordApplyTime(took time.Duration) {
	t.totalApplyTime += took
	if t.totalApplyTime >= max(minReplayCost, replayToSnapshotCostRatio*time.Duration(t.lastSnapshotNanos.Load())) {
		trySignal(t.snapshotDueCh)
	}
}

func (r *Raft) snapshotWhenDue() {
	for {
		select {
		case <-r.stopCh:
			return
		case <-r.fsm.replayCostTracker.snapshotDueCh:
		}
		_ = r.Snapshot(context.Background()) // Raft logs the error, and later entries trigger a retry
		select {
		case <-r.fsm.replayCostTracker.snapshotDueCh: // discard a signal based on the previous snapshot's duration
		default:
		}
	}
}
