package engine

import (
	"cmp"
	"encoding/binary"
	"slices"
	"time"

	"lockstep/engine/fingerprint"
	"lockstep/engine/logtime"
)

const (
	// fullRateQueuePollInterval is the minimum poll interval for callers that do not fit in the queue.
	fullRateQueuePollInterval = time.Second
	// maxRateQueueStallBackoff is the maximum backoff while the first waiter in the queue has missed its next poll time.
	maxRateQueueStallBackoff = 250 * time.Millisecond
)

// rateWaiter is an entry in a limiter's queue. It prevents later requests from taking its permits, but
// the permits are consumed only when the caller polls. A caller that disappears is never charged.
type rateWaiter struct {
	requestID requestID
	principal string
	cost      uint64
	// arrivalSeq is a sequence number that orders waiters across all limiters. A request keeps it when it
	// moves to another limiter's queue.
	arrivalSeq uint64
	// nextPollAt is when the caller's next poll is due. It excludes any backoff, so that new requests cannot
	// jump the queue while the caller is backing off.
	nextPollAt LogTime
}

func matchAllRateWaiters(*rateWaiter) bool { return true }

func (rs *keyedRecordStore) adjustRateWaiterCount(w *rateWaiter, delta int) {
	u := rs.usage.ensureUsage(w.principal)
	u.rateWaiterCount += delta
	rs.rateWaiterCount += delta
	rs.usage.dropUsageIfEmpty(u)
}

// dropRateWaiters removes the matching waiters. r must be writable.
func (rs *keyedRecordStore) dropRateWaiters(r *keyedRecord, matches func(*rateWaiter) bool) {
	kept := 0
	for i := range r.waiters {
		if matches(&r.waiters[i]) {
			rs.adjustRateWaiterCount(&r.waiters[i], -1)
			continue
		}
		if kept != i {
			r.waiters[kept] = r.waiters[i]
		}
		kept++
	}
	r.waiters = r.waiters[:kept]
	if 4*kept < cap(r.waiters) { // shrink the slice so that memory tracks the waiter count
		r.waiters = append([]rateWaiter(nil), r.waiters...)
	}
}

// leaveRateQueue dequeues a request and returns its arrival number, or 0 if it was not queued.
func (rl *rateLimiter) leaveRateQueue(demands []rateLimitCharge, id requestID) (arrival uint64) {
	for _, d := range demands {
		if d.record == nil {
			continue
		}
		rl.dropRateWaiters(d.record, func(w *rateWaiter) bool {
			if w.requestID == id {
				arrival = w.arrivalSeq
			}
			return w.requestID == id
		})
	}
	return arrival
}

// costAhead returns the total cost of the waiters queued ahead of the given arrival number. Use 0 for
// a new request. r may be nil.
func (rl *rateLimiter) costAhead(r *keyedRecord, arrival uint64) (cost uint64) {
	if r == nil || len(r.waiters) == 0 {
		return 0
	}
	// The bucket is full but the first waiter is not due to poll yet, because the waiters ahead of it
	// left early. Let new requests use the spare permits. Otherwise, no request would ever succeed if
	// all callers time out before their next poll.
	if arrival == 0 && r.bucket.PermitsInUse() == 0 && r.waiters[0].nextPollAt > rl.logTime {
		return 0
	}
	for i := 0; i < len(r.waiters) && (arrival == 0 || r.waiters[i].arrivalSeq < arrival); i++ {
		cost += r.waiters[i].cost
	}
	return cost
}

