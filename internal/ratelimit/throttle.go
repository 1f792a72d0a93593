package ratelimit

import "time"

const pauseToWorkRatio = 2

// CPUThrottle limits background work to a third of a CPU, leaving capacity for requests. It is not safe
// for concurrent use.
type CPUThrottle struct {
	// TimeSlice is how long background work runs between pauses.
	TimeSlice time.Duration
	// MaxPause caps each pause, because a very long slice was probably spent waiting for I/O or the scheduler.
	MaxPause time.Duration
	// Now reads a monotonic clock, and Sleep waits on it.
	Now   func() time.Time
	Sleep func(time.Duration)

	sliceStartedAt time.Time
}

// Yield pauses if the time slice is used up. Call it after each small piece of work. The first call starts the first slice.
func (c *CPUThrottle) Yield() {
	now := c.Now()
	if c.sliceStartedAt.IsZero() {
		c.sliceStartedAt = now
	}
	if worked := now.Sub(c.sliceStartedAt); worked >= c.TimeSlice {
		c.Sleep(min(pauseToWorkRatio*worked, c.MaxPause))
		c.sliceStartedAt = c.Now()
	}
}
