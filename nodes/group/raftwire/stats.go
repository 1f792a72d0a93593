package raftwire

import (
	"cmp"
	"time"

	"github.com/hashicorp/raft"
)

// Stats holds a Raft node's counters and log indexes. The fields are not read atomically.
type Stats struct {
	State                 State
	Term                  uint64
	FirstIndex, LastIndex uint64
	CommitIndex           uint64
	SnapshotIndex         uint64
	// SnapshotsReceived counts snapshots received from other nodes. SnapshotsDiscarded counts those that were
	// discarded because the node did not need them.
	SnapshotsReceived, SnapshotsDiscarded uint64
	// LogBytesWritten counts the bytes that were written to the log.
	LogBytesWritten uint64
	// SlowestRecentWrite is the duration of the current write or of the latest slow write in the past minute,
	// whichever is longer.
	SlowestRecentWrite time.Duration
	// MalformedStreams counts streams that were closed because another node sent malformed data.
	MalformedStreams uint64
}

// Stats returns the node's counters and log indexes. It reads from the log store, so it may block.
func (r *Raft) Stats() Stats {
	first, _ := r.log.inner.FirstIndex() // bypass the guard, since the store may already be closed
	return Stats{
		State:              r.state(),
		Term:               r.Term(),
		FirstIndex:         first,
		LastIndex:          r.raft.LastIndex(),
		CommitIndex:        r.CommitIndex(),
		SnapshotIndex:      r.snapshots.lastSnapshotPosition().index,
		SnapshotsReceived:  r.transport.counters.snapshotsReceived.Load(),
		SnapshotsDiscarded: r.transport.counters.snapshotsDiscarded.Load(),
		LogBytesWritten:    r.log.bytesWritten.Load(),
		SlowestRecentWrite: r.SlowestRecentWrite(time.Minute),
		MalformedStreams:   r.transport.counters.malformedStreams.Load(),
	}
}

func stateFromLibrary(s raft.RaftState) State {
	switch s {
	case raft.Follower:
		return StateFollower
	case raft.Candidate:
		return StateCandidate
	case raft.Leader:
		return StateLeader
	case raft.Shutdown:
	}
	return StateStopped
}

// State is the node's role in Raft.
type State uint8

const (
	// StateFollower means that the node is following a leader or waiting for one.
	StateFollower State = 1
	// StateCandidate means that the node is requesting votes.
	StateCandidate State = 2
	// StateLeader means that the node considers itself the leader.
	StateLeader State = 3
	// StateStopped means that the node was shut down.
	StateStopped State = 4
)

// String returns the state's name in lower case.
func (s State) String() string {
	return cmp.Or(stateNames[s], "unknown")
}

var stateNames = map[State]string{StateFollower: "follower", StateCandidate: "candidate", StateLeader: "leader", StateStopped: "stopped"}

// Status holds the Raft state that can be read without accessing the stores.
type Status struct {
	State         State
	Term          uint64
	SnapshotIndex uint64
}

// Status returns the node's status. Unlike Stats, it never waits for a store.
func (r *Raft) Status() Status {
	return Status{State: r.state(), Term: r.Term(), SnapshotIndex: r.snapshots.lastSnapshotPosition().index}
}
