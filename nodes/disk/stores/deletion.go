package stores

import "sync"

// deletionQueue postpones the removal of segment files until raft-wal has released its write lock. Each removal
// syncs the directory, so a compaction of many segments would otherwise stall appends for long enough to make a
// leader step down. Files that are still there after a crash are removed when the log is opened.
type deletionQueue struct {
	mu sync.Mutex
	// activeCalls counts the running calls of deferDuring.
	activeCalls int
	pending     []func() error
}

// runOrEnqueue calls remove now, unless deferDuring is running.
func (q *deletionQueue) runOrEnqueue(remove func() error) error {
	q.mu.Lock()
	isDeferred := q.activeCalls > 0
	if isDeferred {
		q.pending = append(q.pending, remove)
	}
	q.mu.Unlock()
	if isDeferred {
		return nil
	}
	return remove()
}

// deferDuring calls f and returns the removals that were requested in the meantime.
func (q *deletionQueue) deferDuring(f func() error) (removals []func() error, err error) {
	q.mu.Lock()
	q.activeCalls++
	q.mu.Unlock()
	err = f()
	q.mu.Lock()
	defer q.mu.Unlock()
	q.activeCalls--
	removals, q.pending = q.pending, nil
	return removals, err
}
