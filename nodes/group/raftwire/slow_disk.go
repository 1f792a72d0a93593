package raftwire

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

// While Raft's main loop is blocked on the disk, it cannot transfer leadership, respond to heartbeats
// or discover a new leader. This file handles all three outside the main loop (rule U16).

const (
	slowWriteThreshold = 250 * time.Millisecond
	// Consecutive writes that each take at least slowWriteStreakThreshold are treated as one long write.
	slowWriteStreakThreshold = 100 * time.Millisecond
)

// writeTimeTracker measures the writes to one store, which happen one at a time.
type writeTimeTracker struct {
	mu sync.Mutex
	// writeStartedAt is when the current write started, or zero if no write is in progress.
	writeStartedAt time.Time
	lastDuration   time.Duration
	// lastSlowDuration is the duration of the last slow write, and lastSlowAt is when it finished.
	lastSlowDuration time.Duration
	lastSlowAt       time.Time
	// slowStreakDuration is the total duration of the latest consecutive writes that each took at
	// least slowWriteStreakThreshold.
	slowStreakDuration time.Duration
	// averageDuration is a moving average of write durations. Each sample is capped at slowWriteThreshold.
	averageDuration time.Duration
}

// overdueTimeout returns how long the current write may take before it is overdue. Time spent on the slow
// writes immediately before it is deducted from limit.
func (w *writeTimeTracker) overdueTimeout(limit time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return min(max(limit-w.slowStreakDuration, slowWriteStreakThreshold), limit)
}

func (w *writeTimeTracker) beginWrite(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.writeStartedAt = now
}

func (w *writeTimeTracker) endWrite(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	took := now.Sub(w.writeStartedAt)
	w.lastDuration = took
	w.averageDuration += (min(took, slowWriteThreshold) - w.averageDuration) / 4
	w.slowStreakDuration += took
	if took < slowWriteStreakThreshold {
		w.slowStreakDuration = 0
	}
	if took >= slowWriteThreshold {
		w.lastSlowDuration, w.lastSlowAt = took, now
	}
	w.writeStartedAt = time.Time{}
}

// latestWrite returns the duration of the last finished write, and whether another one is in progress.
func (w *writeTimeTracker) latestWrite() (took time.Duration, isWriting bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.lastDuration, !w.writeStartedAt.IsZero()
}

func (w *writeTimeTracker) slowestRecentWrite(now time.Time, within time.Duration) (took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.writeStartedAt.IsZero() {
		took = now.Sub(w.writeStartedAt)
	}
	if now.Sub(w.lastSlowAt) < within {
		took = max(took, w.lastSlowDuration)
	}
	return took
}

// SlowestRecentWrite returns the longer of two durations: how long the current write has been
// running, and how long the last slow write (250 ms or more) took, if it finished within the given
// window. It never blocks on the disk.
func (r *Raft) SlowestRecentWrite(within time.Duration) time.Duration {
	now := r.deps.Clocks.Mono.Now()
	return max(r.log.writeTimes.slowestRecentWrite(now, within), r.stableStore.writeTimes.slowestRecentWrite(now, within))
}

// EstimatedWriteTime estimates how long this node takes to store an entry. It is at least
// SlowestRecentWrite(within).
func (r *Raft) EstimatedWriteTime(within time.Duration) time.Duration {
	slow := r.SlowestRecentWrite(within)
	r.log.writeTimes.mu.Lock()
	defer r.log.writeTimes.mu.Unlock()
	return max(slow, r.log.writeTimes.averageDuration)
}

// IsWriteOverdue reports whether the current write, combined with any slow writes immediately before it,
// has taken at least HeartbeatTimeout.
func (r *Raft) IsWriteOverdue() bool {
	return r.SlowestRecentWrite(0 /* only the current one */) >= r.log.writeTimes.overdueTimeout(r.log.overdueThreshold)
}

// OverdueWriteCh returns a channel that receives a value when a log write exceeds its time limit.
// See IsWriteOverdue.
func (r *Raft) OverdueWriteCh() <-chan struct{} { return r.log.overdueWriteCh }

// Resign gives up leadership for term without touching the disk. The transport drops all outgoing
// requests for that term, as if the node were partitioned. The other nodes elect a new leader, and
// Raft steps down once its main loop is unblocked.
func (r *Raft) Resign(term uint64) {
	r.transport.resignedTerm.Store(term)
	r.notifyLeaderChange()
}

// hasResigned reports whether Resign was called for a term.
func (t *Transport) hasResigned(term uint64) bool { return term != 0 && t.resignedTerm.Load() == term }

// state returns the node's role. It reports a leader that has resigned as a follower.
func (r *Raft) state() State {
	state := stateFromLibrary(r.raft.State())
	if state == StateLeader && r.transport.hasResigned(r.Term()) {
		return StateFollower
	}
	return state
}

// deliverHeartbeat is like deliverToRaft, but responds on Raft's behalf if Raft is blocked, usually on the disk.
// Otherwise slow followers would cause every leader to lose its lease. This is safe because a
// heartbeat response does not acknowledge any entries.
func (d *rpcDispatcher) deliverHeartbeat(
	ctx context.Context, until time.Time, rpc raft.RPC, responses chan raft.RPCResponse,
) (raft.RPCResponse, error) {
	if soon := d.clock.Now().Add(d.queueTimeouts.heartbeatDiskWait); soon.Before(until) {
		response, err := d.deliverToRaft(ctx, soon, rpc, responses)
		if !errors.Is(err, errQueueTimeout) {
			return response, err
		}
	}
	if term := requestTerm(rpc.Command); d.isCurrentTerm(term) {
		return newHeartbeatAck(term), nil
	}
	return d.deliverToRaft(ctx, until, rpc, responses)
}

func (d *rpcDispatcher) isCurrentTerm(term uint64) bool {
	running := d.voteFilter.raft.Load()
	return running != nil && running.CurrentTerm() == term
}

func newHeartbeatAck(term uint64) raft.RPCResponse {
	return raft.RPCResponse{Response: &raft.AppendEntriesResponse{Term: term, Success: true}}
}

type unpersistedLeader struct {
	id     raft.ServerID
	term   uint64
	seenAt time.Time
}

// recordUnpersistedLeader records the sender of an append that is blocked by a slow disk, so that
// client requests can be forwarded to the new leader in the meantime.
func (r *Raft) recordUnpersistedLeader(request *raft.AppendEntriesRequest) {
	running := r.log.configTracker.raft.Load()
	if running == nil || request.Term <= running.CurrentTerm() || r.SlowestRecentWrite(r.cfg.DiskWriteTimeout) < slowWriteThreshold {
		return
	}
	r.unpersistedLeader.Store(&unpersistedLeader{raft.ServerID(request.ID), request.Term, r.deps.Clocks.Mono.Now()})
	r.notifyLeaderChange()
}

// leaderID returns the current leader's ID, or "" if it is unknown.
func (r *Raft) leaderID() raft.ServerID {
	// A live leader retries its heartbeat after CallTimeout, which refreshes this record.
	if a := r.unpersistedLeader.Load(); a != nil && a.term > r.Term() && r.deps.Clocks.Mono.Since(a.seenAt) < 2*r.cfg.CallTimeout {
		return a.id
	}
	_, id := r.raft.LeaderWithID()
	if r.raft.State() == raft.Candidate { // a candidate's recorded leader is stale (rule U13)
		return ""
	}
	if r.transport.hasResigned(r.Term()) {
		return ""
	}
	if r.transport.dispatcher.electionTimer.isDeferred.Load() { // without its timer, Raft never forgets a leader
		return ""
	}
	return id
}
