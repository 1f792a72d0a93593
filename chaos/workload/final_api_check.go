package workload

import (
	"context"
	"math/rand/v2"
	"slices"
	"time"

	"lockstep/chaos/plan"
)

// runFinalAPICheck verifies that every API can acquire free locks through every healed node. It tests one node at
// a time, using a client configured with only that node. It retries until ctx is done, so failures
// show up as liveness violations.
func (p *clientProcess) runFinalAPICheck(ctx context.Context) {
	if !p.cfg.Plan.Settings.FinalAPICheck || p.deps.RunsFinalAPICheck == nil || ctx.Err() != nil || !p.deps.RunsFinalAPICheck() {
		return
	}
	p.withTempWorker(ctx, func(w *worker) { w.checkLeaseWithoutTTL(ctx) })
	deps := p.deps
	deps.HealedCh, deps.Commands, deps.OnClientIdle = nil, nil, nil // the check must not be interrupted
	deps.Rand = rand.New(rand.NewPCG(p.cfg.Plan.Seed, 0))
	first := p.randIntN(len(p.nodeNames))
	checkDisconnects := len(plan.ActionsOfType[*plan.AcquireLease](p.cfg.Plan))+len(plan.ActionsOfType[*plan.GatewayBurst](p.cfg.Plan)) > 0
	for _, node := range slices.Concat(p.nodeNames[first:], p.nodeNames[:first]) {
		if ctx.Err() != nil || !p.deps.IsNodeServing(node) {
			continue
		}
		nodeCtx, cancel := context.WithCancel(ctx)
		go func() {
			defer cancel()
			for p.deps.IsNodeServing(node) {
				if !p.sleep(nodeCtx, time.Second) {
					return
				}
			}
		}()
		checker := newClientProcess(p.cfg, deps, node)
		checker.runWithClient(nodeCtx, func() { checker.checkAPIsOnNode(nodeCtx, checkDisconnects) })
		cancel()
		checkDisconnects = false
	}
}

// checkAPIsOnNode tests one node. It first creates contention with requests that time out. It then requires each
// API to acquire one of the plan's locks, and the Redis client to acquire every key.
func (p *clientProcess) checkAPIsOnNode(ctx context.Context, checkDisconnects bool) {
	keys, locks := p.cfg.Plan.RedisKeysAndLockPaths()
	short := p.randomShortTimeout()
	contenders := acquireStepPerAPI(func() string { return plan.RedisKeyPath(0) }, short, short)
	for range 3 {
		contenders = append(contenders,
			&plan.AcquireRedisKeys{KeyCount: 1, TTL: time.Second, MaxWait: 4 * short, Timeout: 2 * short, AcquireCycles: 2})
	}
	runConcurrently(contenders, func(i int) { p.withTempWorker(ctx, func(w *worker) { w.runStep(ctx, contenders[i]) }) })
	steps := acquireStepPerAPI(func() string { return locks[p.randIntN(len(locks))] }, time.Minute, 0)
	for _, number := range keys {
		steps = append(steps, &plan.AcquireRedisKeys{
			FirstKey: number, KeyCount: 1, TTL: time.Second, Timeout: leaseTimeout, AcquireCycles: 1, UseScript: true,
		})
	}
	runConcurrently(steps, func(i int) { p.withTempWorker(ctx, func(w *worker) { w.retryUntilSuccess(ctx, steps[i]) }) })
	if checkDisconnects {
		p.withTempWorker(ctx, func(w *worker) { w.checkWithdrawOnDisconnect(ctx) })
		p.withTempWorker(ctx, func(w *worker) { w.checkLockFreeAfterDisconnect(ctx) })
	}
}

// acquireStepPerAPI returns one acquire step for each API that supports waiting for a lock.
func acquireStepPerAPI(pickPath func() string, wait, keepFor time.Duration) []plan.Action {
	return []plan.Action{
		&plan.Acquire{
			Path: pickPath(), Mode: plan.ModeExclusive, MaxWait: wait, HoldFor: keepFor, API: plan.APILockHandle, EndAction: plan.EndActionRelease,
		},
		&plan.AcquireLease{Locks: exclusiveLock(pickPath()), TTL: leaseTimeout, MaxWait: wait, HoldFor: keepFor},
		&plan.AcquireLease{Locks: exclusiveLock(pickPath()), TTL: leaseTimeout, MaxWait: wait, HoldFor: keepFor, UseHTTP: true},
		&plan.RunHTTPSession{Path: pickPath(), Mode: plan.ModeExclusive, MaxWait: wait, HoldFor: keepFor, AcquireCycles: 1, FollowEvents: true},
	}
}

