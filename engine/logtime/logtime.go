package logtime

import "time"

// Time is the time of the log in nanoseconds: the maximum of all stamps so far. It never runs
// backwards, and stands still while there is no leader.
type Time int64

// End is the largest log time. Later deadlines are capped to it.
const End = Time(1) << 62

// Rate is 1/r, where r bounds the drift of clocks: every clock runs at a rate within 1 +- r.
const Rate = 100

// Sub returns the time from u to t.
func (t Time) Sub(u Time) time.Duration { return time.Duration(t - u) }

// Passed reports whether a deadline has passed at now. A deadline of 0 never passes.
func Passed(deadline, now Time) bool { return deadline != 0 && deadline <= now }

// Add returns the deadline d after now, at most End. d must not be negative.
func Add(now Time, d time.Duration) Time {
	if Time(d) > End-now {
		return End
	}
	return now + Time(d)
}

// MinGrace returns the smallest safe grace period: 2r TTL / (1+r), rounded up. It ensures that
// validity ends before expiry even if the client's clock is slow and the leader's clock is fast.
func MinGrace(ttl time.Duration) time.Duration {
	return (2*ttl + Rate) / (Rate + 1)
}

// TakeoverWait returns the log time until which nothing may weaken a session's grants after a
// take-over at from. The wait ends one TTL after the take-over, and one TTL after each leadership
// that began during the wait, because a new leader does not know until when the old incarnation
// considers its grants valid. leaderships holds the start times of the last leaderships in
// ascending order, with 0 for unused elements. complete reports whether it contains all of them.
//
// If older start times are missing, TakeoverWait assumes that the wait was pending at the oldest
// one remembered. The result may be too late, but never too early.
func TakeoverWait(from Time, ttl time.Duration, leaderships []Time, complete bool) Time {
	end := Add(from, ttl)
	for i, began := range leaderships {
		forgotten := i == 0 && !complete
		if began > from && (forgotten || began < end) {
			end = Add(began, ttl)
		}
	}
	return end
}

// MinElapsed returns the minimum time that passes on any clock while d passes in log time.
func MinElapsed(d time.Duration) time.Duration { return d - MinGrace(d) }
