package plan

import (
	"time"

	"lockstep/chaos/planfield"
)

// Take charges a rate limiter.
type Take struct {
	// Path and Key identify the limiter. The workload turns the number into a hostile string.
	Path string
	Key  int
	// The bucket has Burst permits, and refills with Rate permits per Period.
	Rate, Burst, Cost int
	Period            time.Duration
	// Total, if not 0, also charges one permit of a limiter that all keys share, with this rate.
	Total int
	// Wait is Forever, or 0 to only try. Timeout cancels the call; 0 means never.
	Wait, Timeout time.Duration
	// Reset resets the limiter instead.
	Reset bool
}

// Once runs the job at Path, unless its run ID has started before.
type Once struct {
	Path string
	// All workers get a new run ID at the interval Every. Back selects an earlier one.
	Every time.Duration
	Back  int
	// Scheduled uses a cron schedule and timestamps in several formats instead of names.
	Scheduled bool
	// The job works for Keep, and then succeeds unless Fails is set.
	Keep  time.Duration
	Fails bool
	// Retry, Rerun and Retention are the options of package once.
	Retry, Rerun bool
	Retention    time.Duration
	// Delete deletes the record instead, and lists the remaining ones.
	Delete bool
}

func (a *Take) fields() []planfield.Field {
	return []planfield.Field{
		path("path", &a.Path, "/a"), planfield.Count("key", &a.Key, 0, 1000, 0),
		planfield.Count("rate", &a.Rate, 1, maxPermits, 1),
		planfield.Duration("period", &a.Period, time.Millisecond, maxDuration, time.Second),
		planfield.Count("burst", &a.Burst, 1, maxPermits, 1),
		planfield.Count("cost", &a.Cost, 1, maxPermits, 1),
		planfield.Count("total", &a.Total, 0, maxPermits, 0),
		bound("wait", &a.Wait, 0), planfield.Duration("timeout", &a.Timeout, 0, maxDuration, 0), planfield.Yes("reset", &a.Reset),
	}
}

func (a *Once) fields() []planfield.Field {
	return []planfield.Field{
		path("path", &a.Path, "/job"),
		planfield.Duration("every", &a.Every, time.Millisecond, maxDuration, time.Second),
		planfield.Count("back", &a.Back, 0, 1000, 0), planfield.Yes("scheduled", &a.Scheduled),
		planfield.Duration("keep", &a.Keep, 0, maxDuration, 0), planfield.Yes("fails", &a.Fails),
		planfield.Yes("retry", &a.Retry), planfield.Yes("rerun", &a.Rerun),
		planfield.Duration("retention", &a.Retention, 0, maxDuration, 0), planfield.Yes("delete", &a.Delete),
	}
}
