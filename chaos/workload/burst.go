package workload

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/linearizability/history"
)

// runAcquireBurst runs concurrent acquires and reports whether any succeeded.
func (w *worker) runAcquireBurst(ctx context.Context, step *plan.AcquireBurst) bool {
	session := w.workerSession.sessionForPath(ctx, w.name, step.Path)
	if session == nil {
		return false
	}
	template := plan.Acquire{
		Path: step.Path, Mode: step.Mode, MaxWait: step.MaxWait, Timeout: step.Timeout, HoldFor: step.HoldFor,
		API: plan.APILockHandle, EndAction: plan.EndActionRelease,
	}
	if step.DistinctLocks || step.CloseSession {
		template.EndAction = plan.EndActionKeepGrant
	}
	if step.MaxWait == plan.Forever && (step.DistinctLocks || step.CloseSession || !w.canWaitForever(step.Path, session, 0)) {
		template.MaxWait = lockOrderViolationMaxWait // owners may hold their locks until all requests complete
	}
	var sharedHandle *client.Lock
	rounds := 1
	if step.ShareHandle {
		sharedHandle = session.Lock(step.Path, client.WithMode(client.Mode(step.Mode)))
		template.EndAction, rounds = plan.EndActionRelease, 2
	}
	workers := make([]*worker, step.RequestCount)
	doneChs := make([]chan struct{}, step.RequestCount)
	for i := range doneChs {
		doneChs[i] = make(chan struct{})
	}
	var acquiredCount atomic.Int64
	runConcurrently(workers, func(i int) {
		ownStep := template
		if step.OwnerCount > 0 {
			ownStep.Owner = 1 + i%step.OwnerCount
		}
		if step.RisingPriorities {
			ownStep.Priority = i
		}
		if step.DistinctLocks && !step.ShareHandle {
			ownStep.Path += "-" + itoa(i+1) // a sibling, because a holder of Path would block all locks below it
		}
		workers[i] = &worker{
			clientProcess: w.clientProcess, spec: w.spec, name: w.name + "." + itoa(i+1), workerSession: w.workerSession, sharedHandle: sharedHandle,
		}
		workers[i].onAcquired = sync.OnceFunc(func() { close(doneChs[i]) })
		defer workers[i].onAcquired()
		if step.OwnerCount > 0 && i >= step.OwnerCount { // an owner makes one request at a time
			select {
			case <-doneChs[i-step.OwnerCount]:
			case <-w.deps.HealedCh:
				return
			}
		}
		for range rounds {
			if workers[i].runAcquire(ctx, &ownStep) {
				acquiredCount.Add(1)
			}
		}
	})
	if step.CloseSession {
		w.workerSession.discardSession(ctx, w.name, session, history.OpEndSession)
	}
	runConcurrently(workers, func(i int) {
		member := workers[i]
		member.grantsToReleaseLater = slices.DeleteFunc(member.grantsToReleaseLater, func(tracked *trackedGrant) bool {
			// The grant may belong to a newer session if another worker replaced the shared session before
			// the requests were sent.
			sessionEnded := step.CloseSession && tracked.grant.Session() == session
			if sessionEnded {
				member.validityTracker.checkAndUntrack(tracked)
			}
			return sessionEnded
		})
		member.releaseGrants(ctx, &member.grantsToReleaseLater, 0)
	})
	return acquiredCount.Load() > 0
}

func runConcurrently[T any](items []T, do func(i int)) {
	var wg sync.WaitGroup
	for i := range items {
		wg.Go(func() { do(i) })
	}
	wg.Wait()
}
