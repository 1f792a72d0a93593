package auditlog

import (
	"time"

	"lockstep/internal/ratelimit"
)

const (
	// compressionTimeSlice is how long compression runs between pauses, and thus how long it can delay a request.
	compressionTimeSlice = 500 * time.Microsecond
	bytesPerYieldCheck   = 16 << 10
)

// byteThrottle adapts a ratelimit.CPUThrottle to work that is measured in bytes, and that stops
// when the log is closed.
type byteThrottle struct {
	ratelimit.CPUThrottle
	bytesSinceYield int
	// sleepErr is the first error from fileStore.throttleSleepFunc. Once it is set, the throttle stops pausing.
	sleepErr error
}

func (f *fileStore) newThrottle() *byteThrottle {
	t := &byteThrottle{CPUThrottle: ratelimit.CPUThrottle{TimeSlice: compressionTimeSlice, MaxPause: 40 * compressionTimeSlice, Now: time.Now}}
	t.Sleep = func(d time.Duration) { t.sleepErr = f.throttleSleepFunc(d) }
	return t
}

// recordProgress records progress and pauses if the time slice is used up. A nil throttle never pauses.
func (t *byteThrottle) recordProgress(text []byte) {
	if t == nil {
		return
	}
	t.bytesSinceYield += len(text)
	if t.bytesSinceYield >= bytesPerYieldCheck && t.sleepErr == nil {
		t.bytesSinceYield = 0
		t.Yield()
	}
}
