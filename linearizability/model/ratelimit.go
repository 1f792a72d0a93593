package model

import (
	"cmp"
	"fmt"
	"math"
	"math/big"
	"slices"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// tokenBucket is a rate limiter's state. It uses exact rational arithmetic.
type tokenBucket struct {
	// usedPermits is the number of permits in use as of the last refill. refillRate is in permits per nanosecond.
	usedPermits, refillRate *big.Rat
	refilledAt              time.Duration
	waiters                 []*rateWaiter
}

type rateWaiter struct {
	requestHash, principal string
	cost                   int64
	arrivalOrder           uint64
	nextPollAt             time.Duration
}

// rateReceipt records an allowed request or a limiter reset so that a retry is not applied twice.
type rateReceipt struct {
	requestHash, principal string
	createdAt              time.Duration
	availablePermits       uint64
}

// unqueuedArrivalOrder is the arrival order assigned to requests that are not queued yet. It sorts after all
// queued requests.
const unqueuedArrivalOrder uint64 = math.MaxUint64

func ratAddInt(x *big.Rat, n int64) *big.Rat { return new(big.Rat).Add(x, big.NewRat(n, 1)) }
func ratMulInt(x *big.Rat, n int64) *big.Rat { return new(big.Rat).Mul(x, big.NewRat(n, 1)) }
func permitsPerNanosecond(l history.RateLimit) *big.Rat {
	return big.NewRat(int64(l.Rate), int64(l.Period))
}

func ratCeil(x *big.Rat) *big.Int {
	n := new(big.Int).Neg(x.Num())
	return n.Neg(n.Div(n, x.Denom()))
}

// refillTime returns the time needed to refill the given permits, or 0 if permits is negative.
func refillTime(permits, rate *big.Rat) time.Duration {
	switch d := ratCeil(new(big.Rat).Quo(permits, rate)); {
	case d.Sign() < 0:
		return 0
	case d.IsInt64():
		return time.Duration(d.Int64())
	}
	return math.MaxInt64
}

func limiterID(key string, periodMs uint64) string { return fmt.Sprintf("%d/%s", periodMs, key) }

func limiterIDOf(l history.RateLimit) string {
	return limiterID(l.Key, ratCeil(big.NewRat(int64(l.Period), int64(time.Millisecond))).Uint64())
}

func (r *limiterOrRunRecord) isKeyedLimiter() bool {
	return r.kind == history.RecordLimiter && !strings.HasSuffix(r.id, "/")
}

// unreservedLimit returns the part of a limit that a request may fill. The last quarter is reserved for
// limiters without a key.
func unreservedLimit(limit uint64, hasKey bool) uint64 {
	if hasKey && limit > 1 {
		return limit * 3 / 4
	}
	return limit
}

func isInvalidTakePermits(c *history.Command) bool {
	limits, distinct := c.Limits.Items(), map[[2]string]bool{}
	for _, l := range limits {
		distinct[[2]string{l.Path, limiterIDOf(l)}] = true
		switch {
		case !isValidPath(l.Path), min(l.Rate, l.Cost) == 0, l.Cost > l.Burst, max(l.Rate, l.Burst) > maxRateLimitPermits:
			return true
		case !isDurationBetween(l.Period, time.Millisecond, tenYears),
			refillTime(big.NewRat(int64(l.Burst), 1), permitsPerNanosecond(l)) > tenYears:
			return true
		}
	}
	if c.Peek && (c.Wait != 0 || c.Withdraw) {
		return true
	}
	return len(limits) == 0 || len(limits) > maxRateLimitsPerRequest || len(distinct) < len(limits) || c.Wait < -1
}

// refillAndPrune refills the bucket, and drops the requests that have stopped polling.
func (b *tokenBucket) refillAndPrune(now time.Duration) {
	b.usedPermits.Sub(b.usedPermits, ratMulInt(b.refillRate, int64(now-b.refilledAt)))
	if b.usedPermits.Sign() < 0 {
		b.usedPermits = new(big.Rat)
	}
	b.refilledAt = now
	b.waiters = filter(b.waiters, func(w *rateWaiter) bool { return now < w.nextPollAt+ratePollGracePeriod })
}

// setRate changes the rate. The permits in use are preserved, rounded up to a multiple of 1/period.
func (b *tokenBucket) setRate(limit history.RateLimit) {
	b.refillRate = permitsPerNanosecond(limit)
	b.usedPermits.SetFrac(ratCeil(ratMulInt(b.usedPermits, int64(limit.Period))), big.NewInt(int64(limit.Period)))
}

// reservedPermits returns the permits reserved for earlier requests.
func (b *tokenBucket) reservedPermits(arrival uint64) (permits int64) {
	if arrival == unqueuedArrivalOrder && b.usedPermits.Sign() == 0 && len(b.waiters) > 0 && b.waiters[0].nextPollAt > b.refilledAt {
		return 0 // the bucket is full and the first waiter is not due to poll yet
	}
	for _, w := range b.waiters {
		if w.arrivalOrder < arrival {
			permits += w.cost
		}
	}
	return permits
}

// limiterRequest pairs a requested rate limit with the limiter's state. If the limiter is new, its record has
// not been stored yet.
type limiterRequest struct {
	history.RateLimit
	*limiterOrRunRecord
}

// timeUntilAllowed returns the time until the limit allows the request.
func (r limiterRequest) timeUntilAllowed(arrival uint64) time.Duration {
	return refillTime(ratAddInt(r.usedPermits, r.reservedPermits(arrival)+int64(r.Cost)-int64(r.Burst)), r.refillRate)
}

func longestDelayedRequest(reqs []limiterRequest, arrival uint64) limiterRequest {
	return slices.MaxFunc(reqs, func(a, b limiterRequest) int {
		return cmp.Compare(a.timeUntilAllowed(arrival), b.timeUntilAllowed(arrival))
	})
}

func (s *Service) takePermits(c *history.Command) history.Result {
	if receipt := s.findRateReceipt(c); receipt != nil && !c.Peek {
		return history.Result{Kind: history.ResultRateDecision, Allowed: true, Remaining: receipt.availablePermits, Position: s.currentPosition()}
	}
	var accesses []pathAccess
	for _, l := range c.Limits.Items() {
		accesses = append(accesses, pathAccess{path: l.Path, isWrite: !c.Withdraw && !c.Peek})
	}
	if r := s.checkLimiterOrRunAccess(c, history.PermissionAcquire, accesses...); r.Reason != 0 {
		return r
	}
	var reqs []limiterRequest
	arrival := unqueuedArrivalOrder
	for _, l := range c.Limits.Items() {
		r := cmp.Or(s.findLimiterOrRun(history.RecordLimiter, l.Path, limiterIDOf(l)), &limiterOrRunRecord{
			kind: history.RecordLimiter, path: l.Path, id: limiterIDOf(l), principal: c.Principal,
			tokenBucket: tokenBucket{usedPermits: new(big.Rat), refillRate: permitsPerNanosecond(l)},
		})
		r.refillAndPrune(s.now)
		if w := findFirst(r.waiters, func(w *rateWaiter) bool { return w.requestHash == c.RequestHash }); w != nil && !c.Peek {
			arrival, r.waiters = w.arrivalOrder, removeElement(r.waiters, w)
		}
		reqs = append(reqs, limiterRequest{l, r})
	}
	switch {
	case c.Peek:
		delay := longestDelayedRequest(reqs, arrival).timeUntilAllowed(arrival)
		return s.finishRateLimitResult(reqs, history.Result{Allowed: delay == 0, RetryAfter: delay})
	case c.Withdraw:
		return s.finishRateLimitResult(reqs, history.Result{})
	case slices.ContainsFunc(reqs, func(req limiterRequest) bool { return req.timeUntilAllowed(arrival) > 0 }):
		return s.finishRateLimitResult(reqs, s.denyOrQueueRateRequest(c, reqs, arrival))
	}
	return s.consumePermits(c, reqs)
}

func (s *Service) consumePermits(c *history.Command, reqs []limiterRequest) history.Result {
	var added []*limiterOrRunRecord
	for _, req := range reqs {
		if !slices.Contains(s.limiterAndRunRecords, req.limiterOrRunRecord) {
			added = append(added, req.limiterOrRunRecord)
		}
	}
	hasKey := slices.ContainsFunc(reqs, limiterRequest.isKeyedLimiter)
	if r := cmp.Or(s.checkRateReceiptLimit(c.Principal, hasKey), s.checkLimiterOrRunBudget(added...)); r.Reason != 0 {
		return r
	}
	for _, r := range added {
		s.addLimiterOrRun(r)
	}
	for _, req := range reqs {
		req.setRate(req.RateLimit)
		req.usedPermits = ratAddInt(req.usedPermits, int64(req.Cost))
	}
	r := s.finishRateLimitResult(reqs, history.Result{Allowed: true})
	s.rateReceipts = append(s.rateReceipts, &rateReceipt{c.RequestHash, c.Principal, s.now, r.Remaining})
	return r
}

func (s *Service) denyOrQueueRateRequest(c *history.Command, reqs []limiterRequest, arrival uint64) history.Result {
	for _, req := range reqs {
		if permitsPerNanosecond(req.RateLimit).Cmp(req.refillRate) > 0 {
			req.setRate(req.RateLimit)
		}
	}
	req := longestDelayedRequest(reqs, arrival)
	delay, timeout := req.timeUntilAllowed(arrival), c.Wait
	if timeout == -1 {
		timeout = math.MaxInt64
	}
	var backoff time.Duration
	switch {
	case delay > timeout:
		return history.Result{RetryAfter: delay}
	case len(req.waiters) >= s.limits.MaxRateWaiters, arrival == unqueuedArrivalOrder &&
		s.hasTooManyRateWaiters(c.Principal, req.isKeyedLimiter()):
		return history.Result{Queued: true, RetryAfter: min(max(delay, time.Second), timeout, maxRatePollInterval)}
	case req.reservedPermits(arrival) > int64(req.Burst-req.Cost): // back off if the first waiter is late to poll
		backoff = min((s.now-req.waiters[0].nextPollAt)/4, maxRatePollBackoff, timeout)
	}
	if arrival == unqueuedArrivalOrder {
		s.lastRateArrivalOrder++
		arrival = s.lastRateArrivalOrder
	}
	pollDelay := min(delay, timeout, maxRatePollInterval)
	req.waiters = append(req.waiters, &rateWaiter{c.RequestHash, c.Principal, int64(req.Cost), arrival, s.now + pollDelay})
	slices.SortFunc(req.waiters, func(a, b *rateWaiter) int { return cmp.Compare(a.arrivalOrder, b.arrivalOrder) })
	return history.Result{Queued: true, RetryAfter: max(pollDelay, backoff)}
}

func (s *Service) finishRateLimitResult(reqs []limiterRequest, r history.Result) history.Result {
	r.Kind, r.Position = history.ResultRateDecision, s.currentPosition()
	r.Remaining = maxRateLimitPermits
	for _, req := range reqs {
		r.Remaining = min(r.Remaining,
			uint64(max(0, int64(req.Burst)-ratCeil(req.usedPermits).Int64()-req.reservedPermits(unqueuedArrivalOrder))))
		s.scheduleLimiterCleanup(req.limiterOrRunRecord)
	}
	return r
}

func (s *Service) resetLimiter(c *history.Command) history.Result {
	if s.findRateReceipt(c) != nil {
		return s.doneResult()
	}
	if r := cmp.Or(s.checkLimiterOrRunAccess(c, history.PermissionAcquire, pathAccess{path: c.Path, isWrite: true}),
		s.checkRateReceiptLimit(c.Principal, c.Key != "")); r.Reason != 0 {
		return r
	}
	if r := s.findLimiterOrRun(history.RecordLimiter, c.Path, limiterID(c.Key, c.PeriodMs)); r != nil {
		r.usedPermits = new(big.Rat)
		s.deleteLimiterIfIdle(r)
	}
	s.rateReceipts = append(s.rateReceipts, &rateReceipt{requestHash: c.RequestHash, principal: c.Principal, createdAt: s.now})
	return s.doneResult()
}

func (s *Service) findRateReceipt(c *history.Command) *rateReceipt {
	return findFirst(s.rateReceipts, func(r *rateReceipt) bool { return r.requestHash == c.RequestHash })
}

func (s *Service) checkRateReceiptLimit(principal string, hasKey bool) history.Result {
	own := filter(s.rateReceipts, func(r *rateReceipt) bool { return r.principal == principal })
	maxReceipts := unreservedLimit(max(64, 2*uint64(s.limits.Locks)), hasKey)
	if limit := s.exceededLimitName(principal, limitNameRateReceipts, maxReceipts, len(s.rateReceipts)+1, len(own)+1); limit != "" {
		return s.rejectExhausted(limit)
	}
	return history.Result{}
}

func (s *Service) hasTooManyRateWaiters(principal string, hasKey bool) bool {
	total, own := 1, 1
	for _, r := range s.limiterAndRunRecords {
		total += len(r.waiters)
		own += len(filter(r.waiters, func(w *rateWaiter) bool { return w.principal == principal }))
	}
	return s.exceededLimitName(principal, "rate limit waiters", unreservedLimit(max(8, uint64(s.limits.Locks)/20), hasKey), total, own) != ""
}

// scheduleLimiterCleanup schedules the limiter's next cleanup. This happens when the first queued request times
// out or, if the queue is empty, when the bucket has refilled.
func (s *Service) scheduleLimiterCleanup(r *limiterOrRunRecord) {
	delay := refillTime(r.usedPermits, r.refillRate)
	if len(r.waiters) > 0 {
		delay = slices.MinFunc(r.waiters, func(a, b *rateWaiter) int { return cmp.Compare(a.nextPollAt, b.nextPollAt) }).nextPollAt +
			ratePollGracePeriod - s.now
	}
	r.expiryCheckAt = min(cmp.Or(r.expiryCheckAt, math.MaxInt64), s.roundedUpDeadline(delay))
}

func (s *Service) deleteLimiterIfIdle(r *limiterOrRunRecord) {
	r.refillAndPrune(s.now)
	r.expiryCheckAt = 0
	s.scheduleLimiterCleanup(r)
	if r.usedPermits.Sign() == 0 && len(r.waiters) == 0 {
		s.limiterAndRunRecords = removeElement(s.limiterAndRunRecords, r)
	}
}
