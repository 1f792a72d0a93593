package plan

import (
	"time"

	"lockstep/chaos/planfield"
)

// Take requests permits from a rate limiter.
type Take struct {
	// Path, Key and Period identify the limiter. The workload maps Key to an adversarial string.
	Path string
	Key  int
	// The bucket holds Burst permits and refills at Rate permits per Period.
	Rate, Burst, Cost int
	Period            time.Duration
	// Total, if nonzero, is the rate of a second limiter shared by all keys. Each request also consumes
	// one permit from it.
	Total int
	// Wait is how long to wait for permits. If it is zero, the call does not block. If Timeout is
	// nonzero, the call is canceled after that long.
	Wait, Timeout time.Duration
	// Reset makes the step reset the limiter instead of requesting permits.
	Reset bool
}

// Once runs the job at Path unless a run with the same ID has already started.
type Once struct {
	Path string
	// Every is how often the workers move to a new run ID. Back selects the ID that was current that many intervals ago.
	Every time.Duration
	Back  int
	// If Scheduled is set, the job has a cron schedule and its run IDs are timestamps in various formats.
	Scheduled bool
	// Keep is how long the job runs. It then succeeds unless Fails is set.
	Keep  time.Duration
	Fails bool
	// Retry, Rerun and Retention are the options of package once.
	Retry, Rerun bool
	Retention    time.Duration
	// Delete makes the step delete the run record and list the remaining records instead of running the job.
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
