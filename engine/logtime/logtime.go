package logtime

import "time"

// Time is the highest entry timestamp applied so far, in nanoseconds. It never decreases, and it does
// not advance while there is no leader.
type Time int64

// MaxTime is the largest log time. Later deadlines are capped to it.
const MaxTime = Time(1) << 62

// DriftDivisor is 1/r, where r is the maximum clock drift. Every clock is assumed to run at between 1-r and
// 1+r times real time.
const DriftDivisor = 100

// Sub returns the time from u to t.
func (t Time) Sub(u Time) time.Duration { return time.Duration(t - u) }

// HasPassed reports whether a deadline has passed at now. A deadline of 0 never passes.
func HasPassed(deadline, now Time) bool { return deadline != 0 && deadline <= now }

// Add returns now plus d, capped at MaxTime. d must not be negative.
func Add(now Time, d time.Duration) Time {
	if Time(d) > MaxTime-now {
		return MaxTime
	}
	return now + Time(d)
}

// MinGrace returns the smallest safe grace period, 2r*TTL/(1+r) rounded up. It ensures that a client stops using
// its locks before the server expires them, even if the client's clock is slow and the leader's is fast.
func MinGrace(ttl time.Duration) time.Duration {
	return (2*ttl + DriftDivisor) / (DriftDivisor + 1)
}

// MinElapsed returns the minimum time that passes on any clock while d passes in log time.
func MinElapsed(d time.Duration) time.Duration { return d - MinGrace(d) }
