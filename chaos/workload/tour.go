package workload

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"lockstep/chaos/plan"
)

// tour shows that each kind of caller gets free locks through each healed node. It retries for as
// long as ctx lasts, so the liveness oracle reports a failure. It visits one node after the other,
// with a client that knows no other.
func (p *process) tour(ctx context.Context) {
	if !p.cfg.Plan.Settings.Tour || p.deps.Tours == nil || ctx.Err() != nil || !p.deps.Tours() {
		return
	}
	deps := p.deps
	deps.Healed, deps.Orders, deps.Idle = nil, nil, nil // nothing cuts the steps of a visitor short
	deps.Rand = rand.New(rand.NewPCG(p.cfg.Plan.Seed, 0))
	first, hangsUp := p.draw(len(p.nodes)), len(plan.Actions[*plan.Lease](p.cfg.Plan))+len(plan.Actions[*plan.Rush](p.cfg.Plan)) > 0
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

// visit lets callers compete for a lock and give up. Then each must get a lock of the plan, and the Redis client all keys.
func (p *process) visit(ctx context.Context, hangsUp bool) {
	keys, locks := p.cfg.Plan.KeysAndLocks()
	short := p.fewTrips()
	rivals := callersOf(func() string { return plan.KeyPath(0) }, short, short)
	for range 3 {
		rivals = append(rivals, &plan.Keys{Count: 1, TTL: time.Second, Wait: 4 * short, Timeout: 2 * short, Times: 2})
	}
	together(rivals, func(i int) { p.asGuest(ctx, func(w *worker) { w.do(ctx, rivals[i]) }) })
	callers := callersOf(func() string { return locks[p.draw(len(locks))] }, time.Minute, 0)
	for _, number := range keys {
		callers = append(callers, &plan.Keys{First: number, Count: 1, TTL: time.Second, Timeout: leaseTimeout, Times: 1, Script: true})
	}
	together(callers, func(i int) { p.asGuest(ctx, func(w *worker) { w.insist(ctx, callers[i]) }) })
	if hangsUp {
		p.asGuest(ctx, func(w *worker) { w.awaitWithdrawal(ctx) })
		p.asGuest(ctx, func(w *worker) { w.outwaitHangUp(ctx) })
	}
}

// callersOf returns a step for each kind of caller that can wait.
func callersOf(path func() string, wait, keep time.Duration) []plan.Action {
	return []plan.Action{
		&plan.Acquire{Path: path(), Mode: plan.Exclusive, Wait: wait, Keep: keep, Through: plan.Handle, End: plan.EndRelease},
		&plan.Lease{Locks: exclusive(path()), TTL: leaseTimeout, Wait: wait, Keep: keep},
		&plan.Lease{Locks: exclusive(path()), TTL: leaseTimeout, Wait: wait, Keep: keep, HTTP: true},
		&plan.HTTPSession{Path: path(), Mode: plan.Exclusive, Wait: wait, Keep: keep, Times: 1, Follows: true},
	}
}

func exclusive(path string) []plan.LockRequest {
	return []plan.LockRequest{{Path: path, Mode: plan.Exclusive}}
}

// awaitWithdrawal lets a caller without a secret hang up in a queue, until the lock is free at once afterwards. Nobody but the
// gateway can withdraw that request, and the gateway tries only once.
func (w *worker) awaitWithdrawal(ctx context.Context) {
	locks := exclusive("/hang-up")
	for noticed := time.Second; ; noticed = 3 * time.Second {
		held := w.leaseUseOf(&plan.Lease{Locks: locks, TTL: 2 * leaseTimeout, Wait: plan.Forever})
		if !w.acquireLease(ctx, &held, 2*leaseTimeout) {
			return
		}
		w.lease(ctx, &plan.Lease{Locks: locks, TTL: leaseTimeout, Wait: plan.Forever, Timeout: noticed, HTTP: true, NoSecret: true})
		w.sleep(ctx, noticed)
		w.releaseLease(ctx, held)
		if w.lease(ctx, &plan.Lease{Locks: locks, TTL: leaseTimeout, Wait: time.Second}) {
			return
		}
	}
}

// outwaitHangUp gets a lock for which an HTTP caller has stopped waiting. A gateway that still claimed it would block it for an hour.
func (w *worker) outwaitHangUp(ctx context.Context) {
	const path, noticed = "/hang-up", 4 * time.Second
	held := w.leaseUseOf(&plan.Lease{Locks: exclusive(path), TTL: 4 * noticed})
	if !w.acquireLease(ctx, &held, noticed) {
		return
	}
	w.lease(ctx, &plan.Lease{Locks: exclusive(path), TTL: time.Hour, Wait: plan.Forever, Timeout: maxPause, HTTP: true})
	w.sleep(ctx, noticed)
	w.releaseLease(ctx, held)
	w.insist(ctx, &plan.Lease{Locks: exclusive(path), TTL: leaseTimeout, Wait: plan.Forever, HTTP: true})
}

// asGuest calls do with a worker outside the plan.
func (p *process) asGuest(ctx context.Context, do func(*worker)) {
	name := p.hand()
	w := &worker{process: p, name: name, slot: newSlot(p, name)}
	w.slot.secret = true
	do(w)
	w.redis.close()
	w.slot.end(ctx, name)
}

// insist repeats a step until it succeeds or ctx ends.
func (w *worker) insist(ctx context.Context, a plan.Action) {
	for tries := 0; !w.do(ctx, a); tries++ {
		if !w.sleep(ctx, w.backoff(tries)) {
			return
		}
	}
}
