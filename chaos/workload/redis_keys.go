package workload

import (
	"cmp"
	"context"
	"slices"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/client/validity"
	"lockstep/linearizability/history"
)

// redisKeyLock is an attempt to acquire Redis keys. It implements LeaseHandle for the acquired keys.
type redisKeyLock struct {
	*worker
	step *plan.AcquireRedisKeys
	// callTemplate is the template for this attempt's history records. It contains the keys and a unique value.
	callTemplate history.Call
	grants       []client.GrantInfo
	validitySpan validity.Span
}

func (w *worker) runAcquireRedisKeys(ctx context.Context, step *plan.AcquireRedisKeys) bool {
	if !w.ensureRedisClient() {
		return false
	}
	cycles := 0
	for cycles < step.AcquireCycles && w.sleepUnlessHealed(ctx, 0) && w.pollForKeys(ctx, step) {
		cycles++
	}
	return cycles > 0
}

// pollForKeys retries until it has acquired and used the keys, or the wait times out.
func (w *worker) pollForKeys(ctx context.Context, step *plan.AcquireRedisKeys) bool {
	deadline := w.monoClock.Now().Add(step.MaxWait)
	for attempts := 0; ; attempts++ {
		if lock := w.newRedisKeyLock(step); lock.tryAcquire(ctx) {
			lock.holdAndRelease(ctx)
			return true
		}
		if !w.monoClock.Now().Before(deadline) || !w.sleepUnlessHealed(ctx, w.backoffDelay(min(attempts, 6))) {
			return false
		}
	}
}

func (w *worker) newRedisKeyLock(step *plan.AcquireRedisKeys) *redisKeyLock {
	locks := make([]history.LockRequest, step.KeyCount)
	for i := range locks {
		locks[i] = history.LockRequest{Path: plan.RedisKeyPath(step.FirstKey + i), Mode: history.Exclusive}
	}
	slices.SortFunc(locks, func(x, y history.LockRequest) int { return cmp.Compare(x.Path, y.Path) })
	return &redisKeyLock{worker: w, step: step, callTemplate: history.Call{
		Worker: w.name, Path: locks[0].Path, Mode: history.Exclusive, AdditionalLocks: history.ListOf(locks[1:]...), Data: w.uniqueString(),
	}}
}

// tryAcquire tries to acquire the keys. It can succeed without obtaining tokens, in which case the worker
// cannot write.
func (k *redisKeyLock) tryAcquire(ctx context.Context) bool {
	k.validitySpan = k.validitySpanFromNow(k.step.TTL)
	result := k.runKeyOperation(ctx, history.OpAcquireKeys, k.step.TTL)
	if result.Outcome == history.OutcomeUnknown {
		_ = k.Release(ctx) // like Redlock, release the keys in case the attempt succeeded
	}
	if result.Outcome != history.OutcomeOK {
		return false
	}
	if result.Token == 0 && k.step.KeyCount == 1 {
		result = k.runKeyOperation(ctx, history.OpReadKeyToken, 0)
	}
	for i := 0; i < k.step.KeyCount && result.Token != 0; i++ {
		token := client.Token(result.ForLock(i).Token)
		k.grants = append(k.grants, client.GrantInfo{Token: token, Floor: token - 1}) // the resource rejects all lower tokens
	}
	return true
}

func (k *redisKeyLock) holdAndRelease(ctx context.Context) {
	step, lease := k.step, workerLease{AcquireCall: k.callTemplate, handle: k}
	if step.Reacquire && k.runKeyOperation(ctx, history.OpAcquireKeys, step.TTL).Outcome != history.OutcomeRejected {
		k.grants = nil // the keys may have been reacquired with new tokens
	}
	k.holdLeaseAndWrite(ctx, lease, step.HoldFor/2, step.WriteInterval)
	if step.ExtendTo != 0 {
		_ = k.Extend(ctx, max(step.ExtendTo, 0))
	}
	k.holdLeaseAndWrite(ctx, lease, step.HoldFor/2, step.WriteInterval)
	if step.LateWriteDelay > 0 && k.sleepUnlessHealed(ctx, step.LateWriteDelay) {
		k.writeUnderLease(ctx, lease)
	}
	if !step.LetExpire {
		_ = k.Release(ctx)
		k.checkLeaseValidity(lease)
	}
}

// Grants implements LeaseHandle. The lease ID is not available over Redis.
func (k *redisKeyLock) Grants() []client.GrantInfo { return k.grants }

// HeldUntil implements LeaseHandle.
func (k *redisKeyLock) HeldUntil() time.Time { return k.validitySpanExpiry(&k.validitySpan) }

// Extend implements LeaseHandle. A zero TTL never expires. Failures are only recorded in the history. If
// there is no reply, the shorter of the old and new TTLs applies.
func (k *redisKeyLock) Extend(ctx context.Context, ttl time.Duration) error {
	newSpan := k.validitySpanFromNow(cmp.Or(ttl, time.Hour))
	confirmed := k.runKeyOperation(ctx, history.OpSetKeyTTL, ttl).Outcome == history.OutcomeOK
	if now := k.readClocks(); confirmed {
		k.validitySpan = newSpan
	} else {
		k.validitySpan = validity.NewSpan(now, min(newSpan.Remaining(now), k.validitySpan.Remaining(now)))
	}
	return nil
}

// Release implements LeaseHandle. Failures are only recorded in the history.
func (k *redisKeyLock) Release(ctx context.Context) error {
	k.validitySpan = validity.Span{}
	k.runKeyOperation(ctx, history.OpDeleteKeys, 0)
	return nil
}

// validitySpanFromNow returns the validity period for a TTL requested now.
func (k *redisKeyLock) validitySpanFromNow(ttl time.Duration) validity.Span {
	return validity.NewSpan(k.readClocks(), validity.HoldLength(ttl))
}
