package workload

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"lockstep/chaos/plan"
)

// tour verifies that every API can acquire free locks through every healed node. It tests one node at
// a time, using a client configured with only that node. It retries until ctx is done, so failures
// show up as liveness violations.
func (p *process) tour(ctx context.Context) {
	if !p.cfg.Plan.Settings.FinalAPICheck || p.deps.Tours == nil || ctx.Err() != nil || !p.deps.Tours() {
		return
	}
	deps := p.deps
	deps.Healed, deps.Orders, deps.Idle = nil, nil, nil // the tour must not be interrupted
	deps.Rand = rand.New(rand.NewPCG(p.cfg.Plan.Seed, 0))
	first, hangsUp := p.draw(len(p.nodes)), len(plan.ActionsOfType[*plan.Lease](p.cfg.Plan))+len(plan.ActionsOfType[*plan.GatewayBurst](p.cfg.Plan)) > 0
	for _, node := range slices.Concat(p.nodes[first:], p.nodes[:first]) {
		if ctx.Err() != nil || !p.deps.Serves(node) {
			continue
		}
		visiting, leave := context.WithCancel(ctx)
		go func() {
			defer leave()
			for p.deps.Serves(node) {
				if !p.sleep(visiting, time.Second) {
					return
				}
			}
		}()
		visitor := newProcess(p.cfg, deps, node)
		visitor.run(visiting, func() { visitor.visit(visiting, hangsUp) })
		leave()
		hangsUp = false
	}
}

// visit tests one node. It first creates contention with requests that time out. It then requires each
// API to acquire one of the plan's locks, and the Redis client to acquire every key.
func (p *process) visit(ctx context.Context, hangsUp bool) {
	keys, locks := p.cfg.Plan.RedisKeysAndLockPaths()
	short := p.fewTrips()
	rivals := callersOf(func() string { return plan.RedisKeyPath(0) }, short, short)
	for range 3 {
		rivals = append(rivals, &plan.RedisKeys{KeyCount: 1, TTL: time.Second, MaxWait: 4 * short, Timeout: 2 * short, Cycles: 2})
	}
	together(rivals, func(i int) { p.asGuest(ctx, func(w *worker) { w.do(ctx, rivals[i]) }) })
	callers := callersOf(func() string { return locks[p.draw(len(locks))] }, time.Minute, 0)
	for _, number := range keys {
		callers = append(callers, &plan.RedisKeys{FirstKey: number, KeyCount: 1, TTL: time.Second, Timeout: leaseTimeout, Cycles: 1, UseScript: true})
	}
	together(callers, func(i int) { p.asGuest(ctx, func(w *worker) { w.retryUntilDone(ctx, callers[i]) }) })
	if hangsUp {
		p.asGuest(ctx, func(w *worker) { w.awaitWithdrawal(ctx) })
		p.asGuest(ctx, func(w *worker) { w.outwaitHangUp(ctx) })
	}
}

// callersOf returns one acquire step for each API that supports waiting for a lock.
func callersOf(path func() string, wait, keep time.Duration) []plan.Action {
	return []plan.Action{
		&plan.Acquire{Path: path(), Mode: plan.ModeExclusive, MaxWait: wait, KeepFor: keep, API: plan.APILockHandle, EndAction: plan.EndRelease},
		&plan.Lease{Locks: exclusive(path()), TTL: leaseTimeout, MaxWait: wait, KeepFor: keep},
		&plan.Lease{Locks: exclusive(path()), TTL: leaseTimeout, MaxWait: wait, KeepFor: keep, UseHTTP: true},
		&plan.HTTPSession{Path: path(), Mode: plan.ModeExclusive, MaxWait: wait, KeepFor: keep, Cycles: 1, FollowEvents: true},
	}
}

func exclusive(path string) []plan.LockRequest {
	return []plan.LockRequest{{Path: path, Mode: plan.ModeExclusive}}
}

// awaitWithdrawal disconnects a queued caller that has no secret and checks that the lock becomes available. It
// retries until that happens, because only the gateway can withdraw the request and it makes a single attempt.
func (w *worker) awaitWithdrawal(ctx context.Context) {
	locks := exclusive("/hang-up")
	for noticed := time.Second; ; noticed = 3 * time.Second {
		held := w.leaseUseOf(&plan.Lease{Locks: locks, TTL: 2 * leaseTimeout, MaxWait: plan.Forever})
		if !w.acquireLease(ctx, &held, 2*leaseTimeout) {
			return
		}
		w.lease(ctx, &plan.Lease{Locks: locks, TTL: leaseTimeout, MaxWait: plan.Forever, Timeout: noticed, UseHTTP: true, NoSecret: true})
		w.sleep(ctx, noticed)
		w.releaseLease(ctx, held)
		if w.lease(ctx, &plan.Lease{Locks: locks, TTL: leaseTimeout, MaxWait: time.Second}) {
			return
		}
	}
}

// outwaitHangUp acquires a lock after an HTTP waiter has disconnected. If the gateway still claimed
// the lock for that waiter, it would be blocked for an hour.
func (w *worker) outwaitHangUp(ctx context.Context) {
	const path, noticed = "/hang-up", 4 * time.Second
	held := w.leaseUseOf(&plan.Lease{Locks: exclusive(path), TTL: 4 * noticed})
	if !w.acquireLease(ctx, &held, noticed) {
		return
	}
	w.lease(ctx, &plan.Lease{Locks: exclusive(path), TTL: time.Hour, MaxWait: plan.Forever, Timeout: maxPause, UseHTTP: true})
	w.sleep(ctx, noticed)
	w.releaseLease(ctx, held)
	w.retryUntilDone(ctx, &plan.Lease{Locks: exclusive(path), TTL: leaseTimeout, MaxWait: plan.Forever, UseHTTP: true})
}

// asGuest calls do with a temporary worker that is not part of the plan.
func (p *process) asGuest(ctx context.Context, do func(*worker)) {
	name := p.extraWorkerName()
	w := &worker{process: p, name: name, slot: newSlot(p, name)}
	w.slot.secret = true
	do(w)
	w.redis.close()
	w.slot.end(ctx, name)
}

// retryUntilDone retries a step until it succeeds or ctx is done.
func (w *worker) retryUntilDone(ctx context.Context, a plan.Action) {
	for tries := 0; !w.do(ctx, a); tries++ {
		if !w.sleep(ctx, w.backoff(tries)) {
			return
		}
	}
}
