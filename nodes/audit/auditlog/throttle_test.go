package auditlog

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestPackingPausesUntilTheLogIsClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var pauses []time.Duration
		f := &files{sleep: func(d time.Duration) error {
			pauses = append(pauses, d)
			if len(pauses) == 3 {
				return errStopped
			}
			time.Sleep(d)
			return nil
		}}
		work := f.newThrottle()
		for range 100 {
			time.Sleep(timeSlice / 5)
			work.processed(make([]byte, yieldBytes))
		}
		assert.Equal(t, []time.Duration{2 * timeSlice, 2 * timeSlice, 2 * timeSlice}, pauses)
		assert.ErrorIs(t, work.err, errStopped)
	})
}
