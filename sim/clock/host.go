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
func (w *TrueClock) Now() time.Duration {
	return time.Since(w.startedAt) //nolint:forbidigo // runs in virtual time
}

// Host holds a machine's clocks, which persist across process restarts. It is safe for concurrent use.
type Host struct {
	trueClock *TrueClock

	mu sync.Mutex
	// params.Rate is 0 while the machine is suspended. Otherwise it equals ratePPM.
	params  clockParams
	ratePPM int64
	// suspendedAt is when the machine was suspended.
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
func (p *Host) Clocks(g *sandbox.Sandbox) clocks.Clocks {
	m := &monotonicClock{p, g}
	return clocks.Clocks{Mono: m, Boot: m.bootTime, Wall: m.wallTime}
}

// UnpausableClock returns a monotonic clock that never blocks, even if the process is paused or down. It is
// used by components outside the process, such as the network.
func (p *Host) UnpausableClock() clockwork.Clock { return p.Clocks(sandbox.New()).Mono }

// PendingTimerCount returns the number of pending timers and tickers in sandbox g.
func (p *Host) PendingTimerCount(g *sandbox.Sandbox) (pending int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for e := p.pendingTimers.Front(); e != nil; e = e.Next() {
		if e.Value.(*timer).sandbox == g {
			pending++
		}
	}
	return pending
}

// Rate returns the rate of the clocks, in parts per million of true time.
func (p *Host) Rate() int64 {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.ratePPM
}

// SetRate changes the rate of the clocks from now on.
func (p *Host) SetRate(rate int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.ratePPM = rate
	if !p.suspended {
		p.setRateLocked(rate)
	}
}

// SetPreemptHook sets a function to call whenever a process is about to measure elapsed time on the
// monotonic clock. nil removes it.
func (p *Host) SetPreemptHook(hook func()) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.onPreempt = hook
}

func (p *Host) runPreemptHook() {
	p.mu.Lock()
	hook := p.onPreempt
	p.mu.Unlock()
	if hook != nil {
		hook()
	}
}

// JumpWallClock moves the wall clock forward, or back if delta is negative.
func (p *Host) JumpWallClock(delta time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.params.WallAtStart += delta
}

// Suspend stops the monotonic clock until Resume is called. The boot and wall clocks include the time
// spent suspended. The caller must also pause the machine's processes, so that they cannot read the
// clocks in the meantime.
func (p *Host) Suspend() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.suspended {
		return
	}
	p.setRateLocked(0)
	p.suspendedAt, p.suspended = p.trueClock.Now(), true
}

// Resume resumes a suspended machine's clocks.
func (p *Host) Resume() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.suspended {
		return
	}
	p.params.BootClockOffset += ScaleDuration(p.trueClock.Now()-p.suspendedAt, p.ratePPM, NominalRatePPM)
	p.suspended = false
	p.setRateLocked(p.ratePPM)
}

// setRateLocked changes the rate and rearms all timers. The caller holds mu.
func (p *Host) setRateLocked(rate int64) {
	p.params = p.params.withRate(p.trueClock.Now(), rate)
	for e := p.pendingTimers.Front(); e != nil; e = e.Next() {
		e.Value.(*timer).armTrueTimer()
	}
}

// monoNowLocked returns the reading of the monotonic clock. The caller holds mu.
func (p *Host) monoNowLocked() time.Time { return p.params.monoTime(p.trueClock.Now()) }
