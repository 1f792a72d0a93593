package client

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestProp_HeartbeatsAreAlignedAndOnTime(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		wall := time.Unix(0, rapid.Int64().Draw(t, "wall"))
		interval := time.Duration(rapid.Int64Range(1, int64(time.Hour)).Draw(t, "interval"))
		require.LessOrEqual(t, nextHeartbeatDelay(wall, interval), interval)
		require.GreaterOrEqual(t, nextHeartbeatDelay(wall, interval), interval-interval/heartbeatBatchDivisor)
		require.Zero(t, wall.Add(nextHeartbeatDelay(wall, 2*time.Second+interval)).Nanosecond()%int(maxHeartbeatAlignment))

		require.Positive(t, nextSweepDelay(wall))
		require.LessOrEqual(t, nextSweepDelay(wall), deadlineSweepInterval)
		require.EqualValues(t, maxHeartbeatAlignment/2, wall.Add(nextSweepDelay(wall)).Nanosecond()%int(maxHeartbeatAlignment))
	})
}
