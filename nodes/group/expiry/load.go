package expiry

import (
	"time"

	"lockstep/engine"
)

const (
	// behindDivisor: a leader is behind with a session if acknowledging a heartbeat took longer than
	// this fraction of the session's grace period.
	behindDivisor = 8
	// caughtUpDivisor: a leader has caught up once acknowledging a heartbeat takes at most this fraction.
	caughtUpDivisor = 16
	// LoadPeriod is the shortest time for which a long delay counts. It counts for up to two
	// periods.
	LoadPeriod = 30 * time.Second
	// MaxLengthening is the largest factor by which TTLs may be lengthened.
	MaxLengthening = 64
)

// Terms holds a session's TTL and grace period.
type Terms struct{ TTL, Grace time.Duration }

// Load adapts TTLs to the leader's load. While the leader is behind with heartbeats, Load doubles
// TTLs until the delays are harmless. After the leader has been fast for a while, it restores the
// original TTLs. Clients thus stay out of jeopardy and send fewer heartbeats. Load is not safe for
// concurrent use.
type Load struct {
	// maxFactor is the largest factor by which TTLs are lengthened. 1 disables lengthening.
	maxFactor time.Duration
	// longest holds the longest delay of the current period and of the previous one.
	longest [2]time.Duration
	began   Instant
	// known is set after the first whole period. Until then, a new leader cannot judge its load.
	known bool
}

// NewLoad returns a Load that lengthens TTLs to at most maxFactor times what their clients asked for.
func NewLoad(maxFactor int) *Load { return &Load{maxFactor: time.Duration(maxFactor)} }

// Took records a delay observed at now: how long a heartbeat waited for its acknowledgement, or how
// late Advance was called.
func (l *Load) Took(delay time.Duration, now Instant) {
	l.rotate(now)
	l.longest[0] = max(l.longest[0], delay)
}

func (l *Load) rotate(now Instant) {
	since := now - l.began
	if since < LoadPeriod {
		return
	}
	before := l.longest[0]
	if since >= 2*LoadPeriod {
		before = 0
	}
	l.longest = [2]time.Duration{0, before}
	l.began, l.known = now, true
}

// Behind returns the longest recent delay.
func (l *Load) Behind(now Instant) time.Duration {
	l.rotate(now)
	return max(l.longest[0], l.longest[1])
}

// Longer returns the longer terms that a session needs under the current load, given the terms that
// it has and those that its client asked for. It returns false if the session needs none.
func (l *Load) Longer(has, asked Terms, now Instant) (Terms, bool) {
	if l.Behind(now)*behindDivisor <= has.Grace {
		return Terms{}, false
	}
	times := min(2*max(has.TTL/asked.TTL, 1), l.maxFactor, engine.MaxTTL/asked.TTL)
	longer := Terms{asked.TTL * times, asked.Grace * times}
	return longer, longer.TTL > has.TTL
}

// Former reports whether a session may return to the terms that its client asked for.
func (l *Load) Former(has, asked Terms, now Instant) bool {
	return has.TTL > asked.TTL && l.Behind(now)*caughtUpDivisor <= asked.Grace && l.known
}
