package guard

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
)

// A delay in delivering a deadline to the guard must not extend it.
func TestDeadlineIsAbsolute(t *testing.T) {
	now := time.Now()
	mono, boot := newDualClockDeadline(now).timeRemaining()
	assert.LessOrEqual(t, max(mono, boot), time.Duration(0))
	later := newDualClockDeadline(now.Add(time.Hour))
	mono, boot = later.timeRemaining()
	assert.Positive(t, min(mono, boot))
	assert.LessOrEqual(t, max(mono, boot), time.Hour)
	assert.False(t, later.isWithinMillisecond(newDualClockDeadline(now)))
	assert.True(t, later.isWithinMillisecond(dualClockDeadline{later.monotonicNanos + 1, later.bootTimeNanos - 1}))
	assert.False(t, later.isWithinMillisecond(dualClockDeadline{later.monotonicNanos, later.bootTimeNanos + int64(2*time.Millisecond)}))
}
