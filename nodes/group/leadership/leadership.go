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
	ctx    context.Context
	cancel context.CancelFunc

	// mu is held while an expiry decision is made and queued, so that decisions reach the log in order.
	mu                   sync.Mutex
	expiryTable          *expiry.DeadlineTable
	pendingAliveCommands map[engine.SessionID]int
	// rejectedExpiries holds the session expiries that Raft rejected. proposalRetryAt is the earliest time at which a
	// rejected expiry or Tick command may be retried.
	rejectedExpiries []expiry.DueCommand
	proposalRetryAt  expiry.Instant
	// engineDeadline is only valid if hasEngineDeadline is set.
	engineDeadline    engine.LogTime
	hasEngineDeadline bool
	lastEntryTime     engine.LogTime
	isTickPending     bool
	nextWakeAt        expiry.Instant
}

// Term returns the Raft term in which this node was elected.
func (l *Leadership) Term() uint64 { return l.term }

// IsStillLeader reports whether Raft still considers this node the leader of the term. Responses sent before
// it turns false were correct when they were decided. It never becomes true again: a leader that steps
// down after losing quorum keeps its term, but cannot be elected twice in the same term.
func (l *Leadership) IsStillLeader() bool {
	return !l.closed.Load() && l.raft.Term() == l.term && l.raft.IsLeader()
}

// Now returns the current log time: the latest timestamp in the log when this node became leader, plus
// the monotonic time elapsed since then.
func (l *Leadership) Now() engine.LogTime {
	return l.startLogTime + engine.LogTime(l.timeAsLeader())
}

// timeAsLeader returns the monotonic time elapsed since this node became leader.
func (l *Leadership) timeAsLeader() expiry.Instant {
	return l.tracker.clocks.Mono.Since(l.startMonoTime)
}

// LastQuorumRequestSeq implements propose.LeaderState.
func (l *Leadership) LastQuorumRequestSeq() uint64 { return l.quorumChecker.LastRequestSeq() }

// IsOperator implements propose.LeaderState.
func (l *Leadership) IsOperator(principal string) bool { return l.tracker.deps.IsOperator(principal) }

// RecordCommit implements propose.LeaderState; see quorum.Checker.RecordCommit.
func (l *Leadership) RecordCommit(lastRequest, index uint64) {
	l.quorumChecker.RecordCommit(lastRequest, index)
}

// Submit proposes a client's command; see propose.Proposer.Submit.
func (l *Leadership) Submit(ctx context.Context, from propose.Caller, command engine.Command, done propose.Completion) error {
	return l.proposer.Submit(ctx, from, command, done)
}

// SubmitInternal proposes an internal command; see propose.Proposer.SubmitInternal.
func (l *Leadership) SubmitInternal(command engine.Command, done propose.Completion) error {
	return l.proposer.SubmitInternal(command, done)
}

// ConfirmLeadership calls done once a quorum check has proved that this node was leader after this call; see
// quorum.Checker.ConfirmLeadership.
func (l *Leadership) ConfirmLeadership(urgent bool, done quorum.CheckDoneCallback) {
	l.quorumChecker.ConfirmLeadership(urgent, done)
}

// Stats returns the proposer's counters.
func (l *Leadership) Stats() propose.Stats { return l.proposer.Stats() }

// MeasureCapacity reports the usage of the leader's queues.
func (l *Leadership) MeasureCapacity(r capacity.UsageReport) {
	l.proposer.MeasureCapacity(r)
	l.quorumChecker.MeasureCapacity(r)
}

// OnLeadershipLost arranges to call f in its own goroutine when leadership is lost. Calling stop cancels the call.
func (l *Leadership) OnLeadershipLost(f func()) (stop func() bool) {
	return context.AfterFunc(l.ctx, f)
}

// close shuts down the proposer, the quorum checker and the deadline loop.
func (l *Leadership) close() {
	if l.closed.Swap(true) {
		return
	}
	l.cancel()
	l.proposer.Close()
	l.quorumChecker.Close()
	l.logger.Info("stepped down as leader", "term", l.term)
}

func (l *Leadership) updateDeadlines(e *engine.Engine, events []engine.Event) {
	now := l.timeAsLeader()
	l.mu.Lock()
	defer l.mu.Unlock()
	for i := range events {
		ev := &events[i]
		switch ev.Kind { //nolint:exhaustive // other events do not affect session deadlines
		case engine.EventSessionOpened:
			if s, ok := e.Session(ev.Session); ok {
				l.expiryTable.AddSession(s.ID, s.TTL, now)
			}
		case engine.EventSessionExpired, engine.EventSessionEnded, engine.EventSessionDeleted:
			l.expiryTable.RemoveSession(ev.Session)
		}
	}
	l.engineDeadline, l.hasEngineDeadline = e.NextDeadline()
	l.lastEntryTime = e.Time()
	if !l.expiryTable.IsWakeTimeCurrent() || l.nextProposalTime() < l.nextWakeAt {
		l.wakeDeadlineLoop()
	}
}

func (l *Leadership) wakeDeadlineLoop() {
	select {
	case l.wakeCh <- struct{}{}:
	default: // a signal is already pending
	}
}

// RecordVoterResponse forwards a voter's reply to the quorum checker.
func (l *Leadership) RecordVoterResponse(node string, term, nonce uint64) {
	l.quorumChecker.RecordResponse(node, term, nonce)
}
