package backup

import (
	"io"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/internal/ratelimit"
	"lockstep/nodes/snapshotfile"
)

const encodeTimeSlice = time.Millisecond

// ThrottleStateImage wraps image so that writing it uses at most a third of a CPU.
func ThrottleStateImage(image snapshotfile.StateImage, clock clockwork.Clock) snapshotfile.StateImage {
	return throttledImage{image, clock}
}

type throttledImage struct {
	snapshotfile.StateImage
	clock clockwork.Clock
}

// WriteSnapshot implements snapshotfile.StateImage.
func (t throttledImage) WriteSnapshot(w io.Writer) error {
	throttle := &ratelimit.CPUThrottle{TimeSlice: encodeTimeSlice, MaxPause: 10 * encodeTimeSlice, Now: t.clock.Now, Sleep: t.clock.Sleep}
	return t.StateImage.WriteSnapshot(throttledWriter{w, throttle})
}

type throttledWriter struct {
	dst      io.Writer
	throttle *ratelimit.CPUThrottle
}

func (w throttledWriter) Write(p []byte) (int, error) {
	w.throttle.Yield()
	return w.dst.Write(p)
}
