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
func (t *CPUThrottle) Yield() {
	now := t.Now()
	if t.sliceStartedAt.IsZero() {
		t.sliceStartedAt = now
	}
	if worked := now.Sub(t.sliceStartedAt); worked >= t.TimeSlice {
		t.Sleep(min(pauseToWorkRatio*worked, t.MaxPause))
		t.sliceStartedAt = t.Now()
	}
}
