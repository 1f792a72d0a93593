package validity

import (
	"time"

	"lockstep/internal/testprobe"
)

// RatePercent is the maximum tolerated clock drift r, in percent.
const RatePercent = 1

// Reading holds the values of a process's three clocks at one instant.
type Reading struct {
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
	from   Reading
	length time.Duration
	// ended is set once the span is observed to have expired, so that it remains expired if the wall
	// clock jumps back.
	ended bool
}

// Since returns a Span of the given length starting at from. The reading must be taken before the
// corresponding request is sent.
func Since(from Reading, length time.Duration) Span {
	return Span{from: from, length: length, ended: length <= 0}
}

// Remaining returns the time left in the span, or 0 if it has expired.
func (s *Span) Remaining(now Reading) time.Duration {
	if s.ended || s.length <= 0 {
		return 0
	}
	left := s.length - s.from.Elapsed(now)
	if left <= 0 {
		s.ended = true
		return 0
	}
	return left
}

// Elapsed returns the longest time that any of the three clocks measured between r and now. It is
// never negative.
func (r Reading) Elapsed(now Reading) time.Duration {
	// Round(0) strips the monotonic reading, which would otherwise make Sub ignore wall clock jumps.
	wall := now.Wall.Round(0).Sub(r.Wall.Round(0))
	if max(wall, now.Boot-r.Boot)-now.Mono.Sub(r.Mono) > time.Second {
		testprobe.Reached(testprobe.ValidityShortenedByClockJump)
	}
	return max(now.Mono.Sub(r.Mono), now.Boot-r.Boot, wall, 0)
}

// Later returns whichever span expires later.
func Later(a, b Span, now Reading) Span {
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
	const denominator = 100 + RatePercent
	whole, rest := ttl/denominator, ttl%denominator
	return whole*2*RatePercent + (rest*2*RatePercent+denominator-1)/denominator
}

// HoldLength returns how long a grant with a timed hold is valid, which is hold*(1-2r) rounded down.
// hold is either the full duration or the remaining time reported by the server.
func HoldLength(hold time.Duration) time.Duration {
	whole, rest := hold/100, hold%100
	return whole*(100-2*RatePercent) + rest*(100-2*RatePercent)/100
}
