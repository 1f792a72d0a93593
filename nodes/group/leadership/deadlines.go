package leadership

import (
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/expiry"
)

const (
	// tickEvery is the maximum time between log entries while a deadline is pending. A new leader resumes the log
	// clock from the last entry, so this limits how much elapsed time a leader change can lose.
	tickEvery = time.Second
	// retryEvery is the delay before retrying a proposal that Raft rejected mid-term, which happens
	// during a leadership transfer.
	retryEvery = 50 * time.Millisecond
)

// watchDeadlines proposes commands as session and engine deadlines pass. It runs until leadership is lost.
func (t *Leadership) watchDeadlines() {
	for {
		timer, due := t.nextDeadline()
		select {
		case <-t.lasts.Done():
		case <-t.wake:
		case <-due:
		}
		if timer != nil {
			timer.Stop()
		}
		if !t.Valid() {
			return
		}
		t.actOnDeadlines()
	}
}

// nextDeadline returns a timer for the next deadline. If nothing is pending, it returns nil and a
// channel that never delivers.
func (t *Leadership) nextDeadline() (clockwork.Timer, <-chan time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.expiries.Plan()
	t.wakesAt = t.deadline()
	if t.wakesAt == expiry.Never {
		return nil, nil
	}
	timer := t.tracker.clocks.Mono.NewTimer(max(t.wakesAt-t.instant(), 0))
	return timer, timer.Chan()
}

// deadline returns when the next proposal is due, or expiry.Never.
func (t *Leadership) deadline() expiry.Instant {
	at := t.expiries.Next()
	if len(t.rejected) > 0 {
		at = min(at, t.pause)
	}
	if t.hasDue && !t.ticking {
		at = min(at, max(t.tickAt(), t.pause))
	}
	return at
}

// tickAt returns when to propose the next Tick: when an engine deadline is due, but no later than
// tickEvery after the last entry.
func (t *Leadership) tickAt() expiry.Instant {
	return min(expiry.Instant(t.due-t.began), expiry.Instant(t.stamped-t.began)+tickEvery)
}

func (t *Leadership) actOnDeadlines() {
	t.mu.Lock()
	defer t.mu.Unlock()
	now := t.instant()
	late := t.expiries.Late(now)
	decisions := t.expiries.Advance(now)
	t.observeExpiries(decisions, late)
	if now >= t.pause {
		decisions = append(t.rejected, decisions...)
		t.rejected = nil
	}
	for _, d := range decisions {
		if t.SubmitOwn(t.command(d), decided{t, d}) != nil {
			return // no longer the leader
		}
	}
	if t.hasDue && !t.ticking && now >= max(t.tickAt(), t.pause) {
		t.ticking = t.SubmitOwn(&engine.Tick{Term: t.term}, ticked{t}) == nil
	}
}

func (t *Leadership) observeExpiries(decisions []expiry.Decision, late time.Duration) {
	o := t.tracker.deps.Observer
	if o == nil {
		return
	}
	for _, d := range decisions {
		if d.Expire {
			o.Expiry(late)
		}
	}
}

func (t *Leadership) command(d expiry.Decision) engine.Command {
	if d.Expire {
		return &engine.ExpireSession{Term: t.term, Session: d.Session}
	}
	return &engine.Unresponsive{Term: t.term, Session: d.Session, HeartbeatAge: d.Observed}
}

// decided is the propose.Completion for an expiry table decision. It ignores the result, because the
// effects are delivered as events.
type decided struct {
	leadership *Leadership
	decision   expiry.Decision
}

// Decided implements propose.Completion.
func (decided) Decided(engine.Result) {}

// Failed implements propose.Completion. An expiry is final, so it is retried for as long as this node is the
// leader. Unresponsive is not retried, because it could end up after the Alive that was meant to cancel it.
func (c decided) Failed(error) {
	if !c.decision.Expire {
		return
	}
	testprobe.Reached(testprobe.LeadershipExpiryRejected)
	c.leadership.again(func() { c.leadership.rejected = append(c.leadership.rejected, c.decision) })
}

type ticked struct{ leadership *Leadership }

// Decided implements propose.Completion.
func (c ticked) Decided(engine.Result) {
	c.leadership.mu.Lock()
	c.leadership.ticking = false
	c.leadership.mu.Unlock()
	c.leadership.ping()
}

// Failed implements propose.Completion.
func (c ticked) Failed(error) {
	testprobe.Reached(testprobe.LeadershipTickRejected)
	c.leadership.again(func() { c.leadership.ticking = false })
}

// again schedules a retry after retryEvery. It calls note with mu held to record what to retry.
func (t *Leadership) again(note func()) {
	t.mu.Lock()
	note()
	t.pause = t.instant() + retryEvery
	t.mu.Unlock()
	t.ping()
}

// Tick proposes an entry that only advances log time. The returned channel is closed when the entry is
// applied or the proposal fails.
func (t *Leadership) Tick() <-chan struct{} {
	done := make(outcome)
	if err := t.SubmitOwn(&engine.Tick{Term: t.term}, done); err != nil {
		close(done)
	}
	return done
}

// outcome is closed when its command succeeds or fails.
type outcome chan struct{}

func (o outcome) Decided(engine.Result) { close(o) }
func (o outcome) Failed(error)          { close(o) }
