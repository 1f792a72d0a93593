package workload

import (
	"context"
	"maps"
	"slices"

	"lockstep/chaos/plan"
)

// maxProbed limits how many locks a worker reacquires at the end of a run.
const maxProbed = 4

// finish releases all grants and verifies that the locks can be acquired again. It waits for every
// response, so ctx expiring indicates a liveness failure.
func (w *worker) finish(ctx context.Context) {
	w.releaseAll(ctx, &w.kept, 0)
	w.releaseAll(ctx, &w.abandoned, 0)
	w.slot.users.Done()
	if w.slot.worker == w.name {
		select {
		case <-w.slot.users.gone:
		case <-ctx.Done():
		}
		if s := w.slot.live(); s != nil && w.deps.IdleSession != nil && w.healed() {
			w.deps.IdleSession(s)
		}
		w.slot.end(ctx, w.name)
	}
	if ctx.Err() == nil {
		w.probe(ctx)
	}
	w.unwatchAll()
}

// readAgain retries each probe and value read until it succeeds. It skips reads that can keep failing in a
// healthy cluster: guarded reads need a lock, and a staleness limit may be shorter than a round trip.
func (w *worker) readAgain(ctx context.Context) {
	for _, s := range w.spec.Steps {
		if a, is := s.Action.(*plan.ReadValue); is && a.GuardTTL == 0 && a.MaxStaleness == 0 {
			w.retryUntilDone(ctx, a)
		}
		if a, is := s.Action.(*plan.ProbeWrite); is {
			w.retryUntilDone(ctx, a)
		}
	}
}

// probe acquires and releases the worker's locks in a new session, retrying until it succeeds. Every
// watcher must observe these grants.
func (w *worker) probe(ctx context.Context) {
	own := newSlot(w.process, w.name)
	w.slot = own
	of := w.permits()
	for _, path := range w.paths() {
		a := &plan.Acquire{
			Path: path, Mode: plan.ModeExclusive, Permits: of[path], TotalPermits: of[path], MaxWait: plan.Forever, API: plan.APILockHandle, EndAction: plan.EndRelease,
		}
		w.retryUntilDone(ctx, a)
	}
	w.awaitWatches(ctx)
	own.end(ctx, w.name)
}

// permits returns the size of each semaphore that the worker uses, so that probe can acquire all permits.
func (w *worker) permits() map[string]int {
	of := map[string]int{}
	for _, s := range w.spec.Steps {
		for _, a := range s.Acquires() {
			if a.Permits > 0 {
				of[a.Path] = max(of[a.Path], a.TotalPermits, a.Permits)
			}
		}
	}
	return of
}

// paths returns the sorted paths of up to maxProbed locks that the worker's steps acquire.
func (w *worker) paths() []string {
	used := map[string]bool{}
	for _, s := range w.spec.Steps {
		for _, a := range s.Acquires() {
			used[a.Path] = true
		}
		if a, is := s.Action.(*plan.AcquireBurst); is {
			used[a.Path] = true
		}
	}
	paths := slices.Sorted(maps.Keys(used))
	return paths[:min(len(paths), maxProbed)]
}