func exclusiveLock(path string) []plan.LockRequest {
	return []plan.LockRequest{{Path: path, Mode: plan.ModeExclusive}}
}

// checkLeaseWithoutTTL uses a lease that never expires. This is only possible after healing, when the
// client is certain to be able to release it.
func (w *worker) checkLeaseWithoutTTL(ctx context.Context) {
	lease := w.newWorkerLease(&plan.AcquireLease{Locks: exclusiveLock("/until-released"), UseHTTP: w.randIntN(2) == 0})
	if w.acquireLease(ctx, &lease, 0 /* timeout */) {
		w.holdLeaseAndWrite(ctx, lease, 0, 0)
		w.extendLease(ctx, lease, time.Millisecond) // must not give it a TTL
		w.sleep(ctx, time.Second)
		w.holdLeaseAndWrite(ctx, lease, 0, 0)
	}
	for attempts := 0; !w.releaseLease(ctx, lease); attempts++ {
		if !w.sleep(ctx, w.backoffDelay(attempts)) {
			return
		}
	}
}

// checkWithdrawOnDisconnect disconnects a queued caller that has no secret and checks that the lock
// becomes available. It retries until that happens, because only the gateway can withdraw the
// request and it makes a single attempt.
func (w *worker) checkWithdrawOnDisconnect(ctx context.Context) {
	locks := exclusiveLock("/hang-up")
	for detectDelay := time.Second; ; detectDelay = 3 * time.Second {
		held := w.newWorkerLease(&plan.AcquireLease{Locks: locks, TTL: 2 * leaseTimeout, MaxWait: plan.Forever})
		if !w.acquireLease(ctx, &held, 2*leaseTimeout) {
			return
		}
		w.runAcquireLease(ctx, &plan.AcquireLease{
			Locks: locks, TTL: leaseTimeout, MaxWait: plan.Forever, Timeout: detectDelay, UseHTTP: true, OmitSecret: true,
		})
		w.sleep(ctx, detectDelay)
		w.releaseLease(ctx, held)
		if w.runAcquireLease(ctx, &plan.AcquireLease{Locks: locks, TTL: leaseTimeout, MaxWait: time.Second}) {
			return
		}
	}
}

// checkLockFreeAfterDisconnect acquires a lock after an HTTP waiter has disconnected. If the gateway still claimed
// the lock for that waiter, it would be blocked for an hour.
func (w *worker) checkLockFreeAfterDisconnect(ctx context.Context) {
	const path, detectDelay = "/hang-up", 4 * time.Second
	held := w.newWorkerLease(&plan.AcquireLease{Locks: exclusiveLock(path), TTL: 4 * detectDelay})
	if !w.acquireLease(ctx, &held, detectDelay) {
		return
	}
	w.runAcquireLease(ctx, &plan.AcquireLease{
		Locks: exclusiveLock(path), TTL: time.Hour, MaxWait: plan.Forever, Timeout: maxBackoff, UseHTTP: true,
	})
	w.sleep(ctx, detectDelay)
	w.releaseLease(ctx, held)
	w.retryUntilSuccess(ctx, &plan.AcquireLease{Locks: exclusiveLock(path), TTL: leaseTimeout, MaxWait: plan.Forever, UseHTTP: true})
}

func (p *clientProcess) withTempWorker(ctx context.Context, do func(*worker)) {
	name := p.nextTempWorkerName()
	w := &worker{clientProcess: p, name: name, workerSession: newWorkerSession(p, name)}
	w.workerSession.isUnpublished = true
	do(w)
	w.redisClient.close()
	w.workerSession.endSession(ctx, name)
}

// retryUntilSuccess retries a step until it succeeds or ctx is done.
func (w *worker) retryUntilSuccess(ctx context.Context, step plan.Action) {
	for attempts := 0; !w.runStep(ctx, step); attempts++ {
		if !w.sleep(ctx, w.backoffDelay(attempts)) {
			return
		}
	}
}
