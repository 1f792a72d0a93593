package workload

import (
	"context"
	"time"

	"lockstep/chaos/plan"
)

const (
	// firstRushKey is the index of the first Redis key used by GatewayBurst steps. Other generated steps use
	// lower indexes.
	firstRushKey = 200
	// rushTimeout is long enough to receive the error when a gateway stops retrying.
	rushTimeout = 7 * time.Second
)

// rush sends a burst of concurrent Redis and HTTP requests to one node.
func (w *worker) rush(ctx context.Context, a *plan.GatewayBurst) bool {
	if w.http == nil || w.deps.Redis == nil {
		return false
	}
	var callers []plan.Action
	for range a.RedisCallers {
		callers = append(callers, w.redisCaller(a.RedisCallers))
	}
	for range a.HTTPCallers {
		callers = append(callers, w.httpCaller())
	}
	node := w.draw(len(w.nodes))
	for w.deps.Rushes != nil && !w.deps.Rushes(w.nodes[node]) {
		if !w.pause(ctx, attemptPause) {
			return false
		}
		node = w.draw(len(w.nodes))
	}
	http := w.httpIn("")
	http.next.Store(int64(node))
	http.rushes.Add(1)
	defer http.rushes.Add(-1)
	ctx, cancel := w.within(ctx, rushTimeout)
	defer cancel()
	together(callers, func(i int) {
		w.asGuest(ctx, func(guest *worker) {
			guest.useRedis()
			guest.redis.next = node
			guest.do(ctx, callers[i])
		})
	})
	return true
}

// redisCaller generates one Redis caller for a rush of the given size. Most programs use separate
// keys, so that their first request commits.
func (w *worker) redisCaller(of int) plan.Action {
	if w.draw(4) == 0 {
		return &plan.RedisKeys{
			FirstKey: firstRushKey, KeyCount: 1 + w.draw(2), TTL: time.Second, MaxWait: 200 * time.Millisecond, Cycles: 1,
			Timeout: w.pickTimeout(rushTimeout),
		}
	}
	forms := []plan.BatchKind{plan.BatchPipeline, plan.BatchPipeline, plan.BatchScript, plan.BatchTransaction}
	return &plan.RedisProgram{BatchKind: forms[w.draw(len(forms))], FirstKey: firstRushKey + 2 + w.draw(4*of), KeyCount: 2, MaxCommands: 4, Timeout: rushTimeout}
}

func (w *worker) httpCaller() plan.Action {
	path := "/rush-" + itoa(w.draw(2))
	wait, keep := time.Duration(w.draw(3)/2)*time.Second, time.Duration(w.draw(200))*time.Millisecond
	if w.draw(4) == 0 {
		return &plan.HTTPSession{Path: path, Mode: plan.ModeExclusive, MaxWait: wait, KeepFor: keep, Cycles: 1, FollowEvents: w.draw(2) == 0}
	}
	return &plan.Lease{
		Locks: exclusive(path), TTL: time.Second, MaxWait: wait, KeepFor: keep, ExtendTo: time.Duration(w.draw(3)) * time.Second,
		Timeout: w.pickTimeout(rushTimeout), UseHTTP: true, IdempotencyKeys: w.draw(4) == 0, NoSecret: w.draw(2) == 0,
	}
}
