package replica

import (
	"time"

	"lockstep/engine"
)

// WallClockMap maps log time to the leader's wall-clock time. The offset between them changes,
// because log time pauses while there is no leader. The zero value is an empty mapping. It is not
// safe for concurrent use.
type WallClockMap struct{ marks []ClockMark }

// ClockMark pairs a log time with the leader's wall-clock time at that moment. The offset
// between them applies until the next ClockMark.
type ClockMark struct {
	LogTime  engine.LogTime
	WallTime time.Time
}

const (
	// maxClockMarks is the number of ClockMarks retained. Log times before the oldest one may convert to
	// wall-clock times that are too late.
	maxClockMarks = 32
	// clockDriftThreshold is how far the wall clock must drift from log time before a new ClockMark is recorded.
	clockDriftThreshold = time.Second
)

// Record records an entry's log time and wall-clock time. The latter is zero unless
// raftwire.Config.RecordWallTime is set.
func (c *WallClockMap) Record(log engine.LogTime, at time.Time) {
	if at.IsZero() || len(c.marks) > 0 && c.WallTimeAt(log).Sub(at).Abs() < clockDriftThreshold {
		return
	}
	if len(c.marks) == maxClockMarks {
		c.marks = c.marks[1:]
	}
	c.marks = append(c.marks, ClockMark{log, at})
}

// WallTimeAt converts a log time to wall-clock time. It returns the zero time if no wall-clock
// times have been recorded.
func (c *WallClockMap) WallTimeAt(log engine.LogTime) time.Time {
	if len(c.marks) == 0 {
		return time.Time{}
	}
	mark := c.marks[0]
	for _, m := range c.marks {
		if m.LogTime <= log {
			mark = m
		}
	}
	return mark.WallTime.Add(time.Duration(log - mark.LogTime))
}

// WallTimeBetween returns the wall-clock time elapsed between two log times, including any periods without a
// leader. If log time paused exactly at from, the pause is included.
func (c *WallClockMap) WallTimeBetween(from, to engine.LogTime) time.Duration {
	return max(time.Duration(to-from), c.WallTimeAt(to).Sub(c.WallTimeAt(max(from, 1)-1)))
}

// Marks returns a copy of the recorded ClockMarks, oldest first.
func (c *WallClockMap) Marks() []ClockMark { return append([]ClockMark(nil), c.marks...) }
