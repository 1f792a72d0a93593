package workload

import (
	"context"
	"slices"

	"lockstep/chaos/plan"
	"lockstep/client"
)

// worker executes a plan.Worker's steps sequentially.
type worker struct {
	*clientProcess
	spec        plan.Worker
	name        string
	sessionSlot *sessionSlot

	// keptGrants are released by later steps, and abandonedGrants are never released. lastGrant is the
	// most recent acquisition, which may no longer be held.
	keptGrants, abandonedGrants []*trackedGrant
	lastGrant                   *trackedGrant
	// releasedGrant is the last grant successfully released by a step with UseAfterRelease, or nil.
	releasedGrant *client.Grant
	// sharedHandle is the lock handle shared by all workers in a burst, or nil.
	sharedHandle *client.Lock
	// onAcquired, if set, notifies the burst that the worker has acquired the lock.
	onAcquired func()
	// lastLease is the last lease requested, unless its secret was handed to another worker.
	lastLease leaseState
	// redisClient is nil until a step needs it.
	redisClient *redisClient
	// versionsByPath maps paths to the versions of the values that the worker last read or wrote.
	versionsByPath map[string]client.Version
	// uniqueCounter is a counter used to generate unique values and secrets.
	uniqueCounter       int
	watchesByID         [maxWatchesPerWorker]*activeWatch
	startedWatchCount   int
	caches              workerCaches
	lastHijackConn      hijackConn
	consecutiveFailures int
}

const (
	maxWatchesPerWorker = 8
	// maxKeptGrants is the maximum number of acquisitions that a worker keeps across steps. The
	// oldest is released first.
	maxKeptGrants = 3
)

func (w *worker) run(ctx context.Context) {
	defer w.stopAllWatches()
	defer w.lastHijackConn.close()
	for iteration := 0; (w.spec.Iterations == 0 || iteration < w.spec.Iterations) && len(w.spec.Steps) > 0; iteration++ {
		if !w.runIteration(ctx) {
			break
		}
	}
	if w.isHealed() {
		w.retryReadSteps(ctx)
		w.redisClient.verifyConnsRespond(ctx)
	}
	w.caches.close()
	w.redisClient.close()
	// A worker that is done early keeps its grants until the safety phase ends, so that faults can
	// affect them.
	select {
	case <-w.deps.HealedCh:
	case <-ctx.Done():
	}
	w.releaseAndVerify(ctx)
}

// runIteration runs all steps once. It returns false when the safety phase is over.
func (w *worker) runIteration(ctx context.Context) bool {
	startTime := w.monoClock.Now()
	for _, step := range w.spec.Steps {
		if !w.sleepUnlessHealed(ctx, step.ThinkTime) {
			return false
		}
		if w.runStep(ctx, step.Action) {
			w.consecutiveFailures = 0
			continue
		}
		w.consecutiveFailures++
		if !w.sleepUnlessHealed(ctx, w.backoffDelay(w.consecutiveFailures)) {
			return false
		}
	}
	if w.monoClock.Now().Sub(startTime) < minBackoff && !w.sleepUnlessHealed(ctx, minBackoff) {
		return false // avoid spinning without advancing virtual time
	}
	if w.spec.Iterations == 0 {
		w.releaseRemainingGrants(ctx)
	}
	return ctx.Err() == nil && !w.isHealed()
}

// releaseRemainingGrants runs between iterations so that grants do not accumulate.
func (w *worker) releaseRemainingGrants(ctx context.Context) {
	w.releaseGrants(ctx, &w.keptGrants, 0)
	w.abandonedGrants = slices.DeleteFunc(w.abandonedGrants, func(tracked *trackedGrant) bool {
		return tracked.grant.Session().Context().Err() != nil || tracked.willExpire && !tracked.grant.Held()
	})
	if slices.ContainsFunc(w.abandonedGrants, func(tracked *trackedGrant) bool { return !tracked.willExpire }) {
		w.sessionSlot.endSession(ctx, w.name)
	}
}

// runStep runs one step and reports whether it made progress.
func (w *worker) runStep(ctx context.Context, action plan.Action) bool {
	switch step := action.(type) {
	case *plan.OpenSession:
		return w.runOpenSession(ctx, step)
	case *plan.Acquire:
		return w.runAcquire(ctx, step)
	case *plan.AcquireAll:
		return w.runAcquireAll(ctx, step)
	case *plan.AcquireBurst:
		return w.runAcquireBurst(ctx, step)
	case *plan.Release:
		return w.runRelease(ctx, step)
	case *plan.Validate:
		return w.runValidate(ctx)
	case *plan.List:
		return w.runList(ctx, step)
	case *plan.Watch:
		w.startWatch(ctx, step)
		return true
	case *plan.Unwatch:
		return w.stopWatch(step.WatchID)
	case *plan.AbandonSession:
		return w.sessionSlot.abandonSession(ctx, w.name)
	case *plan.EndSession:
		return w.sessionSlot.endSession(ctx, w.name)
	case *plan.Revoke:
		return w.runRevoke(ctx, step)
	case *plan.SetRules:
		return w.runSetRules(ctx, step)
	case *plan.GetStatus:
		return w.runGetStatus(ctx, step)
	case *plan.WriteValue:
		return w.runWriteValue(ctx, step)
	case *plan.ReadValue:
		return w.runReadValue(ctx, step)
	case *plan.Campaign:
		return w.runCampaign(ctx, step)
	case *plan.Barrier:
		return w.runBarrier(ctx, step)
	case *plan.Gate:
		return w.runGate(ctx, step)
	case *plan.JoinGroup:
		return w.runJoinGroup(ctx, step)
	case *plan.HijackSession:
		return w.runHijackSession(ctx, step)
	case *plan.SendBadRequests:
		return w.runSendBadRequests(ctx, step)
	case *plan.Lease:
		return w.runLease(ctx, step)
	case *plan.AdoptLease:
		return w.runAdoptLease(ctx, step)
	case *plan.ReuseLeaseSecret:
		return w.runReuseLeaseSecret(ctx, step)
	case *plan.RedisKeys:
		return w.runRedisKeys(ctx, step)
	case *plan.RedisProgram:
		return w.runRedisProgram(ctx, step)
	case *plan.GatewayBurst:
		return w.runGatewayBurst(ctx, step)
	case *plan.HTTPSession:
		return w.runHTTPSession(ctx, step)
	case *plan.TakeRatePermits:
		return w.runTakeRatePermits(ctx, step)
	case *plan.RunOnce:
		return w.runJobOnce(ctx, step)
	case *plan.ProbeWrite:
		return w.runProbeWrite(ctx, step)
	case *plan.Idle:
		return false
	}
	return false
}

func (w *worker) runOpenSession(ctx context.Context, step *plan.OpenSession) bool {
	if !w.sessionSlot.lock(ctx) {
		return false
	}
	defer w.sessionSlot.unlock()
	return w.sessionSlot.openSessionLocked(ctx, w.name, step.TTL, step.Grace) != nil
}
