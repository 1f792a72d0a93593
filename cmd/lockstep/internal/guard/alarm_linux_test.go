package guard

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestAlarmUsesLatestDeadline(t *testing.T) {
	a := newBootTimeAlarm()
	require.NotNil(t, a)
	now := readClock(clockBootTime)
	require.True(t, a.arm(now+int64(time.Hour)))
	sooner := now + int64(50*time.Millisecond)
	require.True(t, a.arm(sooner))
	<-a.firedCh
	assert.GreaterOrEqual(t, readClock(clockBootTime), sooner)
	require.True(t, a.arm(now)) // after a suspend, the deadline may already have passed
	<-a.firedCh
	assert.False(t, (*bootTimeAlarm)(nil).arm(now))
}
