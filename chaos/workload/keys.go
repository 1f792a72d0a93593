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

// keyUse is an attempt to acquire Redis keys. It implements Lease for the acquired keys.
type keyUse struct {
	*worker
	step *plan.RedisKeys
	// about is the template for this attempt's history records. It contains the keys and a unique value.
	about  history.Call
	grants []client.GrantInfo
	span   validity.Span
}

// keys runs a keys step.
func (w *worker) keys(ctx context.Context, a *plan.RedisKeys) bool {
	if !w.useRedis() {
		return false
	}
	took := 0
	for took < a.Cycles && w.pause(ctx, 0) && w.poll(ctx, a) {
		took++
	}
	return took > 0
}

// poll retries until it has acquired and used the keys, or the wait times out.
func (w *worker) poll(ctx context.Context, a *plan.RedisKeys) bool {
	until := w.mono.Now().Add(a.MaxWait)
	for tries := 0; ; tries++ {
		if k := w.keyUseOf(a); k.take(ctx) {
			k.use(ctx)
			return true
		}
		if !w.mono.Now().Before(until) || !w.pause(ctx, w.backoff(min(tries, 6))) {
			return false
		}
	}
}

func (w *worker) keyUseOf(a *plan.RedisKeys) *keyUse {
	locks := make([]history.LockRequest, a.KeyCount)
	for i := range locks {
		locks[i] = history.LockRequest{Path: plan.RedisKeyPath(a.FirstKey + i), Mode: history.Exclusive}
	}
	slices.SortFunc(locks, func(a, b history.LockRequest) int { return cmp.Compare(a.Path, b.Path) })
	return &keyUse{worker: w, step: a, about: history.Call{
		Worker: w.name, Path: locks[0].Path, Mode: history.Exclusive, AdditionalLocks: history.ListOf(locks[1:]...), Data: w.unique(),
	}}
}

// take tries to acquire the keys. It can succeed without obtaining tokens, in which case the worker
// cannot write.
func (k *keyUse) take(ctx context.Context) bool {
	k.span = k.from(k.step.TTL)
	told := k.send(ctx, history.OpAcquireKeys, k.step.TTL)
	if told.Outcome == history.OutcomeUnknown {
		_ = k.Release(ctx) // like Redlock, release the keys in case the attempt succeeded
	}
	if told.Outcome != history.OutcomeOK {
		return false
	}
	if told.Token == 0 && k.step.KeyCount == 1 {
		told = k.send(ctx, history.OpReadKeyToken, 0)
	}
	for i := 0; i < k.step.KeyCount && told.Token != 0; i++ {
		token := client.Token(told.ForLock(i).Token)
		k.grants = append(k.grants, client.GrantInfo{Token: token, Floor: token - 1}) // the resource rejects all lower tokens
	}
	return true
}

func (k *keyUse) use(ctx context.Context) {
	a, t := k.step, leaseUse{Call: k.about, handle: k}
	if a.Reacquire && k.send(ctx, history.OpAcquireKeys, a.TTL).Outcome != history.OutcomeRejected {
		k.grants = nil // the keys may have been reacquired with new tokens
	}
	k.holdLease(ctx, t, a.KeepFor/2, a.WriteInterval)
	if a.ExtendTo != 0 {
		_ = k.Extend(ctx, max(a.ExtendTo, 0))
	}
	k.holdLease(ctx, t, a.KeepFor/2, a.WriteInterval)
	if a.LateWriteDelay > 0 && k.pause(ctx, a.LateWriteDelay) {
		k.writeUnder(ctx, t)
	}
	if !a.LetExpire {
		_ = k.Release(ctx)
		k.askLease(t)
	}
}

// Grants implements Lease. The lease ID is not available over Redis.
func (k *keyUse) Grants() []client.GrantInfo { return k.grants }

// HeldUntil implements Lease.
func (k *keyUse) HeldUntil() time.Time { return k.spanExpiry(&k.span) }

// Extend implements Lease. A zero TTL never expires. Failures are only recorded in the history. If
// there is no reply, the shorter of the old and new TTLs applies.
func (k *keyUse) Extend(ctx context.Context, ttl time.Duration) error {
	next := k.from(cmp.Or(ttl, time.Hour))
	confirmed := k.send(ctx, history.OpSetKeyTTL, ttl).Outcome == history.OutcomeOK
	if now := k.reading(); confirmed {
		k.span = next
	} else {
		k.span = validity.Since(now, min(next.Remaining(now), k.span.Remaining(now)))
	}
	return nil
}

// Release implements Lease. Failures are only recorded in the history.
func (k *keyUse) Release(ctx context.Context) error {
	k.span = validity.Span{}
	k.send(ctx, history.OpDeleteKeys, 0)
	return nil
}

// from returns the validity period for a TTL requested now.
func (k *keyUse) from(ttl time.Duration) validity.Span {
	return validity.Since(k.reading(), validity.HoldLength(ttl))
}
