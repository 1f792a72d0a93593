package leadership

import (
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/expiry"
)

const (
	// maxTickInterval is the maximum time between log entries while a deadline is pending. A new leader resumes the log
	// clock from the last entry, so this limits how much elapsed time a leader change can lose.
	maxTickInterval = time.Second
	// proposalRetryDelay is the delay before retrying a proposal that Raft rejected mid-term, which happens
	// during a leadership transfer.
	proposalRetryDelay = 50 * time.Millisecond
)

// runDeadlineLoop proposes commands as session and engine deadlines pass. It runs until leadership is lost.
func (t *Leadership) runDeadlineLoop() {
	for {
		timer, due := t.newDeadlineTimer()
		select {
		case <-t.ctx.Done():
		case <-t.wakeCh:
		case <-due:
		}
		if timer != nil {
			timer.Stop()
		}
		if !t.IsStillLeader() {
			return
		}
		t.proposeDueCommands()
	}
}

// newDeadlineTimer returns a timer for the next deadline. If nothing is pending, it returns nil and a
// channel that never delivers.
func (t *Leadership) newDeadlineTimer() (clockwork.Timer, <-chan time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expiryTable.ScheduleNextAdvance()
	t.nextWakeAt = t.nextProposalTime()
	if t.nextWakeAt == expiry.Never {
		return nil, nil
	}
	timer := t.tracker.clocks.Mono.NewTimer(max(t.nextWakeAt-t.timeAsLeader(), 0))
	return timer, timer.Chan()
}

// nextProposalTime returns when the next proposal is due, or expiry.Never.
func (t *Leadership) nextProposalTime() expiry.Instant {
	at := t.expiryTable.NextWakeTime()
	if len(t.rejectedExpiries) > 0 {
		at = min(at, t.retryAt)
	}
	if t.hasEngineDeadline && !t.isTickPending {
		at = min(at, max(t.nextTickTime(), t.retryAt))
	}
	return at
}

// nextTickTime returns when to propose the next Tick: when an engine deadline is due, but no later than
// maxTickInterval after the last entry.
func (t *Leadership) nextTickTime() expiry.Instant {
	return min(expiry.Instant(t.engineDeadline-t.startLogTime), expiry.Instant(t.lastEntryTime-t.startLogTime)+maxTickInterval)
}

func (t *Leadership) proposeDueCommands() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.timeAsLeader()
	late := t.expiryTable.ScheduleLag(now)
	decisions := t.expiryTable.Advance(now)
	t.observeExpiries(decisions, late)
	if now >= t.retryAt {
		decisions = append(t.rejectedExpiries, decisions...)
		t.rejectedExpiries = nil
	}
	for _, d := range decisions {
		if t.SubmitInternal(t.commandForDecision(d), expiryCompletion{t, d}) != nil {
			return // no longer the leader
		}
	}
	if t.hasEngineDeadline && !t.isTickPending && now >= max(t.nextTickTime(), t.retryAt) {
		t.isTickPending = t.SubmitInternal(&engine.Tick{Term: t.term}, tickCompletion{t}) == nil
	}
}

func (t *Leadership) observeExpiries(decisions []expiry.Decision, late time.Duration) {
	o := t.tracker.deps.Observer
	if o == nil {
		return
	}
	for _, d := range decisions {
		if d.ShouldExpire {
			o.ObserveExpiry(late)
		}
	}
}

func (t *Leadership) commandForDecision(d expiry.Decision) engine.Command {
	if d.ShouldExpire {
		return &engine.ExpireSession{Term: t.term, Session: d.Session}
	}
	return &engine.Unresponsive{Term: t.term, Session: d.Session, HeartbeatAge: d.UnresponsiveFor}
}

// expiryCompletion is the propose.Completion for an expiry table decision. It ignores the result, because the
// effects are delivered as events.
type expiryCompletion struct {
	leadership *Leadership
	decision   expiry.Decision
}

// OnResult implements propose.Completion.
func (expiryCompletion) OnResult(engine.Result) {}

// OnFailure implements propose.Completion. An expiry is final, so it is retried for as long as this node is the
// leader. Unresponsive is not retried, because it could end up after the Alive that was meant to cancel it.
func (c expiryCompletion) OnFailure(error) {
	if !c.decision.ShouldExpire {
		return
	}
	testprobe.Reached(testprobe.LeadershipExpiryProposalFailed)
	c.leadership.scheduleRetry(func() { c.leadership.rejectedExpiries = append(c.leadership.rejectedExpiries, c.decision) })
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
	c.leadership.scheduleRetry(func() { c.leadership.isTickPending = false })
}

// scheduleRetry schedules a retry after proposalRetryDelay. It calls record with mu held to record what to retry.
func (t *Leadership) scheduleRetry(record func()) {
	t.mu.Lock()
	record()
	t.retryAt = t.timeAsLeader() + proposalRetryDelay
	t.mu.Unlock()
	t.wakeDeadlineLoop()
}

// ProposeTick proposes an entry that only advances log time. The returned channel is closed when the entry is
// applied or the proposal fails.
func (t *Leadership) ProposeTick() <-chan struct{} {
	done := make(chanCompletion)
	if err := t.SubmitInternal(&engine.Tick{Term: t.term}, done); err != nil {
		close(done)
	}
	return done
}

// chanCompletion is closed when its command succeeds or fails.
type chanCompletion chan struct{}

func (o chanCompletion) OnResult(engine.Result) { close(o) }
func (o chanCompletion) OnFailure(error)        { close(o) }