// joinRateQueue queues a request on the limiter that blocks it, if there is capacity, and returns the
// time until the next poll. waitTime is the estimated wait. Only w.requestID and w.arrivalSeq need to
// be set.
func (rl *rateLimiter) joinRateQueue(
	u *principalUsage, d *rateLimitCharge, w rateWaiter, waitTime time.Duration, wait WaitTimeout,
) time.Duration {
	latest := MaxPollInterval
	if wait != WaitForever {
		latest = min(latest, time.Duration(wait))
	}
	r, limit := d.record, availableLimit(d.Key != "", rl.limits.MaxTotalRateWaiters())
	if len(r.waiters) >= MaxRateWaiters || w.arrivalSeq == 0 &&
		rl.applyCtx.checkLimit(u.permissions, limitRateWaiters, limit, rl.rateWaiterCount+1, u.rateWaiterCount+1) != nil {
		return min(max(waitTime, fullRateQueuePollInterval), latest)
	}
	var backoff time.Duration
	if d.costAhead+d.Cost > d.Burst {
		// This request cannot succeed until earlier waiters poll. Back off to avoid busy polling if the first waiter
		// has crashed. Use only a fraction of its delay, because backing off makes this waiter late too.
		backoff = min(rl.logTime.Sub(r.waiters[0].nextPollAt)/4, maxRateQueueStallBackoff, latest)
	}
	if w.arrivalSeq == 0 {
		rl.lastRateWaiterSeq++
		w.arrivalSeq = rl.lastRateWaiterSeq
	}
	poll := min(waitTime, latest)
	w.principal = u.Principal
	w.cost = d.Cost
	w.nextPollAt = logtime.Add(rl.logTime, poll)
	i, _ := slices.BinarySearchFunc(r.waiters, w, func(a, b rateWaiter) int { return cmp.Compare(a.arrivalSeq, b.arrivalSeq) })
	r.waiters = slices.Insert(r.waiters, i, w)
	rl.adjustRateWaiterCount(&w, 1)
	return max(poll, backoff)
}

// requestID is the first half of a RequestHash.
type requestID [2]uint64

func requestIDOf(hash *[32]byte) requestID {
	return requestID{binary.LittleEndian.Uint64(hash[:]), binary.LittleEndian.Uint64(hash[8:])}
}

// rateReceipt caches the result of an allowed request or a reset, so that retries within ReceiptRetention
// have no effect. Because they are so numerous, rate receipts are much smaller than lease receipts and
// have a separate limit.
type rateReceipt struct {
	requestID        requestID
	principal        string
	createdAt        LogTime
	remainingPermits uint64
}

// rateReceiptIndex maps request IDs to positions in the receipt queue. Go maps never shrink, so it
// alternates between two maps. Entries are added to the newer map and removed from the older one,
// which is discarded once it is empty.
type rateReceiptIndex struct{ olderByID, newerByID map[requestID]uint64 }

func (i *rateReceiptIndex) add(id requestID, number uint64) {
	if i.newerByID == nil {
		i.newerByID = map[requestID]uint64{}
	}
	i.newerByID[id] = number
}

func (i *rateReceiptIndex) removeOldest(id requestID) {
	if i.olderByID == nil {
		i.olderByID, i.newerByID = i.newerByID, nil
	}
	delete(i.olderByID, id)
	if len(i.olderByID) == 0 {
		i.olderByID = nil
	}
}

func (rl *rateLimiter) findRateReceipt(id requestID) *rateReceipt {
	number, found := rl.rateReceiptIndex.newerByID[id]
	if !found {
		number, found = rl.rateReceiptIndex.olderByID[id]
	}
	if !found {
		return nil
	}
	return rl.rateReceipts.At(number)
}

func (rl *rateLimiter) storeRateReceipt(r rateReceipt) {
	u := rl.usage.ensureUsage(r.principal)
	u.rateReceiptCount++
	r.principal = u.Principal // reuse the principal's copy of the string to save memory
	rl.rateReceiptIndex.add(r.requestID, rl.rateReceipts.Push(r))
	rl.digest.fingerprintSum += rl.rateReceiptFingerprint(&r)
}

// expireRateReceipts deletes expired receipts, at most maxReceiptsExpiredPerEntry of them.
func (rl *rateLimiter) expireRateReceipts() {
	for range min(rl.rateReceipts.Len(), maxReceiptsExpiredPerEntry) {
		r := rl.rateReceipts.Oldest()
		if rl.logTime.Sub(r.createdAt) < ReceiptRetention {
			return
		}
		rl.rateReceipts.Pop()
		rl.rateReceiptIndex.removeOldest(r.requestID)
		rl.digest.fingerprintSum -= rl.rateReceiptFingerprint(r)
		u := rl.usage.byPrincipal[r.principal]
		u.rateReceiptCount--
		rl.usage.dropUsageIfEmpty(u)
	}
}

func (rl *rateLimiter) rateReceiptFingerprint(r *rateReceipt) uint64 {
	rl.digest.scratch = newEncoder(rl.digest.scratch[:0]).rateReceipt(r).data
	return fingerprint.Of(hashSeedRateReceipt, rl.digest.scratch)
}
