package leadership

import (
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/expiry"
)

const (
	// maxTickInterval is the maximum time between log entries while a deadline is pending. A new
	// leader resumes the log clock from the last entry, so this limits how much elapsed time a
	// leader change can lose.
	maxTickInterval = time.Second
	// proposalRetryDelay is the delay before retrying a proposal that Raft rejected mid-term, which happens
	// during a leadership transfer.
	proposalRetryDelay = 50 * time.Millisecond
)

// runDeadlineLoop proposes commands as session and engine deadlines pass. It runs until leadership is lost.
func (l *Leadership) runDeadlineLoop() {
	for {
		timer, due := l.newDeadlineTimer()
		select {
		case <-l.ctx.Done():
		case <-l.wakeCh:
		case <-due:
		}
		if timer != nil {
			timer.Stop()
		}
		if !l.IsStillLeader() {
			return
		}
		l.proposeDueCommands()
	}
}

// newDeadlineTimer returns a timer for the next deadline. If nothing is pending, it returns nil and a
// channel that never delivers.
func (l *Leadership) newDeadlineTimer() (clockwork.Timer, <-chan time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.expiryTable.ScheduleNextWake()
	l.nextWakeAt = l.nextProposalTime()
	if l.nextWakeAt == expiry.Never {
		return nil, nil
	}
	timer := l.tracker.clocks.Mono.NewTimer(max(l.nextWakeAt-l.timeAsLeader(), 0))
	return timer, timer.Chan()
}

// nextProposalTime returns when the next proposal is due, or expiry.Never.
func (l *Leadership) nextProposalTime() expiry.Instant {
	at := l.expiryTable.NextWakeTime()
	if len(l.rejectedExpiries) > 0 {
		at = min(at, l.proposalRetryAt)
	}
	if l.hasEngineDeadline && !l.isTickPending {
		at = min(at, max(l.nextTickTime(), l.proposalRetryAt))
	}
	return at
}

// nextTickTime returns when to propose the next Tick: when an engine deadline is due, but no later than
// maxTickInterval after the last entry.
func (l *Leadership) nextTickTime() expiry.Instant {
	return min(expiry.Instant(l.engineDeadline-l.startLogTime), expiry.Instant(l.lastEntryTime-l.startLogTime)+maxTickInterval)
}

func (l *Leadership) proposeDueCommands() {
	l.mu.Lock()
	defer l.mu.Unlock()
	now := l.timeAsLeader()
	late := l.expiryTable.WakeDelay(now)
	decisions := l.expiryTable.TakeDueCommands(now)
	l.observeExpiries(decisions, late)
	if now >= l.proposalRetryAt {
		decisions = append(l.rejectedExpiries, decisions...)
		l.rejectedExpiries = nil
	}
	for _, d := range decisions {
		if l.SubmitInternal(l.toEngineCommand(d), expiryCompletion{l, d}) != nil {
			return // no longer the leader
		}
	}
	if l.hasEngineDeadline && !l.isTickPending && now >= max(l.nextTickTime(), l.proposalRetryAt) {
		l.isTickPending = l.SubmitInternal(&engine.Tick{Term: l.term}, tickCompletion{l}) == nil
	}
}

func (l *Leadership) observeExpiries(decisions []expiry.DueCommand, late time.Duration) {
	o := l.tracker.deps.Observer
	if o == nil {
		return
	}
	for _, d := range decisions {
		if d.ShouldExpire {
			o.ObserveExpiry(late)
		}
	}
}

func (l *Leadership) toEngineCommand(d expiry.DueCommand) engine.Command {
	if d.ShouldExpire {
		return &engine.ExpireSession{Term: l.term, Session: d.Session}
	}
	return &engine.Unresponsive{Term: l.term, Session: d.Session, HeartbeatAge: d.UnresponsiveFor}
}

// expiryCompletion is the propose.Completion for an expiry table decision. It ignores the result, because the
// effects are delivered as events.
type expiryCompletion struct {
	leadership *Leadership
	dueCommand expiry.DueCommand
}

// OnResult implements propose.Completion.
func (expiryCompletion) OnResult(engine.Result) {}

// OnFailure implements propose.Completion. An expiry is final, so it is retried for as long as this node is the
// leader. Unresponsive is not retried, because it could end up after the Alive that was meant to cancel it.
func (c expiryCompletion) OnFailure(error) {
	if !c.dueCommand.ShouldExpire {
		return
	}
	testprobe.Reached(testprobe.LeadershipExpiryProposalFailed)
	c.leadership.scheduleProposalRetry(func() { c.leadership.rejectedExpiries = append(c.leadership.rejectedExpiries, c.dueCommand) })
}

type tickCompletion struct{ leadership *Leadership }

// OnResult implements propose.Completion.
func (c tickCompletion) OnResult(engine.Result) {
	c.leadership.mu.Lock()
	c.leadership.isTickPending = false
	c.leadership.mu.Unlock()
	c.leadership.wakeDeadlineLoop()
}

// OnFailure implements propose.Completion.
func (c tickCompletion) OnFailure(error) {
	testprobe.Reached(testprobe.LeadershipTickProposalFailed)
	c.leadership.scheduleProposalRetry(func() { c.leadership.isTickPending = false })
}

// scheduleProposalRetry schedules a retry after proposalRetryDelay. It calls record with mu held to record what to retry.
func (l *Leadership) scheduleProposalRetry(record func()) {
	l.mu.Lock()
	record()
	l.proposalRetryAt = l.timeAsLeader() + proposalRetryDelay
	l.mu.Unlock()
	l.wakeDeadlineLoop()
}

// ProposeTick proposes an entry that only advances log time. The returned channel is closed when the entry is
// applied or the proposal fails.
func (l *Leadership) ProposeTick() <-chan struct{} {
	done := make(chanCompletion)
	if err := l.SubmitInternal(&engine.Tick{Term: l.term}, done); err != nil {
		close(done)
	}
	return done
}

// chanCompletion is closed when its command succeeds or fails.
type chanCompletion chan struct{}

func (c chanCompletion) OnResult(engine.Result) { close(c) }
func (c chanCompletion) OnFailure(error)        { close(c) }
