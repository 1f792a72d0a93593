package leadership

import (
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/engine"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/expiry"
)

const (
	// tickEvery is how long the log may go without an entry while a deadline is pending. It bounds
	// the log time that a change of leader can lose.
	tickEvery = time.Second
	// retryEvery is how long the leader waits before it repeats a proposal that Raft rejected within
	// the term. Raft does so while it tries to transfer leadership.
	retryEvery = 50 * time.Millisecond
)

// watchDeadlines proposes commands for silent sessions and due engine deadlines until the
// leadership ends.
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

// deadline returns when there is something to propose, or expiry.Never.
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
			return // the leadership is over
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
	return &engine.Unresponsive{Term: t.term, Session: d.Session, Observed: d.Observed}
}

// decided is the completion of an expiry table decision. The effects of the decision arrive as
// events.
type decided struct {
	leadership *Leadership
	decision   expiry.Decision
}

// Decided implements propose.Completion.
func (decided) Decided(engine.Result) {}

// Failed implements propose.Completion. An expiring session must end, so its expiry is proposed
// again while the leadership lasts. An Unresponsive is not proposed again: it would follow an Alive that
// was supposed to undo it.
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

// again calls note, which records what to propose again, and schedules that for retryEvery from
// now.
func (t *Leadership) again(note func()) {
	t.mu.Lock()
	note()
	t.pause = t.instant() + retryEvery
	t.mu.Unlock()
	t.ping()
}

// Tick proposes an entry that only advances log time. The returned channel is closed when the entry was applied or has failed.
func (t *Leadership) Tick() <-chan struct{} {
	done := make(outcome)
	if err := t.SubmitOwn(&engine.Tick{Term: t.term}, done); err != nil {
		close(done)
	}
	return done
}

// outcome is closed when its command has any outcome.
type outcome chan struct{}

func (o outcome) Decided(engine.Result) { close(o) }
func (o outcome) Failed(error)          { close(o) }
