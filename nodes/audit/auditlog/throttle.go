package auditlog

import (
	"time"

	"lockstep/internal/ratelimit"
)

const (
	// timeSlice is how long packing runs between two pauses. Requests may wait that long for a CPU.
	timeSlice = 500 * time.Microsecond
	// yieldBytes is how much text is processed between two readings of the clock.
	yieldBytes = 16 << 10
)

// throttle adapts a ratelimit.Throttle to work that is measured in bytes, and that stops when the log is closed.
type throttle struct {
	ratelimit.Throttle
	bytes int
	// err is the error of files.sleep. No pause follows it.
	err error
}

func (f *files) newThrottle() *throttle {
	t := &throttle{Throttle: ratelimit.Throttle{TimeSlice: timeSlice, MaxPause: 40 * timeSlice, Now: time.Now}}
	t.Sleep = func(d time.Duration) { t.err = f.sleep(d) }
	return t
}

// processed counts text, and pauses if the time slice is used up. A nil throttle never pauses.
func (t *throttle) processed(text []byte) {
	if t == nil {
		return
	}
	t.bytes += len(text)
	if t.bytes >= yieldBytes && t.err == nil {
		t.bytes = 0
		t.Yield()
	}
}
