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
	// Peek makes the step read the limiter before it requests permits.
	Peek bool
}

// RunJobOnce runs the job at Path unless a run with the same ID has already started.
type RunJobOnce struct {
	Path string
	// RunIDInterval is how often the workers move to a new run ID. RunIDLag selects the ID that was
	// current that many intervals ago.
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
	// DeleteRunRecord makes the step delete the run record and list the remaining records instead
	// of running the job.
	DeleteRunRecord bool
	// Prune makes the step prune the job's scheduled runs instead of running the job.
	Prune bool
}

func (p *TakeRatePermits) fields() []planfield.Field {
	return []planfield.Field{
		pathField("path", &p.Path, "/a"), planfield.Int("key", &p.Key, 0, 1000, 0),
		planfield.Int("rate", &p.Rate, 1, maxPermits, 1),
		planfield.Duration("period", &p.Period, time.Millisecond, maxDurationFieldValue, time.Second),
		planfield.Int("burst", &p.Burst, 1, maxPermits, 1),
		planfield.Int("cost", &p.Cost, 1, maxPermits, 1),
		planfield.Int("total", &p.GlobalRate, 0, maxPermits, 0),
		durationOrForeverField("wait", &p.MaxWait, 0), planfield.Duration("timeout", &p.Timeout, 0, maxDurationFieldValue, 0),
		planfield.Bool("reset", &p.ResetLimiter), planfield.Bool("peek", &p.Peek),
	}
}

func (o *RunJobOnce) fields() []planfield.Field {
	return []planfield.Field{
		pathField("path", &o.Path, "/job"),
		planfield.Duration("every", &o.RunIDInterval, time.Millisecond, maxDurationFieldValue, time.Second),
		planfield.Int("back", &o.RunIDLag, 0, 1000, 0), planfield.Bool("scheduled", &o.HasCronSchedule),
		planfield.Duration("keep", &o.JobDuration, 0, maxDurationFieldValue, 0), planfield.Bool("fails", &o.JobFails),
		planfield.Bool("retry", &o.RetryFailedRun), planfield.Bool("rerun", &o.ForceRerun),
		planfield.Duration("retention", &o.Retention, 0, maxDurationFieldValue, 0), planfield.Bool("delete", &o.DeleteRunRecord),
		planfield.Bool("prune", &o.Prune),
	}
}
