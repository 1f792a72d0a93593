package workload

import (
	"context"
	"time"

	"lockstep/chaos/plan"
)

const (
	// firstBurstKeyIndex is the index of the first Redis key used by GatewayBurst steps. Other generated steps use
	// lower indexes.
	firstBurstKeyIndex = 200
	// gatewayBurstTimeout is long enough to receive the error when a gateway stops retrying.
	gatewayBurstTimeout = 7 * time.Second
)

// runGatewayBurst sends a burst of concurrent Redis and HTTP requests to one node.
func (w *worker) runGatewayBurst(ctx context.Context, step *plan.GatewayBurst) bool {
	if w.httpClients == nil || w.deps.DialRedis == nil {
		return false
	}
	var steps []plan.Action
	for range step.RedisCallers {
		steps = append(steps, w.randomRedisBurstStep(step.RedisCallers))
	}
	for range step.HTTPCallers {
		steps = append(steps, w.randomHTTPBurstStep())
	}
	node := w.randIntN(len(w.nodeNames))
	for w.deps.AllowBurst != nil && !w.deps.AllowBurst(w.nodeNames[node]) {
		if !w.sleepUnlessHealed(ctx, httpRetryDelay) {
			return false
		}
		node = w.randIntN(len(w.nodeNames))
	}
	api := w.httpClientFor("")
	api.nodeIndex.Store(int64(node))
	api.activeBursts.Add(1)
	defer api.activeBursts.Add(-1)
	ctx, cancel := w.withTimeout(ctx, gatewayBurstTimeout)
	defer cancel()
	runConcurrently(steps, func(i int) {
		w.withTempWorker(ctx, func(temp *worker) {
			temp.ensureRedisClient()
			temp.redisClient.nodeIndex = node
			temp.runStep(ctx, steps[i])
		})
	})
	return true
}

// randomRedisBurstStep generates one Redis caller's step. Most programs use separate keys, so that
// their first request commits.
func (w *worker) randomRedisBurstStep(callerCount int) plan.Action {
	if w.randIntN(4) == 0 {
		return &plan.AcquireRedisKeys{
			FirstKey: firstBurstKeyIndex, KeyCount: 1 + w.randIntN(2), TTL: time.Second, MaxWait: 200 * time.Millisecond, AcquireCycles: 1,
			Timeout: w.randomizeTimeout(gatewayBurstTimeout),
		}
	}
	kinds := []plan.BatchKind{plan.BatchPipeline, plan.BatchPipeline, plan.BatchScript, plan.BatchTransaction}
	return &plan.RunRedisProgram{
		BatchKind: kinds[w.randIntN(len(kinds))], FirstKey: firstBurstKeyIndex + 2 + w.randIntN(4*callerCount),
		KeyCount: 2, MaxCommands: 4, Timeout: gatewayBurstTimeout,
	}
}

func (w *worker) randomHTTPBurstStep() plan.Action {
	path := "/rush-" + itoa(w.randIntN(2))
	wait, keepFor := time.Duration(w.randIntN(3)/2)*time.Second, time.Duration(w.randIntN(200))*time.Millisecond
	if w.randIntN(4) == 0 {
		return &plan.RunHTTPSession{
			Path: path, Mode: plan.ModeExclusive, MaxWait: wait, HoldFor: keepFor, AcquireCycles: 1, FollowEvents: w.randIntN(2) == 0,
		}
	}
	return &plan.AcquireLease{
		Locks: exclusiveLock(path), TTL: time.Second, MaxWait: wait, HoldFor: keepFor, ExtendTo: time.Duration(w.randIntN(3)) * time.Second,
		Timeout: w.randomizeTimeout(gatewayBurstTimeout), UseHTTP: true, UseIdempotencyKey: w.randIntN(4) == 0, OmitSecret: w.randIntN(2) == 0,
	}
}
