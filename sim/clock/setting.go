package clock

import "time"

// Million is the rate of an accurate clock, in parts per million of true time.
const Million = 1_000_000

// never is longer than any run.
const never = 1000 * time.Hour

// setting describes how the clocks run. All times except Wall count from the beginning of the run.
type setting struct {
	// At true time Since, the monotonic clock showed Mono. From then on it runs at Rate.
	Since, Mono time.Duration
	Rate        int64
	// Ahead is how far the clock that counts suspension is ahead of the monotonic clock.
	Ahead time.Duration
	// Wall is the reading of the wall clock at the beginning of the run, as time since 1970.
	Wall time.Duration
}

// withRate returns the setting with a different rate from the true time now on.
func (s setting) withRate(now time.Duration, rate int64) setting {
	s.Mono = s.mono(now)
	s.Since = now
	s.Rate = rate
	return s
}

// reading returns the reading of the monotonic clock at the true time now.
func (s setting) reading(now time.Duration) time.Time { return origin.Add(s.mono(now)) }

// wait returns how long after the true time now the monotonic clock reaches due, rounded up. If the
// clock stands still, wait returns never.
func (s setting) wait(now time.Duration, due time.Time) time.Duration {
	left := due.Sub(s.reading(now))
	switch {
	case left <= 0:
		return 0
	case s.Rate <= 0:
		return never
	default:
		return Scale(left, Million, s.Rate) + 1
	}
}

// mono returns how far the monotonic clock has advanced at a true time.
func (s setting) mono(now time.Duration) time.Duration {
	return s.Mono + Scale(now-s.Since, s.Rate, Million)
}

// Scale returns d * number / of, without losing nanoseconds over hours.
func Scale(d time.Duration, number, of int64) time.Duration {
	if number == of {
		return d
	}
	whole, rest := int64(d)/of, int64(d)%of
	return time.Duration(whole*number + rest*number/of)
}

// origin is the monotonic clock's reading at the beginning of the run. Its value is arbitrary, since
// only differences are meaningful.
var origin = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)
