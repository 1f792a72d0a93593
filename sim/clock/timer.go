package clock

import (
	"container/list"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/sim/sandbox"
)

// timer is a timer or ticker of one process. The host's mutex guards its fields.
type timer struct {
	host     *Host
	sandbox  *sandbox.Sandbox
	period   time.Duration // repeat interval, or 0 to fire once
	callback func()        // if nil, the timer sends on tickCh instead
	tickCh   chan time.Time

	// deadline is on the monotonic clock.
	deadline  time.Time
	isPending bool
	// trueTimer is the underlying timer, which runs on true time. It is ignored once this timer is stopped.
	trueTimer *time.Timer
	// pendingListElement is this timer's element in host.pendingTimers. It is only valid while isPending is
	// true.
	pendingListElement *list.Element
}

var _ clockwork.Timer = (*timer)(nil)

// startTimer creates a timer in sandbox g that fires after d, and then periodically if period is
// nonzero. The timer calls f in a new goroutine, or sends on its channel if f is nil.
func (h *Host) startTimer(g *sandbox.Sandbox, d, period time.Duration, f func()) clockwork.Timer {
	g.WaitIfPaused()
	t := &timer{host: h, sandbox: g, period: period, callback: f, tickCh: make(chan time.Time, 1)}
	h.mu.Lock()
	defer h.mu.Unlock()
	t.scheduleLocked(d)
	return t
}

// Chan implements clockwork.Timer.
func (t *timer) Chan() <-chan time.Time { return t.tickCh }

// Reset implements clockwork.Timer.
func (t *timer) Reset(d time.Duration) bool {
	t.sandbox.WaitIfPaused()
	h := t.host
	h.mu.Lock()
	defer h.mu.Unlock()
	wasPending := t.stopLocked()
	if t.period > 0 {
		t.period = d
	}
	t.scheduleLocked(d)
	return wasPending
}

// Stop implements clockwork.Timer.
func (t *timer) Stop() bool {
	t.sandbox.WaitIfPaused()
	h := t.host
	h.mu.Lock()
	defer h.mu.Unlock()
	return t.stopLocked()
}

func (t *timer) scheduleLocked(d time.Duration) {
	h := t.host
	t.deadline, t.isPending = h.monoNowLocked().Add(max(d, 0)), true
	t.pendingListElement = h.pendingTimers.PushBack(t)
	t.armTrueTimer()
}

// stopLocked also drains a value that was sent but not received, as the time package does.
func (t *timer) stopLocked() bool {
	wasPending := t.isPending
	if t.isPending {
		t.isPending = false
		t.host.pendingTimers.Remove(t.pendingListElement)
		t.trueTimer.Stop()
	}
	if t.callback == nil {
		select {
		case <-t.tickCh:
			wasPending = true
		default:
		}
	}
	return wasPending
}

func (t *timer) armTrueTimer() {
	wait := t.host.params.trueTimeUntil(t.host.trueClock.Now(), t.deadline)
	if t.trueTimer == nil {
		t.trueTimer = time.AfterFunc(wait, t.onTrueTimerFired) //nolint:forbidigo // runs in virtual time
		return
	}
	t.trueTimer.Reset(wait)
}

func (t *timer) onTrueTimerFired() {
	if t.sandbox.IsClosed() {
		t.stopWithHostLock()
		return
	}
	t.sandbox.RunWhenUnpaused(t.fire)
}

func (t *timer) stopWithHostLock() {
	h := t.host
	h.mu.Lock()
	defer h.mu.Unlock()
	t.stopLocked()
}

func (t *timer) fire() {
	h := t.host
	h.mu.Lock()
	defer h.mu.Unlock()
	if !t.isPending || h.monoNowLocked().Before(t.deadline) {
		return // stopped or reset in the meantime
	}
	if t.period > 0 {
		// Skip any ticks that were missed while the process was paused.
		next, now := t.deadline.Add(t.period), h.monoNowLocked()
		if !next.After(now) {
			next = now.Add(1)
		}
		t.deadline = next
		t.armTrueTimer()
	} else {
		t.isPending = false
		h.pendingTimers.Remove(t.pendingListElement)
	}
	if t.callback != nil {
		go t.callback()
		return
	}
	select {
	case t.tickCh <- h.monoNowLocked():
	default:
	}
}
