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
	spec          plan.Worker
	name          string
	workerSession *workerSession

	// grantsToReleaseLater are released by later steps, and abandonedGrants are never released. lastGrant is the
	// most recent acquisition, which may no longer be held.
	grantsToReleaseLater, abandonedGrants []*trackedGrant
	lastGrant                             *trackedGrant
	// releasedGrant is the last grant successfully released by a step with UseAfterRelease, or nil.
	releasedGrant *client.Grant
	// sharedHandle is the lock handle shared by all workers in a burst, or nil.
	sharedHandle *client.Lock
	// onAcquired, if set, notifies the burst that the worker has acquired the lock.
	onAcquired func()
	// lastLease is the last lease requested, unless its secret was handed to another worker.
	lastLease workerLease
	// redisClient is nil until a step needs it.
	redisClient *redisClient
	// versionsByPath maps paths to the versions of the values that the worker last read or wrote.
	versionsByPath      map[string]client.Version
	uniqueStringCounter int
	watchesByID         [maxWatchesPerWorker]*activeWatch
	startedWatchCount   int
	caches              workerCaches
	lastHijackConn      hijackConn
	consecutiveFailures int
}

const (
	maxWatchesPerWorker = 8
	// maxGrantsToReleaseLater is the maximum number of acquisitions that a worker keeps across steps. The
	// oldest is released first.
	maxGrantsToReleaseLater = 3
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
	w.releaseGrants(ctx, &w.grantsToReleaseLater, 0)
	w.abandonedGrants = slices.DeleteFunc(w.abandonedGrants, func(tracked *trackedGrant) bool {
		return tracked.grant.Session().Context().Err() != nil || tracked.willExpire && !tracked.grant.Held()
	})
	if slices.ContainsFunc(w.abandonedGrants, func(tracked *trackedGrant) bool { return !tracked.willExpire }) {
		w.workerSession.endSession(ctx, w.name)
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
	case *plan.UpdateGrant:
		return w.runUpdateGrant(ctx, step)
	case *plan.Release:
		return w.runRelease(ctx, step)
	case *plan.ValidateGrant:
		return w.runValidateGrant(ctx)
	case *plan.List:
		return w.runList(ctx, step)
	case *plan.Watch:
		w.startWatch(ctx, step)
		return true
	case *plan.Unwatch:
		return w.stopWatch(step.WatchID)
	case *plan.AbandonSession:
		return w.workerSession.abandonSession(ctx, w.name)
	case *plan.EndSession:
		return w.workerSession.endSession(ctx, w.name)
	case *plan.Revoke:
		return w.runRevoke(ctx, step)
	case *plan.SetNamespaceRules:
		return w.runSetNamespaceRules(ctx, step)
	case *plan.GetStatus:
		return w.runGetStatus(ctx, step)
	case *plan.WriteValue:
		return w.runWriteValue(ctx, step)
	case *plan.ReadValue:
		return w.runReadValue(ctx, step)
	case *plan.Campaign:
		return w.runCampaign(ctx, step)
	case *plan.EnterBarrier:
		return w.runEnterBarrier(ctx, step)
	case *plan.UseGate:
		return w.runUseGate(ctx, step)
	case *plan.JoinGroup:
		return w.runJoinGroup(ctx, step)
	case *plan.Observe:
		return w.runObserve(ctx, step)
	case *plan.UseLockRecipe:
		return w.runUseLockRecipe(ctx, step)
	case *plan.HijackSession:
		return w.runHijackSession(ctx, step)
	case *plan.SendBadRequests:
		return w.runSendBadRequests(ctx, step)
	case *plan.AcquireLease:
		return w.runAcquireLease(ctx, step)
	case *plan.AdoptLease:
		return w.runAdoptLease(ctx, step)
	case *plan.ReuseLeaseSecret:
		return w.runReuseLeaseSecret(ctx, step)
	case *plan.AcquireRedisKeys:
		return w.runAcquireRedisKeys(ctx, step)
	case *plan.RunRedisProgram:
		return w.runRedisProgram(ctx, step)
	case *plan.GatewayBurst:
		return w.runGatewayBurst(ctx, step)
	case *plan.RunHTTPSession:
		return w.runHTTPSession(ctx, step)
	case *plan.TakeRatePermits:
		return w.runTakeRatePermits(ctx, step)
	case *plan.RunJobOnce:
		return w.runJobOnce(ctx, step)
	case *plan.ProbeWrite:
		return w.runProbeWrite(ctx, step)
	case *plan.Idle:
		return false
	}
	return false
}

func (w *worker) runOpenSession(ctx context.Context, step *plan.OpenSession) bool {
	if !w.workerSession.lockLifecycle(ctx) {
		return false
	}
	defer w.workerSession.unlockLifecycle()
	var options []client.SessionOption
	if step.EnclosingWorker != "" {
		if outer, found := w.deps.Credentials.Find(step.EnclosingWorker); found {
			owner := client.EnclosingOwner{Session: client.SessionID(outer.Session), Owner: plan.TransactionOwner}
			options = append(options, client.WithEnclosingOwners(owner))
		}
	}
	return w.workerSession.openSessionLocked(ctx, w.name, step.TTL, step.Grace, options...) != nil
}
