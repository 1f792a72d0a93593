package workload

import (
	"context"
	"maps"
	"slices"

	"lockstep/chaos/plan"
)

const maxReacquiredLocks = 4

// releaseAndVerify releases all grants and verifies that the locks can be acquired again. It waits for every
// response, so ctx expiring indicates a liveness failure.
func (w *worker) releaseAndVerify(ctx context.Context) {
	w.releaseGrants(ctx, &w.grantsToReleaseLater, 0)
	w.releaseGrants(ctx, &w.abandonedGrants, 0)
	w.workerSession.refCount.Done()
	if w.workerSession.ownerName == w.name {
		select {
		case <-w.workerSession.refCount.zeroCh:
		case <-ctx.Done():
		}
		if s := w.workerSession.liveSession(); s != nil && w.deps.OnSessionIdle != nil && w.isHealed() {
			w.deps.OnSessionIdle(s)
		}
		w.workerSession.endSession(ctx, w.name)
	}
	if ctx.Err() == nil {
		w.reacquireLocks(ctx)
	}
	w.stopAllWatches()
}

// retryReadSteps retries each probe and value read until it succeeds. It skips reads that can keep failing in a
// healthy cluster: guarded reads need a lock, and a staleness limit may be shorter than a round trip.
func (w *worker) retryReadSteps(ctx context.Context) {
	for _, s := range w.spec.Steps {
		if action, ok := s.Action.(*plan.ReadValue); ok && action.GuardTTL == 0 && action.MaxStaleness == 0 {
			w.retryUntilSuccess(ctx, action)
		}
		if action, ok := s.Action.(*plan.ProbeWrite); ok {
			w.retryUntilSuccess(ctx, action)
		}
	}
}

// reacquireLocks acquires and releases the worker's locks in a new session, retrying until it succeeds. Every
// watcher must observe these grants.
func (w *worker) reacquireLocks(ctx context.Context) {
	ws := newWorkerSession(w.clientProcess, w.name)
	w.workerSession = ws
	sizeByPath := w.semaphoreSizes()
	for _, path := range w.pathsToReacquire() {
		step := &plan.Acquire{
			Path: path, Mode: plan.ModeExclusive, Permits: sizeByPath[path], TotalPermits: sizeByPath[path],
			MaxWait: plan.Forever, API: plan.APILockHandle, EndAction: plan.EndActionRelease,
		}
		w.retryUntilSuccess(ctx, step)
	}
	w.verifyWatchesDeliver(ctx)
	ws.endSession(ctx, w.name)
}

// semaphoreSizes returns the size of each semaphore that the worker uses, so that reacquireLocks
// can acquire all permits.
func (w *worker) semaphoreSizes() map[string]int {
	sizeByPath := map[string]int{}
	for _, s := range w.spec.Steps {
		for _, acquire := range s.PerLockAcquires() {
			if acquire.Permits > 0 {
				sizeByPath[acquire.Path] = max(sizeByPath[acquire.Path], acquire.TotalPermits, acquire.Permits)
			}
		}
	}
	return sizeByPath
}

// pathsToReacquire returns the sorted paths of up to maxReacquiredLocks locks that the worker's steps acquire.
func (w *worker) pathsToReacquire() []string {
	used := map[string]bool{}
	for _, s := range w.spec.Steps {
		for _, action := range s.PerLockAcquires() {
			used[action.Path] = true
		}
		if action, ok := s.Action.(*plan.AcquireBurst); ok {
			used[action.Path] = true
		}
	}
	paths := slices.Sorted(maps.Keys(used))
	return paths[:min(len(paths), maxReacquiredLocks)]
}
