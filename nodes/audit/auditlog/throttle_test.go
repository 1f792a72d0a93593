package auditlog

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestCompressionThrottleStopsOnClose(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pauses []time.Duration
		f := &fileStore{throttleSleepFunc: func(d time.Duration) error {
			pauses = append(pauses, d)
			if len(pauses) == 3 {
				return errLogClosing
			}
			time.Sleep(d)
			return nil
		}}
		throttle := f.newThrottle()
		for range 100 {
			time.Sleep(compressionTimeSlice / 5)
			throttle.recordProgress(make([]byte, bytesPerYieldCheck))
		}
		assert.Equal(t, []time.Duration{2 * compressionTimeSlice, 2 * compressionTimeSlice, 2 * compressionTimeSlice}, pauses)
		assert.ErrorIs(t, throttle.sleepErr, errLogClosing)
	})
}
