package clock

import "time"

// NominalRatePPM is the rate of an accurate clock, in parts per million of true time.
const NominalRatePPM = 1_000_000

// foreverDuration is a duration longer than any run.
const foreverDuration = 1000 * time.Hour

// clockParams holds the clock rate and offsets. All times except WallAtStart are relative to the start
// of the run.
type clockParams struct {
	// RateChangedAt is the true time of the last rate change, and MonoAtRateChange is the monotonic
	// clock reading at that time. The clock has run at Rate ever since.
	RateChangedAt, MonoAtRateChange time.Duration
	Rate                            int64
	BootClockOffset                 time.Duration
	// WallAtStart is the Unix time on the wall clock at the start of the run.
	WallAtStart time.Duration
}

// withRate returns a copy of p that switches to rate at the given true time.
func (p clockParams) withRate(now time.Duration, rate int64) clockParams {
	p.MonoAtRateChange = p.monoElapsed(now)
	p.RateChangedAt = now
	p.Rate = rate
	return p
}

func (p clockParams) monoTime(now time.Duration) time.Time {
	return monoClockStart.Add(p.monoElapsed(now))
}

// trueTimeUntil returns the true time remaining until the monotonic clock reaches deadline, rounded up.
// It returns foreverDuration if the clock is stopped.
func (p clockParams) trueTimeUntil(now time.Duration, deadline time.Time) time.Duration {
	left := deadline.Sub(p.monoTime(now))
	switch {
	case left <= 0:
		return 0
	case p.Rate <= 0:
		return foreverDuration
	default:
		return ScaleDuration(left, NominalRatePPM, p.Rate) + 1
	}
}

func (p clockParams) monoElapsed(now time.Duration) time.Duration {
	return p.MonoAtRateChange + ScaleDuration(now-p.RateChangedAt, p.Rate, NominalRatePPM)
}

// ScaleDuration multiplies d by num/denom, preserving nanosecond precision for long durations.
func ScaleDuration(d time.Duration, num, denom int64) time.Duration {
	if num == denom {
		return d
	}
	quotient, remainder := int64(d)/denom, int64(d)%denom
	return time.Duration(quotient*num + remainder*num/denom)
}

// monoClockStart is the monotonic clock's reading at the beginning of the run. Its value is arbitrary, since
// only differences are meaningful.
var monoClockStart = time.Date(2000, time.January, 1, 0, 0, 0, 0, time.UTC)
