package workload

import (
	"context"
	"slices"

	"lockstep/chaos/plan"
	"lockstep/client"
)

// worker executes a plan.Worker's steps sequentially.
type worker struct {
	*process
	spec plan.Worker
	name string
	slot *slot

	// kept holds acquisitions for later steps to release, and abandoned holds those that are never
	// released. last is the most recent acquisition, which may no longer be held.
	kept, abandoned []*heldLock
	last            *heldLock
	// released is the last successfully released grant from a Late step, or nil.
	released *client.Grant
	// shared is the lock handle shared by all workers in a burst, or nil.
	shared *client.Lock
	// acquired, if set, notifies the burst that the worker has acquired the lock.
	acquired func()
	// old is the last lease requested, unless its secret was handed to another worker.
	old leaseUse
	// redis is the worker's Redis client. It is nil until a step needs it.
	redis *redisClient
	// versions maps paths to the versions of the values that the worker last read or wrote.
	versions map[string]client.Version
	// written is a counter used to generate unique values and secrets.
	written int
	watches [maxSlots]*activeWatch
	begun   int // number of watches started
	caches  caches
	// theft is the connection opened by the most recent HijackSession step.
	theft hijackConn
	// idle counts consecutive unsuccessful steps.
	idle int
}

const (
	// maxSlots is the number of watch slots of a worker.
	maxSlots = 8
	// maxKept is the maximum number of acquisitions that a worker keeps across steps. The oldest is released first.
	maxKept = 3
)

func (w *worker) run(ctx context.Context) {
	defer w.unwatchAll()
	defer w.theft.end()
	for round := 0; (w.spec.Iterations == 0 || round < w.spec.Iterations) && len(w.spec.Steps) > 0; round++ {
		if !w.round(ctx) {
			break
		}
	}
	if w.healed() {
		w.readAgain(ctx)
		w.redis.awaitReplies(ctx)
	}
	w.caches.close()
	w.redis.close()
	// A worker that is done early keeps its grants until the safety phase ends, so that faults can
	// affect them.
	select {
	case <-w.deps.Healed:
	case <-ctx.Done():
	}
	w.finish(ctx)
}

// round runs all steps once. It returns false when the safety phase is over.
func (w *worker) round(ctx context.Context) bool {
	began := w.mono.Now()
	for _, s := range w.spec.Steps {
		if !w.pause(ctx, s.ThinkTime) {
			return false
		}
		if w.do(ctx, s.Action) {
			w.idle = 0
			continue
		}
		w.idle++
		if !w.pause(ctx, w.backoff(w.idle)) {
			return false
		}
	}
	if w.mono.Now().Sub(began) < minPause && !w.pause(ctx, minPause) {
		return false // avoid spinning without advancing virtual time
	}
	if w.spec.Iterations == 0 {
		w.clear(ctx)
	}
	return ctx.Err() == nil && !w.healed()
}

// clear releases leftover grants between rounds so that they do not accumulate.
func (w *worker) clear(ctx context.Context) {
	w.releaseAll(ctx, &w.kept, 0)
	w.abandoned = slices.DeleteFunc(w.abandoned, func(h *heldLock) bool {
		return h.grant.Session().Context().Err() != nil || h.timed && !h.grant.Held()
	})
	if slices.ContainsFunc(w.abandoned, func(h *heldLock) bool { return !h.timed }) {
		w.slot.end(ctx, w.name)
	}
}

// do runs one step and reports whether it made progress.
func (w *worker) do(ctx context.Context, action plan.Action) bool {
	switch a := action.(type) {
	case *plan.OpenSession:
		return w.open(ctx, a)
	case *plan.Acquire:
		return w.acquire(ctx, a)
	case *plan.AcquireAll:
		return w.acquireAll(ctx, a)
	case *plan.AcquireBurst:
		return w.burst(ctx, a)
	case *plan.Release:
		return w.releaseKept(ctx, a)
	case *plan.Validate:
		return w.validateLast(ctx)
	case *plan.List:
		return w.list(ctx, a)
	case *plan.Watch:
		w.watch(ctx, a)
		return true
	case *plan.Unwatch:
		return w.unwatch(a.WatchID)
	case *plan.AbandonSession:
		return w.slot.abandon(ctx, w.name)
	case *plan.EndSession:
		return w.slot.end(ctx, w.name)
	case *plan.Revoke:
		return w.revoke(ctx, a)
	case *plan.SetRules:
		return w.change(ctx, a)
	case *plan.GetStatus:
		return w.askStatus(ctx, a)
	case *plan.WriteValue:
		return w.write(ctx, a)
	case *plan.ReadValue:
		return w.read(ctx, a)
	case *plan.Campaign:
		return w.campaign(ctx, a)
	case *plan.Barrier:
		return w.barrier(ctx, a)
	case *plan.Gate:
		return w.gate(ctx, a)
	case *plan.JoinGroup:
		return w.join(ctx, a)
	case *plan.HijackSession:
		return w.steal(ctx, a)
	case *plan.SendBadRequests:
		return w.misbehave(ctx, a)
	case *plan.Lease:
		return w.lease(ctx, a)
	case *plan.AdoptLease:
		return w.inherit(ctx, a)
	case *plan.ReuseLeaseSecret:
		return w.reuse(ctx, a)
	case *plan.RedisKeys:
		return w.keys(ctx, a)
	case *plan.RedisProgram:
		return w.program(ctx, a)
	case *plan.GatewayBurst:
		return w.rush(ctx, a)
	case *plan.HTTPSession:
		return w.httpSession(ctx, a)
	case *plan.TakeRatePermits:
		return w.takePermits(ctx, a)
	case *plan.RunOnce:
		return w.runOnce(ctx, a)
	case *plan.ProbeWrite:
		return w.sendProbe(ctx, a)
	case *plan.Idle:
		return false
	}
	return false
}

func (w *worker) open(ctx context.Context, a *plan.OpenSession) bool {
	if !w.slot.take(ctx) {
		return false
	}
	defer w.slot.free()
	return w.slot.open(ctx, w.name, a.TTL, a.Grace) != nil
}
