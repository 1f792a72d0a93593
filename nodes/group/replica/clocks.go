package replica

import (
	"time"

	"lockstep/engine"
)

// Clocks translates log times to times of day, by the clocks of the leaders. Log time stands still while there is no leader,
// so the difference changes. The zero value knows nothing. It is not safe for concurrent use.
type Clocks struct{ marks []ClockMark }

// ClockMark says that the leader's clock showed At at a log time, and that both advanced together from then on.
type ClockMark struct {
	From engine.LogTime
	At   time.Time
}

const (
	// maxMarks bounds how many changes are known. Before the first, times are too late.
	maxMarks = 32
	// sameClock is the largest difference that is ignored.
	sameClock = time.Second
)

// Note records the times of an entry. Entries have no time of day unless raftwire.Config.WallTime is set.
func (c *Clocks) Note(log engine.LogTime, at time.Time) {
	if at.IsZero() || len(c.marks) > 0 && c.At(log).Sub(at).Abs() < sameClock {
		return
	}
	if len(c.marks) == maxMarks {
		c.marks = c.marks[1:]
	}
	c.marks = append(c.marks, ClockMark{log, at})
}

// At returns the time of day at a log time, or zero if it is unknown.
func (c *Clocks) At(log engine.LogTime) time.Time {
	if len(c.marks) == 0 {
		return time.Time{}
	}
	mark := c.marks[0]
	for _, m := range c.marks {
		if m.From <= log {
			mark = m
		}
	}
	return mark.At.Add(time.Duration(log - mark.From))
}

// Passed returns how much time has passed since something happened at one log time until another one, by the clocks of the
// leaders: also the time without a leader. If log time stood still at from, it happened before that.
func (c *Clocks) Passed(from, to engine.LogTime) time.Duration {
	return max(time.Duration(to-from), c.At(to).Sub(c.At(max(from, 1)-1)))
}

// Marks returns the changes, the earliest first.
func (c *Clocks) Marks() []ClockMark { return append([]ClockMark(nil), c.marks...) }
