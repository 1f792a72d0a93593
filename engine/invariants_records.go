package engine

import (
	"cmp"
	"errors"

	"lockstep/engine/cow"
)

// recordsWellFormed checks that keyed records are valid, indexed, counted and within limits.
func recordsWellFormed(e *Engine) error {
	var expiring, waiters int
	for key, r := range cow.All(&e.records) {
		if err := e.recordStore.checkStoredRecord(r); err != nil {
			return violated("%v: %w", key, err)
		}
		if r.expires != 0 {
			expiring++
		}
		waiters += len(r.waiters)
	}
	if indexed := cow.Len(&e.recordStore.expiries); expiring != indexed || waiters != e.rateWaiters {
		return violated("%d records expire, %d indexed; %d waiters, %d counted", expiring, indexed, waiters, e.rateWaiters)
	}
	if limiters, runs := e.recordTotals(); uint64(limiters) > e.limits.Limiters() || uint64(runs) > e.limits.Runs() {
		return violated("%d limiters, %d run records", limiters, runs)
	}
	return nil
}

func (rs *recordStore) checkStoredRecord(r *keyedRecord) error {
	_, indexed := cow.Get(&rs.expiries, expiryKey{r.expires, r.key})
	switch {
	case indexed != (r.expires != 0) || indexed && (r.key.Kind == RecordFloor || r.isRunning()):
		return errors.New("wrong expiry")
	case r.key.Kind == RecordLimiter && (!indexed || r.updated > rs.time || len(r.waiters) > MaxRateWaiters || checkBucket(r.bucket) != nil):
		return errors.New("invalid limiter")
	}
	for i, w := range r.waiters {
		if w.cost > MaxRate || w.arrival > rs.lastArrival || i > 0 && w.arrival < r.waiters[i-1].arrival {
			return errors.New("invalid queue")
		}
	}
	v := r.copyAt(rs.time)
	return cmp.Or(checkPath(v.Path), checkPrincipal(v.Principal), checkSome("content", v.hasRecord()), v.checkRecord())
}

// runsHoldTheirLock checks that each active run has its own exclusive grant, so that a job's runs never overlap.
func runsHoldTheirLock(e *Engine) error {
	running := 0
	for key, r := range cow.All(&e.records) {
		if !r.isRunning() {
			continue
		}
		running++
		l, found := cow.Get(&e.locks, key.Path)
		if !found {
			return violated("%v is running without a lock", key)
		}
		if g, held := l.holders.get(r.run.Token); !held || g.mode != Exclusive || e.recordStore.running[g.token] != key {
			return violated("%v is running without its own exclusive grant, token %d", key, r.run.Token)
		}
	}
	if running != len(e.recordStore.running) {
		return violated("%d runs are running, %d indexed", running, len(e.recordStore.running))
	}
	return nil
}

// rateReceiptsWellFormed checks that rate limit receipts are indexed and in time order.
func rateReceiptsWellFormed(e *Engine) error {
	var last LogTime
	for number, r := range e.rateReceipts.All() {
		if r.at < last || r.at > e.time || e.rateLimiter.rateReceiptOf(r.request) != r {
			return violated("rate limit receipt %d from %d follows one from %d, or is not indexed", number, r.at, last)
		}
		last = r.at
	}
	return nil
}
