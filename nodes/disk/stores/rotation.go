package stores

import (
	"sync"

	"github.com/hashicorp/raft-wal/types"
)

// rotationTracker tracks pending segment rotations to work around a race in raft-wal 0.4.0. raft-wal rotates
// in the background after an append fills a segment. Later appends wait for the rotation, but
// deletions do not. A concurrent deletion starts its own segment, which the rotation then seals while
// empty, losing the tail of the log. To prevent this, every mutation waits here first.
type rotationTracker struct {
	mu sync.Mutex
	// pendingDoneCh is closed when the pending rotation completes or fails. It is nil if none is pending.
	pendingDoneCh chan struct{}
	closed        bool
}

func (r *rotationTracker) markPending() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pendingDoneCh == nil && !r.closed {
		r.pendingDoneCh = make(chan struct{})
	}
}

// markFinished marks the rotation as finished, whether or not it succeeded.
func (r *rotationTracker) markFinished() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.pendingDoneCh != nil {
		close(r.pendingDoneCh)
		r.pendingDoneCh = nil
	}
}

// close releases all waiters because the log is being closed.
func (r *rotationTracker) close() {
	r.mu.Lock()
	r.closed = true
	r.mu.Unlock()
	r.markFinished()
}

// waitIfPending blocks until any pending rotation has finished, and reports whether it had to wait.
func (r *rotationTracker) waitIfPending() bool {
	r.mu.Lock()
	due := r.pendingDoneCh
	r.mu.Unlock()
	if due == nil {
		return false
	}
	<-due
	return true
}

// sealDetectingWriter detects the start of a rotation. raft-wal calls Sealed after each append and rotates if
// it returns true.
type sealDetectingWriter struct {
	types.SegmentWriter
	rotationTracker *rotationTracker
}

// Sealed reports whether the segment is full, and returns the position of its index.
func (w sealDetectingWriter) Sealed() (bool, uint64, error) {
	full, index, err := w.SegmentWriter.Sealed()
	if full && err == nil {
		w.rotationTracker.markPending()
	}
	return full, index, err
}

// rotationAwareMetaStore wraps the metadata store to detect a rotation that fails while updating the segment
// list, before the new segment is created.
type rotationAwareMetaStore struct {
	types.MetaStore
	rotationTracker *rotationTracker
}

// CommitState replaces the list of segments durably.
func (m rotationAwareMetaStore) CommitState(state types.PersistentState) error {
	err := m.MetaStore.CommitState(state)
	if err != nil {
		m.rotationTracker.markFinished()
	}
	return err
}
