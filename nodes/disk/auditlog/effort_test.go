package auditlog

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
)

func TestLongWorkRestsAfterEachStint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var rests []time.Duration
		f := &files{rest: func(d time.Duration) error {
			rests = append(rests, d)
			if len(rests) == 3 {
				return errStopped
			}
			time.Sleep(d)
			return nil
		}}
		work := f.newEffort()
		for range 100 {
			time.Sleep(stint / 5)
			work.did(make([]byte, stintBytes))
		}
		assert.Equal(t, []time.Duration{packRest * stint, packRest * stint, packRest * stint}, rests)
		assert.ErrorIs(t, work.err, errStopped)
	})
}
