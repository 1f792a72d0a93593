package plan

import (
	"time"

	"lockstep/chaos/planfield"
)

// TakeRatePermits requests permits from a rate limiter.
type TakeRatePermits struct {
	// Path, Key and Period identify the limiter. The workload maps Key to an adversarial string.
	Path string
	Key  int
	// The bucket holds Burst permits and refills at Rate permits per Period.
	Rate, Burst, Cost int
	Period            time.Duration
	// GlobalRate, if nonzero, is the rate of a second limiter shared by all keys. Each request also consumes
	// one permit from it.
	GlobalRate int
	// MaxWait is how long to wait for permits. If it is zero, the call does not block. If Timeout is
	// nonzero, the call is canceled after that long.
	MaxWait, Timeout time.Duration
	// ResetLimiter makes the step reset the limiter instead of requesting permits.
	ResetLimiter bool
}

// RunOnce runs the job at Path unless a run with the same ID has already started.
type RunOnce struct {
	Path string
	// RunIDInterval is how often the workers move to a new run ID. RunIDLag selects the ID that was current that many intervals ago.
	RunIDInterval time.Duration
	RunIDLag      int
	// If HasCronSchedule is set, the job has a cron schedule and its run IDs are timestamps in various formats.
	HasCronSchedule bool
	// JobDuration is how long the job runs. It then succeeds unless JobFails is set.
	JobDuration time.Duration
	JobFails    bool
	// RetryFailedRun, ForceRerun and Retention are the options of package once.
	RetryFailedRun, ForceRerun bool
	Retention                  time.Duration
	// DeleteRunRecord makes the step delete the run record and list the remaining records instead of running the job.
	DeleteRunRecord bool
}

func (a *TakeRatePermits) fields() []planfield.Field {
	return []planfield.Field{
		pathField("path", &a.Path, "/a"), planfield.Int("key", &a.Key, 0, 1000, 0),
		planfield.Int("rate", &a.Rate, 1, maxPermits, 1),
		planfield.Duration("period", &a.Period, time.Millisecond, maxDuration, time.Second),
		planfield.Int("burst", &a.Burst, 1, maxPermits, 1),
		planfield.Int("cost", &a.Cost, 1, maxPermits, 1),
		planfield.Int("total", &a.GlobalRate, 0, maxPermits, 0),
		durationOrForeverField("wait", &a.MaxWait, 0), planfield.Duration("timeout", &a.Timeout, 0, maxDuration, 0), planfield.Bool("reset", &a.ResetLimiter),
	}
}

func (a *RunOnce) fields() []planfield.Field {
	return []planfield.Field{
		pathField("path", &a.Path, "/job"),
		planfield.Duration("every", &a.RunIDInterval, time.Millisecond, maxDuration, time.Second),
		planfield.Int("back", &a.RunIDLag, 0, 1000, 0), planfield.Bool("scheduled", &a.HasCronSchedule),
		planfield.Duration("keep", &a.JobDuration, 0, maxDuration, 0), planfield.Bool("fails", &a.JobFails),
		planfield.Bool("retry", &a.RetryFailedRun), planfield.Bool("rerun", &a.ForceRerun),
		planfield.Duration("retention", &a.Retention, 0, maxDuration, 0), planfield.Bool("delete", &a.DeleteRunRecord),
	}
}
