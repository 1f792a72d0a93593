package plan

import (
	"math/rand/v2"
	"time"

	"lockstep/chaos/random"
)

// addRateLimitsAndJobs adds rate limits and run-once jobs, each with probability 1/2. Federations always get both,
// on paths that are moved between clusters.
func (g *generator) addRateLimitsAndJobs(r *rand.Rand) {
	limiter, job := random.Pick(r, "/a", "/rates"), "/job"
	always := g.opts.UseAllAPIs
	if g.plan.Settings.Federated() {
		limiter, job = random.Pick(r, "/a", "/s/1"), random.Pick(r, "/a/job", "/s/job{1}")
		always = true
	}
	if always || random.OneIn(r, 2) {
		g.addRateLimitWorkers(r, limiter)
	}
	if always || random.OneIn(r, 2) {
		g.addRunOnceWorkers(r, job)
		g.addBackfillWorker(r, job+"-backfill")
	}
}

// addRateLimitWorkers adds workers that exceed a rate limit. Only key 1 is reconfigured and reset, so the
// oracle can check tight bounds for key 0 and for the total.
func (g *generator) addRateLimitWorkers(r *rand.Rand, path string) {
	base := TakeRatePermits{
		Path: path, Rate: random.Between(r, 1, 3), Period: logUniformTime(r, 500*time.Millisecond, 4*time.Second), Burst: random.Between(r, 1, 4),
	}
	total := random.Between(r, 1, 4)
	for i := range 3 {
		var steps []Action
		for range 6 {
			a := base
			a.Cost = random.Pick(r, 1, 1, a.Burst)
			a.MaxWait = random.Pick(r, 0, 0, a.Period, Forever)
			maybeSet(r, 3, &a.Timeout, logUniformTime(r, 2*time.Millisecond, a.Period))
			maybeSet(r, 3, &a.GlobalRate, total)
			if random.OneIn(r, 3) {
				a.Key = 1
				a.Rate += r.IntN(3)
				a.Burst += r.IntN(3)
				maybeSet(r, 3, &a.Period, time.Second)
				a.ResetLimiter = random.OneIn(r, 5)
			}
			a.Peek = random.OneIn(r, 6)
			steps = append(steps, &a)
		}
		g.addLoopingWorker(r, numberedName("w", 151+i), 600*time.Millisecond, steps...)
	}
}

// addRunOnceWorkers adds workers that compete for the same run IDs, and sometimes an operator who interferes.
func (g *generator) addRunOnceWorkers(r *rand.Rand, path string) {
	base := RunJobOnce{Path: path, RunIDInterval: logUniformTime(r, 500*time.Millisecond, 3*time.Second)}
	maybeSet(r, 3, &base.Retention, logUniformTime(r, base.RunIDInterval, 4*base.RunIDInterval))
	for i := range 3 {
		var steps []Action
		for range 4 {
			a := base
			a.RunIDLag = random.Pick(r, 0, 0, 1, 5)
			a.JobDuration = logUniformTime(r, 10*time.Millisecond, a.RunIDInterval)
			a.HasCronSchedule = random.OneIn(r, 3)
			a.JobFails = random.OneIn(r, 4)
			a.RetryFailedRun = random.OneIn(r, 3)
			steps = append(steps, &a)
		}
		g.addLoopingWorker(r, numberedName("w", 155+i), 1500*time.Millisecond, steps...)
	}
	if random.OneIn(r, 2) {
		rerun, remove := base, base
		rerun.ForceRerun = true
		remove.DeleteRunRecord = true
		g.addLoopingWorker(r, "w158", 5*time.Second, &rerun, &remove, &Revoke{Path: path, Immediate: random.OneIn(r, 2)})
	}
	if !random.OneIn(r, 3) {
		prune := base
		prune.Prune = true
		g.addLoopingWorker(r, "w159", 8*time.Second, &prune)
	}
}

// addBackfillWorker adds a worker that backfills a run between a job's floor and its oldest record, which
// moves the floor to the new record. The next call reads the floor, and its run is usually too old to start.
// The job has its own path, because other workers would fill the gap first.
func (g *generator) addBackfillWorker(r *rand.Rand, path string) {
	const interval = 200 * time.Millisecond
	runWithLag := func(lag int) Action {
		return &RunJobOnce{Path: path, RunIDInterval: interval, RunIDLag: lag, HasCronSchedule: true}
	}
	prune := &RunJobOnce{Path: path, RunIDInterval: interval, Prune: true}
	g.plan.Workers = append(g.plan.Workers, Worker{Client: random.Pick(r, g.plan.Clients()...), Name: "w154", Steps: []Step{
		{ThinkTime: 10 * interval, Action: runWithLag(0)},
		{Action: runWithLag(random.Between(r, 2, 8))},
		{Action: runWithLag(random.Between(r, 8, 30))},
		{Action: prune},
	}})
}
