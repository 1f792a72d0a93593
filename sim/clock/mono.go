package clock

import (
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/sim/sandbox"
)

type monotonicClock struct {
	host    *Host
	sandbox *sandbox.Sandbox
}

var _ clockwork.Clock = (*monotonicClock)(nil)

// Now implements clockwork.Clock.
func (m *monotonicClock) Now() time.Time {
	now, s := m.trueTimeAndParams()
	return s.monoTime(now)
}

// Since returns the time elapsed since t.
func (m *monotonicClock) Since(t time.Time) time.Duration {
	m.host.runPreemptHook()
	return m.Now().Sub(t)
}

// Until returns the time until t.
func (m *monotonicClock) Until(t time.Time) time.Duration { return t.Sub(m.Now()) }

// Sleep blocks for d.
func (m *monotonicClock) Sleep(d time.Duration) { <-m.After(d) }

// After returns a channel that receives the time after d.
func (m *monotonicClock) After(d time.Duration) <-chan time.Time { return m.NewTimer(d).Chan() }

// NewTimer returns a timer that sends the time once, after d.
func (m *monotonicClock) NewTimer(d time.Duration) clockwork.Timer {
	return m.host.startTimer(m.sandbox, d, 0, nil)
}

// NewTicker returns a timer that sends the time every d.
func (m *monotonicClock) NewTicker(d time.Duration) clockwork.Ticker {
	if d <= 0 {
		panic("clock: ticker interval must be positive")
	}
	return ticker{m.host.startTimer(m.sandbox, d, d, nil)}
}

// AfterFunc calls f in its own goroutine after d.
func (m *monotonicClock) AfterFunc(d time.Duration, f func()) clockwork.Timer {
	return m.host.startTimer(m.sandbox, d, 0, f)
}

// ticker is a timer whose Reset and Stop return nothing.
type ticker struct{ clockwork.Timer }

var _ clockwork.Ticker = ticker{}

// Reset implements clockwork.Ticker.
func (t ticker) Reset(d time.Duration) { t.Timer.Reset(d) }

// Stop implements clockwork.Ticker.
func (t ticker) Stop() { t.Timer.Stop() }

// trueTimeAndParams returns the true time and the clock's parameters. It blocks while the process is
// paused.
func (m *monotonicClock) trueTimeAndParams() (time.Duration, clockParams) {
	m.sandbox.WaitIfPaused()
	h := m.host
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.trueClock.Now(), h.params
}

// bootTime reads the boot clock, which includes time spent suspended.
func (m *monotonicClock) bootTime() time.Duration {
	now, s := m.trueTimeAndParams()
	return s.monoElapsed(now) + s.BootClockOffset
}

func (m *monotonicClock) wallTime() time.Time {
	now, s := m.trueTimeAndParams()
	return time.Unix(0, int64(s.WallAtStart+s.monoElapsed(now)+s.BootClockOffset))
}
