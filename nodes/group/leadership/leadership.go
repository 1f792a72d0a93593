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

// ErrLeadershipLost is returned when this node is no longer the leader.
var ErrLeadershipLost = errors.New("leadership: no longer the leader")

// Leadership holds this node's state for one term as leader. It starts when the local engine applies
// BecomeLeader. It is safe for concurrent use.
type Leadership struct {
	tracker *Tracker
	raft    Raft
	term    uint64
	// startLogTime and startMonoTime are when this node became leader, in log time and on the monotonic
	// clock.
	startLogTime  engine.LogTime
	startMonoTime time.Time

	proposer      *propose.Proposer
	quorumChecker *quorum.Checker
	logger        *slog.Logger

	closed atomic.Bool
	wakeCh chan struct{} // signaled when the next deadline may have moved earlier
	// ctx is canceled when leadership is lost.
	ctx    context.Context
	cancel context.CancelFunc

	// mu is held while an expiry decision is made and queued, so that decisions reach the log in order.
	mu          sync.Mutex
	expiryTable *expiry.Table
	// pendingAliveCommands counts the pending Alive commands for each session.
	pendingAliveCommands map[engine.SessionID]int
	// rejectedExpiries holds the session expiries that Raft rejected. retryAt is the earliest time at which a
	// rejected expiry or Tick command may be retried.
	rejectedExpiries []expiry.Decision
	retryAt          expiry.Instant
	// engineDeadline is only valid if hasEngineDeadline is set.
	engineDeadline    engine.LogTime
	hasEngineDeadline bool
	lastEntryTime     engine.LogTime
	isTickPending     bool
	// nextWakeAt is when the runDeadlineLoop timer fires.
	nextWakeAt expiry.Instant
}

// Term returns the Raft term in which this node was elected.
func (t *Leadership) Term() uint64 { return t.term }

// IsStillLeader reports whether Raft still considers this node the leader of the term. Responses sent before
// it turns false were correct when they were decided. It never becomes true again: a leader that steps
// down after losing quorum keeps its term, but cannot be elected twice in the same term.
func (t *Leadership) IsStillLeader() bool {
	return !t.closed.Load() && t.raft.Term() == t.term && t.raft.IsLeader()
}

// Now returns the current log time: the latest timestamp in the log when this node became leader, plus
// the monotonic time elapsed since then.
func (t *Leadership) Now() engine.LogTime {
	return t.startLogTime + engine.LogTime(t.timeAsLeader())
}

// timeAsLeader returns the monotonic time elapsed since this node became leader.
func (t *Leadership) timeAsLeader() expiry.Instant {
	return t.tracker.clocks.Mono.Since(t.startMonoTime)
}

// LastQuorumRequestSeq implements propose.LeaderState.
func (t *Leadership) LastQuorumRequestSeq() uint64 { return t.quorumChecker.LastRequestSeq() }

// IsOperator implements propose.LeaderState.
func (t *Leadership) IsOperator(principal string) bool { return t.tracker.deps.IsOperator(principal) }

// RecordCommit implements propose.LeaderState; see quorum.Checker.RecordCommit.
func (t *Leadership) RecordCommit(lastRequest, index uint64) {
	t.quorumChecker.RecordCommit(lastRequest, index)
}

// Submit proposes a client's command; see propose.Proposer.Submit.
func (t *Leadership) Submit(ctx context.Context, from propose.Caller, command engine.Command, done propose.Completion) error {
	return t.proposer.Submit(ctx, from, command, done)
}

// SubmitInternal proposes an internal command; see propose.Proposer.SubmitInternal.
func (t *Leadership) SubmitInternal(command engine.Command, done propose.Completion) error {
	return t.proposer.SubmitInternal(command, done)
}

// ConfirmWithQuorum calls done once a quorum check has proved that this node was leader after this call; see
// quorum.Checker.ConfirmLeadership.
func (t *Leadership) ConfirmWithQuorum(urgent bool, done quorum.ConfirmCallback) {
	t.quorumChecker.ConfirmLeadership(urgent, done)
}

// Stats returns the proposer's counters.
func (t *Leadership) Stats() propose.Stats { return t.proposer.Stats() }

// MeasureCapacity reports the usage of the leader's queues.
func (t *Leadership) MeasureCapacity(r capacity.UsageReport) {
	t.proposer.MeasureCapacity(r)
	t.quorumChecker.MeasureCapacity(r)
}

// OnLeadershipLost arranges to call f in its own goroutine when leadership is lost. Calling stop cancels the call.
func (t *Leadership) OnLeadershipLost(f func()) (stop func() bool) {
	return context.AfterFunc(t.ctx, f)
}

// close shuts down the proposer, the quorum checker and the deadline loop.
func (t *Leadership) close() {
	if t.closed.Swap(true) {
		return
	}
	t.cancel()
	t.proposer.Close()
	t.quorumChecker.Close()
	t.logger.Info("stepped down as leader", "term", t.term)
}

// updateDeadlines updates the expiry table from the events of an applied entry.
func (t *Leadership) updateDeadlines(e *engine.Engine, events []engine.Event) {
	now := t.timeAsLeader()
	t.mu.Lock()
	defer t.mu.Unlock()
	for i := range events {
		ev := &events[i]
		switch ev.Kind { //nolint:exhaustive // other events do not affect session deadlines
		case engine.EventSessionOpened:
			if s, ok := e.Session(ev.Session); ok {
				t.expiryTable.AddSession(s.ID, s.TTL, now)
			}
		case engine.EventSessionExpired, engine.EventSessionEnded, engine.EventSessionDeleted:
			t.expiryTable.RemoveSession(ev.Session)
		}
	}
	t.engineDeadline, t.hasEngineDeadline = e.NextDeadline()
	t.lastEntryTime = e.Time()
	if !t.expiryTable.IsScheduleCurrent() || t.nextProposalTime() < t.nextWakeAt {
		t.wakeDeadlineLoop()
	}
}

func (t *Leadership) wakeDeadlineLoop() {
	select {
	case t.wakeCh <- struct{}{}:
	default: // a signal is already pending
	}
}

// RecordVoterResponse forwards a voter's reply to the quorum checker.
func (t *Leadership) RecordVoterResponse(node string, term, nonce uint64) {
	t.quorumChecker.RecordResponse(node, term, nonce)
}
