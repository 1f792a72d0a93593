package clock

import (
	"container/list"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/sim/sandbox"
	"lockstep/transport/clocks"
)

// wallClockStart is the true wall-clock time at the start of the simulation.
var wallClockStart = time.Date(2026, time.January, 1, 0, 0, 0, 0, time.UTC)

// TrueClock measures the simulation's true time, which is free of drift and starts at zero.
type TrueClock struct{ startedAt time.Time }

// NewTrueClock returns a reference clock that starts at zero.
func NewTrueClock() *TrueClock {
	return &TrueClock{startedAt: time.Now()} //nolint:forbidigo // runs in virtual time
}

// Now returns the true time since the simulation started.
func (c *TrueClock) Now() time.Duration {
	return time.Since(c.startedAt) //nolint:forbidigo // runs in virtual time
}

// Host holds a machine's clocks, which persist across process restarts. It is safe for concurrent use.
type Host struct {
	trueClock *TrueClock

	mu sync.Mutex
	// params.Rate is 0 while the machine is suspended. Otherwise it equals ratePPM.
	params      clockParams
	ratePPM     int64
	suspendedAt time.Duration
	suspended   bool
	// onPreempt, if not nil, is called before a process measures time on the monotonic clock.
	onPreempt func()
	// pendingTimers holds all pending timers on this machine, in start order.
	pendingTimers list.List
}

// NewHost returns clocks that run at rate, in parts per million of true time. An accurate clock
// has the rate 1,000,000. The wall clock is ahead by offset.
func NewHost(ref *TrueClock, rate int64, offset time.Duration) *Host {
	wall := time.Duration(wallClockStart.UnixNano()) + offset
	return &Host{trueClock: ref, ratePPM: rate, params: clockParams{RateChangedAt: ref.Now(), Rate: rate, WallAtStart: wall}}
}

// Clocks returns the clocks for a process on this machine. Calls block while sandbox g is paused.
func (h *Host) Clocks(g *sandbox.Sandbox) clocks.Clocks {
	m := &monotonicClock{h, g}
	return clocks.Clocks{Mono: m, Boot: m.bootTime, Wall: m.wallTime}
}

// UnpausableClock returns a monotonic clock that never blocks, even if the process is paused or down. It is
// used by components outside the process, such as the network.
func (h *Host) UnpausableClock() clockwork.Clock { return h.Clocks(sandbox.New()).Mono }

// PendingTimerCount returns the number of pending timers and tickers in sandbox g.
func (h *Host) PendingTimerCount(g *sandbox.Sandbox) (pending int) {
	h.mu.Lock()
	defer h.mu.Unlock()
	for e := h.pendingTimers.Front(); e != nil; e = e.Next() {
		if e.Value.(*timer).sandbox == g {
			pending++
		}
	}
	return pending
}

// Rate returns the rate of the clocks, in parts per million of true time.
func (h *Host) Rate() int64 {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.ratePPM
}

// SetRate changes the rate of the clocks from now on.
func (h *Host) SetRate(rate int64) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.ratePPM = rate
	if !h.suspended {
		h.setRateLocked(rate)
	}
}

// SetPreemptHook sets a function to call whenever a process is about to measure elapsed time on the
// monotonic clock. nil removes it.
func (h *Host) SetPreemptHook(hook func()) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.onPreempt = hook
}

func (h *Host) runPreemptHook() {
	h.mu.Lock()
	hook := h.onPreempt
	h.mu.Unlock()
	if hook != nil {
		hook()
	}
}

// JumpWallClock moves the wall clock forward, or back if delta is negative.
func (h *Host) JumpWallClock(delta time.Duration) {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.params.WallAtStart += delta
}

// Suspend stops the monotonic clock until Resume is called. The boot and wall clocks include the time
// spent suspended. The caller must also pause the machine's processes, so that they cannot read the
// clocks in the meantime.
func (h *Host) Suspend() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.suspended {
		return
	}
	h.setRateLocked(0)
	h.suspendedAt, h.suspended = h.trueClock.Now(), true
}

// Resume resumes a suspended machine's clocks.
func (h *Host) Resume() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !h.suspended {
		return
	}
	h.params.BootClockOffset += ScaleDuration(h.trueClock.Now()-h.suspendedAt, h.ratePPM, NominalRatePPM)
	h.suspended = false
	h.setRateLocked(h.ratePPM)
}

// setRateLocked changes the rate and rearms all timers. The caller holds mu.
func (h *Host) setRateLocked(rate int64) {
	h.params = h.params.withRate(h.trueClock.Now(), rate)
	for e := h.pendingTimers.Front(); e != nil; e = e.Next() {
		e.Value.(*timer).armTrueTimer()
	}
}

// monoNowLocked returns the reading of the monotonic clock. The caller holds mu.
func (h *Host) monoNowLocked() time.Time { return h.params.monoTime(h.trueClock.Now()) }
