package validity

import (
	"time"

	"lockstep/internal/testprobe"
)

// MaxDriftPercent is the maximum tolerated clock drift r, in percent.
const MaxDriftPercent = 1

// ClockReading holds the values of a process's three clocks at one instant.
type ClockReading struct {
	// Mono is the monotonic clock. It never jumps, but stops while the machine is suspended.
	Mono time.Time
	// Boot is a monotonic clock that keeps running during a suspend, and Wall is the wall clock. These
	// two clocks can make a Span expire earlier, but never later.
	Boot time.Duration
	Wall time.Time
}

// Span is a validity period that starts at a clock reading. The zero Span is never valid. A Span is
// not safe for concurrent use.
type Span struct {
	start  ClockReading
	length time.Duration
	// expired is set once the span is observed to have expired, so that it remains expired if the wall
	// clock jumps back.
	expired bool
}

// NewSpan returns a Span of the given length starting at from. The reading must be taken before the
// corresponding request is sent.
func NewSpan(from ClockReading, length time.Duration) Span {
	return Span{start: from, length: length, expired: length <= 0}
}

// Remaining returns the time left in the span, or 0 if it has expired.
func (s *Span) Remaining(now ClockReading) time.Duration {
	if s.expired || s.length <= 0 {
		return 0
	}
	left := s.length - s.start.Elapsed(now)
	if left <= 0 {
		s.expired = true
		return 0
	}
	return left
}

// Elapsed returns the longest time that any of the three clocks measured between r and now. It is
// never negative.
func (r ClockReading) Elapsed(now ClockReading) time.Duration {
	// Round(0) strips the monotonic reading, which would otherwise make Sub ignore wall clock jumps.
	wall := now.Wall.Round(0).Sub(r.Wall.Round(0))
	if max(wall, now.Boot-r.Boot)-now.Mono.Sub(r.Mono) > time.Second {
		testprobe.Reached(testprobe.ValidityShortenedByClockJump)
	}
	return max(now.Mono.Sub(r.Mono), now.Boot-r.Boot, wall, 0)
}

// LaterSpan returns whichever span expires later.
func LaterSpan(a, b Span, now ClockReading) Span {
	if b.Remaining(now) > a.Remaining(now) {
		return b
	}
	return a
}

// SessionLength returns how long a session is valid, measured from when its last acknowledged
// heartbeat was sent.
func SessionLength(ttl, grace time.Duration) time.Duration {
	return ttl - grace
}

// MinGrace returns the shortest grace period that is safe with clock rates between 1-r and 1+r,
// rounded up.
func MinGrace(ttl time.Duration) time.Duration {
	const denominator = 100 + MaxDriftPercent
	whole, rest := ttl/denominator, ttl%denominator
	return whole*2*MaxDriftPercent + (rest*2*MaxDriftPercent+denominator-1)/denominator
}

// HoldLength returns how long a grant with a timed hold is valid, which is hold*(1-2r) rounded down.
// hold is either the full duration or the remaining time reported by the server.
func HoldLength(hold time.Duration) time.Duration {
	whole, rest := hold/100, hold%100
	return whole*(100-2*MaxDriftPercent) + rest*(100-2*MaxDriftPercent)/100
}
