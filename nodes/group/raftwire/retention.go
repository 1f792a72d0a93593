package raftwire

import (
	"sync"

	"github.com/hashicorp/raft"
)

// catchUpRetention keeps the entries that follow a snapshot until its receiver has caught up (rule U20). Raft
// would otherwise delete them if the transfer took long enough, and then send another snapshot. It is safe for
// concurrent use, and its zero value is ready for use.
type catchUpRetention struct {
	mu        sync.Mutex
	followers map[string]*catchUp
}

// catchUp is the progress of one follower that has needed a snapshot.
type catchUp struct {
	// term is the term in which this node sent the snapshot.
	term uint64
	// storedIndex is the last entry that the follower has or is receiving, and starts at snapshotIndex. The leader
	// needs that entry too, because each append names its predecessor's term.
	snapshotIndex, storedIndex uint64
	// maxBytesWritten is the value of logStore.bytesWritten at which the leader gives up on the follower.
	maxBytesWritten uint64
}

// beginCatchUp starts keeping the entries from a snapshot's index onward. bytesWritten is the current value of
// logStore.bytesWritten.
func (r *catchUpRetention) beginCatchUp(node string, term, index, snapshotBytes, bytesWritten uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.followers == nil {
		r.followers = make(map[string]*catchUp)
	}
	limit := max(minCatchUpRetentionBytes, catchUpRetentionRatio*snapshotBytes)
	r.followers[node] = &catchUp{term: term, snapshotIndex: index, storedIndex: index, maxBytesWritten: bytesWritten + limit}
}

// abortCatchUp is called when a transfer fails. The next attempt uses the newest snapshot.
func (r *catchUpRetention) abortCatchUp(node string, term uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.followers[node]; c != nil && c.term == term {
		delete(r.followers, node)
	}
}

// recordAck records that a follower has stored the entries up to index.
func (r *catchUpRetention) recordAck(node string, index uint64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if c := r.followers[node]; c != nil {
		c.storedIndex = max(c.storedIndex, index)
	}
}

// limitCompaction returns the last entry that the leader of term may delete, if Raft wants to delete up to last.
// It stops tracking the followers that have caught up or exceeded their limit.
func (r *catchUpRetention) limitCompaction(last, term, bytesWritten uint64) uint64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	allowed := last
	for node, c := range r.followers {
		hasCaughtUp := c.storedIndex > max(last, c.snapshotIndex)
		if c.term != term || hasCaughtUp || bytesWritten > c.maxBytesWritten {
			delete(r.followers, node)
			continue
		}
		allowed = min(allowed, c.storedIndex-1)
	}
	return allowed
}

// limitLeaderCompaction returns the last entry to delete, if Raft wants to delete up to last. A leader only deletes
// entries to compact its log. It keeps the last entry of its newest snapshot, which it may be about to send.
func (r *Raft) limitLeaderCompaction(last uint64) uint64 {
	running := r.log.configTracker.raft.Load()
	if running == nil || running.State() != raft.Leader {
		return last
	}
	last = min(last, r.snapshots.lastSnapshotPosition().index-1)
	return r.transport.retention.limitCompaction(last, running.CurrentTerm(), r.log.bytesWritten.Load())
}
