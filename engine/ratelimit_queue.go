package engine

import (
	"cmp"
	"slices"
	"time"

	"lockstep/engine/logtime"
)

const (
	// overflowPoll is the shortest poll interval of a waiter for which the queue has no space.
	overflowPoll = time.Second
	// maxStallBackoff limits how far waiters back off while the head of their queue is late.
	maxStallBackoff = 250 * time.Millisecond
)

// A rateWaiter is a place in a limiter's queue. It keeps later requests from using its permits, but
// only its own poll charges them. So a caller that disappears costs nothing.
type rateWaiter struct {
	request   requestID
	principal string
	cost      uint64
	// arrival orders the waiters of all limiters. A request keeps it when it changes queues.
	arrival uint64
	// pollAt is when the caller's next poll is due. It excludes any backoff, during which new
	// requests could otherwise pass the queue.
	pollAt LogTime
}

func anyRateWaiter(*rateWaiter) bool { return true }

func (e *Engine) countRateWaiter(w *rateWaiter, delta int) {
	u := e.userOf(w.principal)
	u.rateWaiters += delta
	e.rateWaiters += delta
	e.forgetUser(u)
}

// dropRateWaiters removes the matching waiters from a touched record.
func (e *Engine) dropRateWaiters(r *keyedRecord, matches func(*rateWaiter) bool) {
	kept := 0
	for i := range r.waiters {
		if matches(&r.waiters[i]) {
			e.countRateWaiter(&r.waiters[i], -1)
			continue
		}
		if kept != i {
			r.waiters[kept] = r.waiters[i]
		}
		kept++
	}
	r.waiters = r.waiters[:kept]
	if 4*kept < cap(r.waiters) { // the limit on waiters must also limit their memory
		r.waiters = append([]rateWaiter(nil), r.waiters...)
	}
}

// leaveRateQueue removes a request's place and returns its arrival, or 0 if it had no place.
func (e *Engine) leaveRateQueue(demands []demand, id requestID) (arrival uint64) {
	for _, d := range demands {
		if d.record == nil {
			continue
		}
		e.dropRateWaiters(d.record, func(w *rateWaiter) bool {
			if w.request == id {
				arrival = w.arrival
			}
			return w.request == id
		})
	}
	return arrival
}

// costAhead returns the total cost of the waiters before an arrival, or before a new request if
// arrival is 0. r may be nil.
func (e *Engine) costAhead(r *keyedRecord, arrival uint64) (cost uint64) {
	if r == nil || len(r.waiters) == 0 {
		return 0
	}
	// The head does not know yet that those before it have left, and permits are going to waste. If
	// all callers time out before their poll, none would ever be allowed without this exception.
	if arrival == 0 && r.bucket.inUse() == 0 && r.waiters[0].pollAt > e.time {
		return 0
	}
	for i := 0; i < len(r.waiters) && (arrival == 0 || r.waiters[i].arrival < arrival); i++ {
		cost += r.waiters[i].cost
	}
	return cost
}

// joinRateQueue gives a request a place at the limit that blocks it, if there is space, and returns
// when to poll. turn is the estimated wait. w needs only its request and arrival.
func (e *Engine) joinRateQueue(u *user, d *demand, w rateWaiter, turn time.Duration, wait Waiting) time.Duration {
	latest := MaxPollInterval
	if wait != WaitForever {
		latest = min(latest, time.Duration(wait))
	}
	r := d.record
	if len(r.waiters) >= MaxRateWaiters || w.arrival == 0 &&
		e.exceeded(u.permissions, limitRateWaiters, e.limits.RateWaiters(), e.rateWaiters+1, u.rateWaiters+1) != nil {
		return min(max(turn, overflowPoll), latest)
	}
	var backoff time.Duration
	if d.ahead+d.Cost > d.Burst {
		// Time alone cannot admit the request. Behind a crashed head, it would poll at the full rate.
		// Backing off makes this waiter late in turn, so only a fraction of the delay is passed on.
		backoff = min(e.time.Sub(r.waiters[0].pollAt)/4, maxStallBackoff, latest)
	}
	if w.arrival == 0 {
		e.lastArrival++
		w.arrival = e.lastArrival
	}
	poll := min(turn, latest)
	w.principal = u.Principal
	w.cost = d.Cost
	w.pollAt = logtime.Add(e.time, poll)
	i, _ := slices.BinarySearchFunc(r.waiters, w, func(a, b rateWaiter) int { return cmp.Compare(a.arrival, b.arrival) })
	r.waiters = slices.Insert(r.waiters, i, w)
	e.countRateWaiter(&w, 1)
	return max(poll, backoff)
}
