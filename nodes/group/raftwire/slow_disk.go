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
	// slowWrite is the threshold for recording a write as slow.
	slowWrite = 250 * time.Millisecond
	// Consecutive writes that each take at least streakWrite are treated as one long write.
	streakWrite = 100 * time.Millisecond
)

// writeTimes measures the writes to one store, which happen one at a time.
type writeTimes struct {
	mu sync.Mutex
	// began is when the current write started, or zero if no write is in progress.
	began time.Time
	// last is the duration of the last finished write.
	last time.Duration
	// slow is the duration of the last slow write, and slowAt is when it finished.
	slow   time.Duration
	slowAt time.Time
	// streak is the total duration of the latest consecutive writes that each took at least streakWrite.
	streak time.Duration
	// average is a moving average of write durations. Each sample is capped at slowWrite.
	average time.Duration
}

// budget returns how long the current write may take before it is overdue. Time spent on the slow
// writes immediately before it is deducted from limit.
func (w *writeTimes) budget(limit time.Duration) time.Duration {
	w.mu.Lock()
	defer w.mu.Unlock()
	return min(max(limit-w.streak, streakWrite), limit)
}

func (w *writeTimes) begin(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.began = now
}

func (w *writeTimes) end(now time.Time) {
	w.mu.Lock()
	defer w.mu.Unlock()
	took := now.Sub(w.began)
	w.last = took
	w.average += (min(took, slowWrite) - w.average) / 4
	w.streak += took
	if took < streakWrite {
		w.streak = 0
	}
	if took >= slowWrite {
		w.slow, w.slowAt = took, now
	}
	w.began = time.Time{}
}

// latestWrite returns the duration of the last finished write, and whether another one is in progress.
func (w *writeTimes) latestWrite() (took time.Duration, isWriting bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.last, !w.began.IsZero()
}

func (w *writeTimes) slowest(now time.Time, within time.Duration) (took time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.began.IsZero() {
		took = now.Sub(w.began)
	}
	if now.Sub(w.slowAt) < within {
		took = max(took, w.slow)
	}
	return took
}

// SlowWrite returns the longer of two durations: how long the current write has been running, and how long the
// last slow write (250 ms or more) took, if it finished within the given window. It never blocks on the disk.
func (r *Raft) SlowWrite(within time.Duration) time.Duration {
	now := r.deps.Clocks.Mono.Now()
	return max(r.log.times.slowest(now, within), r.stable.times.slowest(now, within))
}

// WriteTime estimates how long this node takes to store an entry. It is at least SlowWrite(within).
func (r *Raft) WriteTime(within time.Duration) time.Duration {
	slow := r.SlowWrite(within)
	r.log.times.mu.Lock()
	defer r.log.times.mu.Unlock()
	return max(slow, r.log.times.average)
}

// IsOverdue reports whether the current write, combined with any slow writes immediately before it,
// has taken at least HeartbeatTimeout.
func (r *Raft) IsOverdue() bool {
	return r.SlowWrite(0 /* only the current one */) >= r.log.times.budget(r.log.overdueAfter)
}

// Overdue returns a channel that receives a value when a log write exceeds its time limit. See IsOverdue.
func (r *Raft) Overdue() <-chan struct{} { return r.log.overdue }

// Resign gives up leadership for term without touching the disk. The transport drops all outgoing
// requests for that term, as if the node were partitioned. The other nodes elect a new leader, and
// Raft steps down once its main loop is unblocked.
func (r *Raft) Resign(term uint64) {
	r.transport.resigned.Store(term)
	r.leaderChanged()
}

// hasResigned reports whether Resign was called for a term.
func (t *Transport) hasResigned(term uint64) bool { return term != 0 && t.resigned.Load() == term }

// state returns the node's role. It reports a leader that has resigned as a follower.
func (r *Raft) state() State {
	state := stateOf(r.raft.State())
	if state == Leader && r.transport.hasResigned(r.Term()) {
		return Follower
	}
	return state
}

// handHeartbeat is like handOff, but responds on Raft's behalf if Raft is blocked, usually on the disk.
// Otherwise slow followers would cause every leader to lose its lease. This is safe because a
// heartbeat response does not acknowledge any entries.
func (g *dispatcher) handHeartbeat(
	ctx context.Context, until time.Time, rpc raft.RPC, responses chan raft.RPCResponse,
) (raft.RPCResponse, error) {
	if soon := g.clock.Now().Add(g.timeouts.disk); soon.Before(until) {
		response, err := g.handOff(ctx, soon, rpc, responses)
		if !errors.Is(err, errLate) {
			return response, err
		}
	}
	if term := termOf(rpc.Command); g.inTerm(term) {
		return heartbeatAck(term), nil
	}
	return g.handOff(ctx, until, rpc, responses)
}

func (g *dispatcher) inTerm(term uint64) bool {
	running := g.voters.raft.Load()
	return running != nil && running.CurrentTerm() == term
}

func heartbeatAck(term uint64) raft.RPCResponse {
	return raft.RPCResponse{Response: &raft.AppendEntriesResponse{Term: term, Success: true}}
}

// announcement records a leader whose term Raft has not persisted yet.
type announcement struct {
	leader raft.ServerID
	term   uint64
	at     time.Time
}

// announce records the sender of an append that is blocked by a slow disk, so that client requests can
// be forwarded to the new leader in the meantime.
func (r *Raft) announce(request *raft.AppendEntriesRequest) {
	running := r.log.changes.running.Load()
	if running == nil || request.Term <= running.CurrentTerm() || r.SlowWrite(r.cfg.WriteDeadline) < slowWrite {
		return
	}
	r.announced.Store(&announcement{raft.ServerID(request.ID), request.Term, r.deps.Clocks.Mono.Now()})
	r.leaderChanged()
}

// leaderID returns the current leader's ID, or "" if it is unknown.
func (r *Raft) leaderID() raft.ServerID {
	// A live leader retries its heartbeat after CallTimeout, which refreshes the announcement.
	if a := r.announced.Load(); a != nil && a.term > r.Term() && r.deps.Clocks.Mono.Since(a.at) < 2*r.cfg.CallTimeout {
		return a.leader
	}
	_, id := r.raft.LeaderWithID()
	if r.raft.State() == raft.Candidate { // a candidate's recorded leader is stale (rule U13)
		return ""
	}
	if r.transport.hasResigned(r.Term()) {
		return ""
	}
	return id
}
