package leadership

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/api/capacity"
	"lockstep/engine"
	"lockstep/nodes/group/expiry"
	"lockstep/nodes/group/propose"
	"lockstep/nodes/group/quorum"
)

// ErrOver is returned when this node is no longer the leader.
var ErrOver = errors.New("leadership: no longer the leader")

// Leadership holds this node's state for one term as leader. It starts when the local engine applies
// BecomeLeader. It is safe for concurrent use.
type Leadership struct {
	tracker *Tracker
	raft    Raft
	term    uint64
	// began is the log time at which this node became leader. origin is the same instant on the monotonic clock.
	began  engine.LogTime
	origin time.Time

	proposer *propose.Proposer
	rounds   *quorum.Checker
	logger   *slog.Logger

	over atomic.Bool
	wake chan struct{} // signaled when the next deadline may have moved earlier
	// lasts is canceled when leadership is lost.
	lasts context.Context
	end   context.CancelFunc

	// mu is held while an expiry decision is made and queued, so that decisions reach the log in order.
	mu       sync.Mutex
	expiries *expiry.Table
	// reviving counts the pending Alive commands for each session.
	reviving map[engine.SessionID]int
	// rejected holds the session expiries that Raft rejected. pause is the earliest time at which a
	// rejected expiry or Tick command may be retried.
	rejected []expiry.Decision
	pause    expiry.Instant
	// due is the engine's next deadline, and is only valid if hasDue is set. stamped is the log time of
	// the last entry. ticking is set while a Tick command is pending.
	due     engine.LogTime
	hasDue  bool
	stamped engine.LogTime
	ticking bool
	// wakesAt is when the watchDeadlines timer fires.
	wakesAt expiry.Instant
}

// Term returns the Raft term in which this node was elected.
func (t *Leadership) Term() uint64 { return t.term }

// Valid reports whether Raft still considers this node the leader of the term. Responses sent before
// it turns false were correct when they were decided. It never becomes true again: a leader that steps
// down after losing quorum keeps its term, but cannot be elected twice in the same term.
func (t *Leadership) Valid() bool {
	return !t.over.Load() && t.raft.Term() == t.term && t.raft.Leading()
}

// Now returns the current log time: the latest timestamp in the log when this node became leader, plus
// the monotonic time elapsed since then.
func (t *Leadership) Now() engine.LogTime {
	return t.began + engine.LogTime(t.instant())
}

// instant returns the monotonic time elapsed since this node became leader.
func (t *Leadership) instant() expiry.Instant { return t.tracker.clocks.Mono.Since(t.origin) }

// LastRequest implements propose.Tracker.
func (t *Leadership) LastRequest() uint64 { return t.rounds.LastRequest() }

// Operator implements propose.Tracker.
func (t *Leadership) Operator(principal string) bool { return t.tracker.deps.Operator(principal) }

// Committed implements propose.Tracker; see quorum.Checker.Committed.
func (t *Leadership) Committed(lastRequest, index uint64) { t.rounds.Committed(lastRequest, index) }

// Submit proposes a client's command; see propose.Proposer.Submit.
func (t *Leadership) Submit(ctx context.Context, from propose.Caller, command engine.Command, done propose.Completion) error {
	return t.proposer.Submit(ctx, from, command, done)
}

// SubmitOwn proposes an internal command; see propose.Proposer.SubmitOwn.
func (t *Leadership) SubmitOwn(command engine.Command, done propose.Completion) error {
	return t.proposer.SubmitOwn(command, done)
}

// Confirm calls done once a quorum check has proved that this node was leader after this call; see
// quorum.Checker.Confirm.
func (t *Leadership) Confirm(urgent bool, done quorum.Done) { t.rounds.Confirm(urgent, done) }

// Stats returns the proposer's counters.
func (t *Leadership) Stats() propose.Stats { return t.proposer.Stats() }

// Measure reports the usage of the leader's queues.
func (t *Leadership) Measure(r capacity.Report) {
	t.proposer.Measure(r)
	t.rounds.Measure(r)
}

// AfterEnd arranges to call f in its own goroutine when leadership is lost. Calling stop cancels the call.
func (t *Leadership) AfterEnd(f func()) (stop func() bool) { return context.AfterFunc(t.lasts, f) }

// close shuts down the proposer, the quorum checker and the deadline loop.
func (t *Leadership) close() {
	if t.over.Swap(true) {
		return
	}
	t.end()
	t.proposer.Close()
	t.rounds.Close()
	t.logger.Info("stepped down as leader", "term", t.term)
}

// follow updates the expiry table from the events of an applied entry.
func (t *Leadership) follow(e *engine.Engine, events []engine.Event) {
	now := t.instant()
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range events {
		ev := &events[i]
		switch ev.Kind { //nolint:exhaustive // other events do not affect session deadlines
		case engine.EventSessionOpened:
			if s, ok := e.Session(ev.Session); ok {
				t.expiries.Opened(s.ID, s.TTL, now)
			}
		case engine.EventSessionExpired, engine.EventSessionEnded, engine.EventSessionDeleted:
			t.expiries.Gone(ev.Session)
		}
	}
	t.due, t.hasDue = e.NextDeadline()
	t.stamped = e.Time()
	if !t.expiries.AsPlanned() || t.deadline() < t.wakesAt {
		t.ping()
	}
}

func (t *Leadership) ping() {
	select {
	case t.wake <- struct{}{}:
	default: // a signal is already pending
	}
}

// Responded forwards a voter's reply to the quorum checker.
func (t *Leadership) Responded(node string, term, nonce uint64) { t.rounds.Response(node, term, nonce) }
