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
	// overflowPoll is the minimum poll interval for callers that do not fit in the queue.
	overflowPoll = time.Second
	// maxStallBackoff is the maximum backoff while the first waiter in the queue has missed its next poll time.
	maxStallBackoff = 250 * time.Millisecond
)

// rateWaiter is an entry in a limiter's queue. It prevents later requests from taking its permits, but
// the permits are consumed only when the caller polls. A caller that disappears is never charged.
type rateWaiter struct {
	request   requestID
	principal string
	cost      uint64
	// arrival is a sequence number that orders waiters across all limiters. A request keeps it when it
	// moves to another limiter's queue.
	arrival uint64
	// pollAt is when the caller's next poll is due. It excludes any backoff, so that new requests cannot
	// jump the queue while the caller is backing off.
	pollAt LogTime
}

func anyRateWaiter(*rateWaiter) bool { return true }

func (rs *recordStore) countRateWaiter(w *rateWaiter, delta int) {
	u := rs.usage.userOf(w.principal)
	u.rateWaiters += delta
	rs.rateWaiters += delta
	rs.usage.forgetUser(u)
}

// dropRateWaiters removes the matching waiters. r must be writable.
func (rs *recordStore) dropRateWaiters(r *keyedRecord, matches func(*rateWaiter) bool) {
	kept := 0
	for i := range r.waiters {
		if matches(&r.waiters[i]) {
			rs.countRateWaiter(&r.waiters[i], -1)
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
func (rl *rateLimiter) leaveRateQueue(demands []demand, id requestID) (arrival uint64) {
	for _, d := range demands {
		if d.record == nil {
			continue
		}
		rl.dropRateWaiters(d.record, func(w *rateWaiter) bool {
			if w.request == id {
				arrival = w.arrival
			}
			return w.request == id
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
	if arrival == 0 && r.bucket.InUse() == 0 && r.waiters[0].pollAt > rl.time {
		return 0
	}
	for i := 0; i < len(r.waiters) && (arrival == 0 || r.waiters[i].arrival < arrival); i++ {
		cost += r.waiters[i].cost
	}
	return cost
}

// joinRateQueue queues a request on the limiter that blocks it, if there is capacity, and returns the
// time until the next poll. turn is the estimated wait. Only w.request and w.arrival need to be set.
func (rl *rateLimiter) joinRateQueue(u *user, d *demand, w rateWaiter, turn time.Duration, wait Waiting) time.Duration {
	latest := MaxPollInterval
	if wait != WaitForever {
		latest = min(latest, time.Duration(wait))
	}
	r, limit := d.record, limitFor(d.Key != "", rl.limits.RateWaiters())
	if len(r.waiters) >= MaxRateWaiters || w.arrival == 0 &&
		rl.entry.exceeded(u.permissions, limitRateWaiters, limit, rl.rateWaiters+1, u.rateWaiters+1) != nil {
		return min(max(turn, overflowPoll), latest)
	}
	var backoff time.Duration
	if d.ahead+d.Cost > d.Burst {
		// This request cannot succeed until earlier waiters poll. Back off to avoid busy polling if the first waiter
		// has crashed. Use only a fraction of its delay, because backing off makes this waiter late too.
		backoff = min(rl.time.Sub(r.waiters[0].pollAt)/4, maxStallBackoff, latest)
	}
	if w.arrival == 0 {
		rl.lastArrival++
		w.arrival = rl.lastArrival
	}
	poll := min(turn, latest)
	w.principal = u.Principal
	w.cost = d.Cost
	w.pollAt = logtime.Add(rl.time, poll)
	i, _ := slices.BinarySearchFunc(r.waiters, w, func(a, b rateWaiter) int { return cmp.Compare(a.arrival, b.arrival) })
	r.waiters = slices.Insert(r.waiters, i, w)
	rl.countRateWaiter(&w, 1)
	return max(poll, backoff)
}

// requestID is the first half of a RequestHash.
type requestID [2]uint64

func requestIDOf(hash *[32]byte) requestID {
	return requestID{binary.LittleEndian.Uint64(hash[:]), binary.LittleEndian.Uint64(hash[8:])}
}

// rateReceipt caches the result of an allowed request or a reset, so that retries within ReceiptsKept
// have no effect. Because they are so numerous, rate receipts are much smaller than lease receipts and
// have a separate limit.
type rateReceipt struct {
	request   requestID
	principal string
	at        LogTime
	remaining uint64
}

// receiptIndex maps request IDs to positions in the receipt queue. Go maps never shrink, so it
// alternates between two maps. Entries are added to the newer map and removed from the older one,
// which is discarded once it is empty.
type receiptIndex struct{ older, newer map[requestID]uint64 }

func (x *receiptIndex) add(id requestID, number uint64) {
	if x.newer == nil {
		x.newer = map[requestID]uint64{}
	}
	x.newer[id] = number
}

func (x *receiptIndex) removeOldest(id requestID) {
	if x.older == nil {
		x.older, x.newer = x.newer, nil
	}
	delete(x.older, id)
	if len(x.older) == 0 {
		x.older = nil
	}
}

func (rl *rateLimiter) rateReceiptOf(id requestID) *rateReceipt {
	number, found := rl.rateReceiptIndex.newer[id]
	if !found {
		number, found = rl.rateReceiptIndex.older[id]
	}
	if !found {
		return nil
	}
	return rl.rateReceipts.At(number)
}

func (rl *rateLimiter) keepRateReceipt(r rateReceipt) {
	u := rl.usage.userOf(r.principal)
	u.rateReceipts++
	r.principal = u.Principal // reuse the user's copy of the string to save memory
	rl.rateReceiptIndex.add(r.request, rl.rateReceipts.Push(r))
	rl.digest.sum += rl.rateReceiptSum(&r)
}

// forgetRateReceipts deletes expired receipts, at most MaxBatchCommands per log entry.
func (rl *rateLimiter) forgetRateReceipts() {
	for range min(rl.rateReceipts.Len(), MaxBatchCommands) {
		r := rl.rateReceipts.Oldest()
		if rl.time.Sub(r.at) < ReceiptsKept {
			return
		}
		rl.rateReceipts.Pop()
		rl.rateReceiptIndex.removeOldest(r.request)
		rl.digest.sum -= rl.rateReceiptSum(r)
		u := rl.usage.users[r.principal]
		u.rateReceipts--
		rl.usage.forgetUser(u)
	}
}

func (rl *rateLimiter) rateReceiptSum(r *rateReceipt) uint64 {
	rl.digest.scratch = writer(rl.digest.scratch[:0]).rateReceipt(r).data
	return fingerprint.Of(seedRateReceipt, rl.digest.scratch)
}
