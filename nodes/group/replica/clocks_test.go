package replica

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"

	"lockstep/engine"
)

func TestWallClockMapAccountsForOutages(t *testing.T) {
	var c WallClockMap
	assert.Zero(t, c.WallTimeAt(5))
	c.Record(5, time.Time{}) // this entry has no wall-clock time
	noon := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	second := engine.LogTime(time.Second)
	c.Record(100*second, noon)
	c.Record(160*second, noon.Add(time.Minute))
	c.Record(161*second, noon.Add(time.Hour)) // log time paused while there was no leader
	for log, want := range map[engine.LogTime]time.Duration{
		90: -10 * time.Second, 130: 30 * time.Second, 161: time.Hour, 171: time.Hour + 10*time.Second,
	} {
		assert.Equal(t, noon.Add(want), c.WallTimeAt(log*second))
	}
	for from, want := range map[engine.LogTime]time.Duration{130: time.Hour - 29*time.Second, 161: time.Hour - 60*time.Second, 162: 0} {
		assert.Equal(t, want, c.WallTimeBetween(from*second, 162*second).Round(time.Second), "with the time without a leader")
	}
	for i := range engine.LogTime(2 * maxClockMarks) {
		c.Record(1000*second+i, noon.Add(time.Duration(i)*time.Hour))
	}
	assert.Len(t, c.Marks(), maxClockMarks)
}
