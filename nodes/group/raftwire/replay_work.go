package raftwire

import (
	"context"
	"sync/atomic"
	"time"
)

const (
	// minReplayWork is how long the entries after a snapshot must have taken to apply before they cause another one.
	minReplayWork = time.Second
	// workPerSnapshot keeps a large state from being written all the time: the entries must also have taken this many times as long as
	// the last snapshot.
	workPerSnapshot = 2
)

// replayWork estimates how long a restart would take to replay the log. Raft only counts entries, and one entry may have a thousand
// commands.
type replayWork struct {
	// applying is the time spent on entries since the last snapshot. Only Raft's goroutine for the state machine uses it.
	applying time.Duration
	// writing is the duration of the last snapshot, in nanoseconds.
	writing atomic.Int64
	// due receives a value when a snapshot is worth its cost.
	due chan struct{}
}

func (w *replayWork) applied(took time.Duration) {
	w.applying += took
	if w.applying >= max(minReplayWork, workPerSnapshot*time.Duration(w.writing.Load())) {
		wake(w.due)
	}
}

// snapshotWhenDue takes the snapshots that replayWork asks for, until Raft stops.
func (r *Raft) snapshotWhenDue() {
	for {
		select {
		case <-r.stopped:
			return
		case <-r.fsm.work.due:
		}
		_ = r.Snapshot(context.Background()) // Raft logs why it cannot, and later entries ask again
		select {
		case <-r.fsm.work.due: // it was sent before the duration of this snapshot was known
		default:
		}
	}
}
