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
	errDenied    = errors.New("the rate limit denied the request")
	errJobFailed = errors.New("the job failed")
)

func (w *worker) takePermits(ctx context.Context, a *plan.TakeRatePermits) bool {
	if a.Timeout > 0 { // a deadline would shorten the wait instead of canceling it
		var cancel context.CancelFunc
		ctx, cancel = clocks.WithTimeout(ctx, w.mono, a.Timeout, context.Canceled)
		defer cancel()
	}
	key := "../\x00/" + itoa(a.Key)
	limiter := ratelimit.New(w.client, a.Path, a.Rate, a.Period, ratelimit.WithBurst(a.Burst)).ForKey(key)
	charges := []ratelimit.Charge{limiter.Cost(a.Cost)}
	limits := []history.RateLimit{
		{Path: a.Path, Key: key, Rate: uint64(a.Rate), Period: a.Period, Burst: uint64(a.Burst), Cost: uint64(a.Cost)},
	}
	if a.Reset {
		op := w.call(history.Call{Worker: w.name, Operation: history.OpResetLimiter, Path: a.Path, Limits: history.ListOf(limits...)})
		return w.concluded(op, history.OpResetLimiter, limiter.Reset(ctx))
	}
	if a.AllKeysRate > 0 {
		charges = append(charges, ratelimit.New(w.client, a.Path, a.AllKeysRate, time.Second).Cost(1))
		limits = append(limits, history.RateLimit{Path: a.Path, Rate: uint64(a.AllKeysRate), Period: time.Second, Burst: uint64(a.AllKeysRate), Cost: 1})
	}
	wait := a.MaxWait
	if wait == plan.Forever {
		wait = ratelimit.Forever
	}
	op := w.call(history.Call{
		Worker: w.name, Operation: history.OpTakePermits, Path: a.Path, Limits: history.ListOf(limits...), Wait: a.MaxWait, Timeout: a.Timeout,
	})
	result, err := ratelimit.TakeAll(ctx, wait, charges...)
	if err == nil && !result.Allowed {
		err = errDenied
	}
	return w.concluded(op, history.OpTakePermits, err)
}

func (w *worker) runOnce(ctx context.Context, a *plan.RunOnce) bool {
	ctx, cancel := w.withPatience(ctx, a.JobDuration+recipeTimeout)
	defer cancel()
	number := max(int(w.deps.Now()/a.RunIDInterval)-a.IntervalsAgo, 0)
	call := history.Call{
		Worker: w.name, Operation: history.OpRunOnce, Path: a.Path, Data: "v" + itoa(number), Retry: a.Retry, Rerun: a.Rerun, TTL: a.Retention,
	}
	// Backfill the last twelve hours, so that even a short test has many scheduled runs.
	scheduled := w.deps.Clocks.Wall().UTC().Truncate(time.Hour).Add(time.Duration(number%720-720) * time.Minute)
	if a.Scheduled {
		call.Data = scheduled.Format(time.RFC3339)
	}
	if a.Delete {
		return w.deleteRun(ctx, call)
	}
	options := []once.Option{once.WithRetention(a.Retention)}
	if a.Retry {
		options = append(options, once.WithRetry())
	}
	if a.Rerun {
		options = append(options, once.WithRerun())
	}
	job, op := w.job(ctx, a, call), w.call(call)
	var err error
	switch {
	case !a.Scheduled:
		_, err = once.Do(ctx, w.client, a.Path, call.Data, job, options...)
	case w.draw(2) == 0:
		local := scheduled.In(time.FixedZone("", 1800*(w.draw(5)-2))).Format("2006-01-02T15:04:05.000-07:00")
		_, err = once.Do(ctx, w.client, a.Path, strings.Replace(local, "T", " ", w.draw(2)), job, options...)
	default:
		start := scheduled.Add(time.Duration(w.draw(55)-5) * time.Second)
		options = append(options, once.WithLock(client.WithWait(time.Hour))) // by default, a backfill does not wait
		_, err = once.DoScheduled(ctx, w.client, a.Path, once.Schedule{Cron: "* * * * *", TimeZone: "UTC", Start: start}, job, options...)
	}
	return w.concluded(op, call.Operation, err)
}

// job returns a job that records its execution. It deliberately returns nil when interrupted, which is
// a common application bug.
func (w *worker) job(caller context.Context, a *plan.RunOnce, run history.Call) once.Job {
	return func(ctx context.Context, g *client.Grant) (err error) {
		op := w.call(history.Call{Worker: w.name + ".1", Operation: history.OpExecuteJob, Path: run.Path, Data: run.Data, Token: uint64(g.Token())})
		stop := w.occupy(g)
		w.pause(ctx, a.JobDuration)
		stop()
		if a.JobFails {
			err = errJobFailed
		}
		outcome := err
		if ctx.Err() != nil && caller.Err() == nil {
			outcome = context.Cause(ctx)
		}
		w.concluded(op, history.OpExecuteJob, outcome)
		return err
	}
}

func (w *worker) deleteRun(ctx context.Context, call history.Call) bool {
	call.Operation = history.OpDeleteRun
	op := w.call(call)
	_, err := once.Delete(ctx, w.client, call.Path, call.Data)
	w.concluded(op, call.Operation, err)
	_, _, err = once.List(ctx, w.client, "/", client.ReadPageSize(8)) // the traffic log records the results
	return err == nil
}
