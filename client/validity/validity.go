package validity

import (
	"time"

	"lockstep/internal/testprobe"
)

// RatePercent is r, the largest permitted error of a clock's rate, in percent.
const RatePercent = 1

// Reading holds the values of a process's three clocks at one instant.
type Reading struct {
	// Mono never jumps and does not advance while the machine is suspended. It determines the
	// validity.
	Mono time.Time
	// Boot also advances while the machine is suspended. Wall is the wall clock. Both can only
	// shorten a validity.
	Boot time.Duration
	Wall time.Time
}

// Span is a validity of limited length that starts at a reading. The zero Span is never valid. It
// is not safe for concurrent use.
type Span struct {
	from   Reading
	length time.Duration
	// ended is set when the validity was seen to end. It stays ended even if a wall clock that
	// jumped forward jumps back.
	ended bool
}

// Since returns a validity of the given length that starts at from. That reading must have been
// taken before the request that the validity is based on was sent.
func Since(from Reading, length time.Duration) Span {
	return Span{from: from, length: length, ended: length <= 0}
}

// Remaining returns how long the validity lasts from now on if no clock jumps, 0 if it has ended.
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
	// Round(0) removes the monotonic part of the wall clock's readings. With it, Sub would hide a
	// jump of the wall clock.
	wall := now.Wall.Round(0).Sub(r.Wall.Round(0))
	if max(wall, now.Boot-r.Boot)-now.Mono.Sub(r.Mono) > time.Second {
		testprobe.Reached(testprobe.ValidityShortenedByAnotherClock)
	}
	return max(now.Mono.Sub(r.Mono), now.Boot-r.Boot, wall, 0)
}

// Later returns the span that is valid longer.
func Later(a, b Span, now Reading) Span {
	if b.Remaining(now) > a.Remaining(now) {
		return b
	}
	return a
}

// SessionLength returns how long a session is valid after the client sent a heartbeat that was
// acknowledged.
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

// HoldLength returns how long a grant with a timed hold is valid: hold (1-2r), rounded down. The
// parameter is the whole hold, or what the service reported as its remaining time.
func HoldLength(hold time.Duration) time.Duration {
	whole, rest := hold/100, hold%100
	return whole*(100-2*RatePercent) + rest*(100-2*RatePercent)/100
}
