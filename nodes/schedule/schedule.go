package schedule

import (
	"errors"
	"fmt"
	"math"
	"time"
)

const (
	day = 24 * time.Hour
	// maxStartAheadOfClock and maxStartBehindClock limit how far a start time may be from the node's clock.
	maxStartAheadOfClock = 5 * time.Minute
	maxStartBehindClock  = day
	// maxEarlyStart is the maximum amount of time by which a job may start ahead of its schedule.
	// It must not exceed engine.MaxEarlyRunStart.
	maxEarlyStart = time.Minute
)

// JobRun identifies one run of a job.
type JobRun struct {
	// ID is either a user-supplied name or the scheduled time in RFC 3339 format.
	ID string
	// ScheduledAt is the scheduled time in UTC. It is zero for a named run.
	ScheduledAt time.Time
	// NextScheduledAt is the following scheduled time. Only ResolveJobRun sets it.
	NextScheduledAt time.Time
}

func newScheduledJobRun(t time.Time) JobRun {
	return JobRun{ID: t.UTC().Format(time.RFC3339Nano), ScheduledAt: t.UTC()}
}

// ResolveJobRun returns the run for the most recent scheduled time at or before start. To allow for jobs that start
// early, it returns the next run instead if that run is due within a tenth of the interval, up to one minute.
//
// now is the node's wall clock time. It is only used to validate start, and does not affect which run
// is returned. All errors are validation errors that can be shown to the user.
func ResolveJobRun(expression, zone string, start, now time.Time) (JobRun, error) {
	c, err := parseCron(expression)
	if err != nil {
		return JobRun{}, fmt.Errorf("invalid schedule %.100q: %w", expression, err)
	}
	location, err := loadZone(zone)
	if err != nil {
		return JobRun{}, err
	}
	if err := checkStartTime(start, now); err != nil {
		return JobRun{}, err
	}
	latest, next := c.previousAndNextTimes(start, location)
	if next.Sub(start) <= min(next.Sub(latest)/10, maxEarlyStart) {
		latest, next = c.previousAndNextTimes(next, location)
	}
	run := newScheduledJobRun(latest)
	run.NextScheduledAt = next
	return run, nil
}

func checkStartTime(start, now time.Time) error {
	var problem string
	switch {
	case start.IsZero():
		return errors.New("a schedule requires the job's start time")
	case start.Sub(now) > maxStartAheadOfClock:
		problem = fmt.Sprintf("%.0f minutes ahead of", maxStartAheadOfClock.Minutes())
	case now.Sub(start) > maxStartBehindClock:
		problem = fmt.Sprintf("%.0f hours behind", maxStartBehindClock.Hours())
	default:
		return nil
	}
	return fmt.Errorf("start time %s is more than %s the server's clock (%s): check both clocks, or pass the scheduled time as the run ID",
		start.UTC().Format(time.RFC3339), problem, now.UTC().Format(time.RFC3339))
}

// previousAndNextTimes returns the last scheduled time at or before t, and the first one after t. It has to be
// fast, because a StartRun with a schedule is charged as one ordinary request.
func (c cronSchedule) previousAndNextTimes(t time.Time, zone *time.Location) (time.Time, time.Time) {
	var latest, next int64 = math.MinInt64, math.MaxInt64
	target := t.Unix()
	consider := func(at int64) {
		if at > target {
			next = min(next, at)
		} else {
			latest = max(latest, at)
		}
	}
	year, month, dayOfMonth := t.In(zone).Date()
	today := time.Date(year, month, dayOfMonth, 0, 0, 0, 0, time.UTC)
	// A DST transition can move a scheduled time across midnight, so always check the adjacent days.
	for _, date := range []time.Time{today.Add(-day), today, today.Add(day)} {
		c.forEachTimeOnDate(date, zone, consider)
	}
	// These loops end within 8 years, because parseCron rejects dates that never occur.
	for date := today.Add(-2 * day); latest == math.MinInt64; date = date.Add(-day) {
		c.forEachTimeOnDate(date, zone, consider)
	}
	for date := today.Add(2 * day); next == math.MaxInt64; date = date.Add(day) {
		c.forEachTimeOnDate(date, zone, consider)
	}
	return time.Unix(latest, 0).UTC(), time.Unix(next, 0).UTC()
}

// forEachTimeOnDate visits the scheduled Unix times of a local date, which is given as midnight UTC.
//
// If a DST transition skips a scheduled time, the job fires at the transition, unless it is scheduled
// every hour. If a transition repeats a scheduled time, the job fires twice only if c.firesInRepeatedHour is set.
func (c cronSchedule) forEachTimeOnDate(date time.Time, zone *time.Location, visit func(int64)) {
	if !c.matchesDate(date) {
		return
	}
	midnight := date.Unix()
	change := zoneTransitionNear(midnight, zone)
	for minute := range 24 * 60 {
		if !c.hours.has(minute/60) || !c.minutes.has(minute%60) {
			continue
		}
		local := midnight + int64(minute)*60
		before, after := local-change.offsetBefore, local-change.offsetAfter
		occursBefore, occursAfter := before < change.unixTime, after >= change.unixTime
		switch {
		case occursBefore && occursAfter && c.firesInRepeatedHour:
			visit(before)
			visit(after)
		case occursBefore:
			visit(before)
		case occursAfter:
			visit(after)
		case c.hours != allHours:
			visit(change.unixTime)
		}
	}
}
