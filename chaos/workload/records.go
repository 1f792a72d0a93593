package workload

import (
	"context"
	"errors"
	"strings"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/client/once"
	"lockstep/client/ratelimit"
	"lockstep/linearizability/history"
	"lockstep/transport/clocks"
)

var (
	errRateLimited = errors.New("the rate limit denied the request")
	errJobFailed   = errors.New("the job failed")
)

func (w *worker) runTakeRatePermits(ctx context.Context, step *plan.TakeRatePermits) bool {
	if step.Timeout > 0 { // a deadline would shorten the wait instead of canceling it
		var cancel context.CancelFunc
		ctx, cancel = clocks.WithTimeout(ctx, w.monoClock, step.Timeout, context.Canceled)
		defer cancel()
	}
	key := "../\x00/" + itoa(step.Key)
	limiter := ratelimit.New(w.client, step.Path, step.Rate, step.Period, ratelimit.WithBurst(step.Burst)).ForKey(key)
	charges := []ratelimit.Charge{limiter.Cost(step.Cost)}
	limits := []history.RateLimit{
		{Path: step.Path, Key: key, Rate: uint64(step.Rate), Period: step.Period, Burst: uint64(step.Burst), Cost: uint64(step.Cost)},
	}
	if step.ResetLimiter {
		op := w.recordCall(history.Call{Worker: w.name, Operation: history.OpResetLimiter, Path: step.Path, Limits: history.ListOf(limits...)})
		return w.recordOutcome(op, history.OpResetLimiter, limiter.Reset(ctx))
	}
	if step.Peek {
		op := w.recordCall(history.Call{Worker: w.name, Operation: history.OpPeekLimiter, Path: step.Path, Limits: history.ListOf(limits...)})
		_, err := limiter.Peek(ctx) // the traffic log records the result
		w.recordOutcome(op, history.OpPeekLimiter, err)
	}
	if step.GlobalRate > 0 {
		charges = append(charges, ratelimit.New(w.client, step.Path, step.GlobalRate, time.Second).Cost(1))
		limits = append(limits, history.RateLimit{
			Path: step.Path, Rate: uint64(step.GlobalRate), Period: time.Second, Burst: uint64(step.GlobalRate), Cost: 1,
		})
	}
	wait := step.MaxWait
	if wait == plan.Forever {
		wait = ratelimit.Forever
	}
	op := w.recordCall(history.Call{
		Worker: w.name, Operation: history.OpTakePermits, Path: step.Path, Limits: history.ListOf(limits...),
		Wait: step.MaxWait, Timeout: step.Timeout,
	})
	result, err := ratelimit.TakeAll(ctx, wait, charges...)
	if err == nil && !result.Allowed {
		err = errRateLimited
	}
	return w.recordOutcome(op, history.OpTakePermits, err)
}

func (w *worker) runJobOnce(ctx context.Context, step *plan.RunJobOnce) bool {
	ctx, cancel := w.withRandomTimeout(ctx, step.JobDuration+recipeTimeout)
	defer cancel()
	runNumber := max(int(w.deps.Now()/step.RunIDInterval)-step.RunIDLag, 0)
	call := history.Call{
		Worker: w.name, Operation: history.OpRunOnce, Path: step.Path, Data: "v" + itoa(runNumber),
		Retry: step.RetryFailedRun, Rerun: step.ForceRerun, TTL: step.Retention,
	}
	// Backfill the last twelve hours, so that even a short test has many scheduled runs.
	scheduled := w.deps.Clocks.Wall().UTC().Truncate(time.Hour).Add(time.Duration(runNumber%720-720) * time.Minute)
	if step.HasCronSchedule {
		call.Data = scheduled.Format(time.RFC3339)
	}
	if step.DeleteRunRecord {
		return w.deleteJobRun(ctx, call)
	}
	if step.Prune { // not recorded as a deletion, because pruned runs must never run again
		_, err := once.Prune(ctx, w.client, step.Path, once.PruneOptions{})
		return err == nil
	}
	options := []once.Option{once.WithRetention(step.Retention)}
	if step.RetryFailedRun {
		options = append(options, once.WithRetry())
	}
	if step.ForceRerun {
		options = append(options, once.WithRerun())
	}
	job, op := w.newSelfRecordingJob(ctx, step, call), w.recordCall(call)
	var err error
	switch {
	case !step.HasCronSchedule:
		_, err = once.Do(ctx, w.client, step.Path, call.Data, job, options...)
	case w.randIntN(2) == 0:
		local := scheduled.In(time.FixedZone("", 1800*(w.randIntN(5)-2))).Format("2006-01-02T15:04:05.000-07:00")
		_, err = once.Do(ctx, w.client, step.Path, strings.Replace(local, "T", " ", w.randIntN(2)), job, options...)
	default:
		start := scheduled.Add(time.Duration(w.randIntN(55)-5) * time.Second)
		options = append(options, once.WithLock(client.WithWait(time.Hour))) // by default, a backfill does not wait
		_, err = once.DoScheduled(ctx, w.client, step.Path, once.Schedule{Cron: "* * * * *", TimeZone: "UTC", StartTime: start}, job, options...)
	}
	return w.recordOutcome(op, call.Operation, err)
}

// newSelfRecordingJob returns a job that records its execution. It deliberately returns nil when interrupted, which is
// a common application bug.
func (w *worker) newSelfRecordingJob(callerCtx context.Context, step *plan.RunJobOnce, run history.Call) once.Job {
	return func(ctx context.Context, g *client.Grant) (err error) {
		op := w.recordCall(history.Call{
			Worker: w.name + ".1", Operation: history.OpExecuteJob, Path: run.Path, Data: run.Data, Token: uint64(g.Token()),
		})
		stop := w.trackRecipeGrant(g)
		w.sleepUnlessHealed(ctx, step.JobDuration)
		stop()
		if step.JobFails {
			err = errJobFailed
		}
		outcome := err
		if ctx.Err() != nil && callerCtx.Err() == nil {
			outcome = context.Cause(ctx)
		}
		w.recordOutcome(op, history.OpExecuteJob, outcome)
		return err
	}
}

func (w *worker) deleteJobRun(ctx context.Context, call history.Call) bool {
	call.Operation = history.OpDeleteRun
	op := w.recordCall(call)
	_, err := once.Delete(ctx, w.client, call.Path, call.Data)
	w.recordOutcome(op, call.Operation, err)
	_, _, err = once.List(ctx, w.client, "/", client.ReadPageSize(8)) // the traffic log records the results
	return err == nil
}
