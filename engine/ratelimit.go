package engine

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/tokenbucket"
)

// TakePermits atomically consumes permits from one or more rate limiters.
//
//lockstep:command 36
type TakePermits struct {
	Principal string
	// RequestHash identifies the call across retries and polls. The hashed data must include Principal and Limits.
	RequestHash [32]byte
	Limits      []RateLimit
	// Wait is how much longer the caller is willing to wait.
	Wait WaitTimeout
	// Withdraw removes the request from its queue without taking any permits.
	Withdraw bool
	// Peek reports whether the request would be allowed, without taking permits or creating limiters.
	Peek bool
}

// RateLimit specifies a limiter, its settings and the number of permits to consume. Path, Key and Period
// identify the limiter.
type RateLimit struct {
	Path string
	// Key is the hash of the caller's key, or empty if there is none.
	Key    string
	Rate   uint64
	Period time.Duration
	Burst  uint64
	Cost   uint64
}

// RateDecision is the response to TakePermits. lockstep.v1.RateDecision describes the fields.
//
//lockstep:response 0
type RateDecision struct {
	Allowed    bool
	Queued     bool
	Remaining  uint64
	RetryAfter time.Duration
	Position   Position
}

// ResetLimiter refills a limiter. See TakePermits and RateLimit for the fields.
//
//lockstep:command 37
type ResetLimiter struct {
	Principal   string
	RequestHash [32]byte
	Path        string
	Key         string
	PeriodMs    uint64
}

// Bucket is the token bucket of a rate limiter.
type Bucket = tokenbucket.Bucket

// limiterState is the state of a rate limiter. If no record exists for a limiter, its bucket is full.
type limiterState struct {
	// bucket is the state as of updatedAt.
	bucket    Bucket
	updatedAt LogTime
	// waiters is sorted by arrival.
	waiters []rateWaiter
}

// LimiterID identifies a rate limiter. It includes the period, because limits such as 10 per second and
// 20 per day would otherwise refill each other's bucket.
type LimiterID struct {
	Path, Key string
	PeriodMs  uint64
}

func (id LimiterID) recordKey() RecordKey {
	return RecordKey{RecordLimiter, id.Path, strconv.FormatUint(id.PeriodMs, 10) + "/" + id.Key}
}

// limiterID is the inverse of LimiterID.recordKey.
func (k RecordKey) limiterID() LimiterID {
	period, key, _ := strings.Cut(k.ID, "/")
	periodMs, _ := strconv.ParseUint(period, 10, 64) // validated before the record is stored
	return LimiterID{Path: k.Path, Key: key, PeriodMs: periodMs}
}

// periodMillis rounds a period up to the resolution of the HTTP API, so that all clients find the same limiter.
func periodMillis(period time.Duration) uint64 {
	return uint64((period + time.Millisecond - 1) / time.Millisecond)
}

func (l *RateLimit) limiterID() LimiterID {
	return LimiterID{Path: l.Path, Key: l.Key, PeriodMs: periodMillis(l.Period)}
}

// limitForKeyedRequests returns how much of a limit or quota can be in use before requests with a
// key are rejected. End users can invent keys, so the rest is reserved for limiters without one. A
// smaller reserve than a quarter would not be enough, because a flooded principal could already
// exceed its fair share of it. A quota of 0 remains 0, which means that it is not set.
func limitForKeyedRequests[N uint32 | uint64](limit N) N {
	return max(N(uint64(limit)*3/4), min(limit, 1))
}

// availableLimit returns the part of a limit that is available to a request.
func availableLimit(hasKey bool, limit uint64) uint64 {
	if hasKey {
		return limitForKeyedRequests(limit)
	}
	return limit
}

func (p *TakePermits) validate() error {
	if len(p.Limits) == 0 || len(p.Limits) > MaxLimitsPerRequest {
		return fmt.Errorf("invalid number of limits %d: must be between 1 and %d", len(p.Limits), MaxLimitsPerRequest)
	}
	for i, l := range p.Limits {
		if err := l.validate(); err != nil {
			return err
		}
		if slices.ContainsFunc(p.Limits[:i], func(other RateLimit) bool { return other.limiterID() == l.limiterID() }) {
			return errors.New(l.Path + " appears twice with the same key and period: give each limit its own path")
		}
	}
	if p.Wait < WaitForever {
		return errors.New("invalid negative wait: use -1 to wait indefinitely")
	}
	if p.Peek && (p.Wait != NoWait || p.Withdraw) {
		return errors.New("a request that only reads a limiter cannot wait or withdraw")
	}
	return checkPrincipal(p.Principal)
}

func (l *RateLimit) validate() error {
	switch err := cmp.Or(checkPath(l.Path), checkHashString(l.Key), checkRate(l.Rate, l.Period)); {
	case err != nil:
		return err
	case l.Burst == 0 || l.Burst > MaxRate:
		return fmt.Errorf("invalid burst %d: must be between 1 and %d", l.Burst, MaxRate)
	case l.Cost == 0 || l.Cost > l.Burst:
		return fmt.Errorf("invalid cost %d: must be between 1 and the burst (%d)", l.Cost, l.Burst)
	case l.Burst > l.Rate && Bucket{Rate: l.Rate, Period: l.Period, Used: l.Burst}.RefillTime() > MaxPeriod:
		return fmt.Errorf("a burst of %d takes over 10 years to refill at %d per %v: lower the burst", l.Burst, l.Rate, l.Period)
	default:
		return nil
	}
}

func checkBucket(b Bucket) error {
	if b.Used > MaxRate || b.Fraction >= uint64(b.Period) {
		return errors.New("the number of permits in use is out of range")
	}
	return checkRate(b.Rate, b.Period)
}

func checkRate(rate uint64, period time.Duration) error {
	switch {
	case rate == 0 || rate > MaxRate:
		return fmt.Errorf("invalid rate %d: must be between 1 and %d permits per period", rate, MaxRate)
	case period < MinPeriod || period > MaxPeriod:
		return fmt.Errorf("invalid period %v: must be between %v and 10 years", period, MinPeriod)
	default:
		return nil
	}
}

func checkHashString(hash string) error { return checkText("hash", hash, MaxHashStringBytes) }

func (l *ResetLimiter) validate() error {
	if l.PeriodMs == 0 || l.PeriodMs > periodMillis(MaxPeriod) {
		return fmt.Errorf("invalid period of %d ms: specify the limiter's period, between %v and 10 years", l.PeriodMs, MinPeriod)
	}
	return cmp.Or(checkPath(l.Path), checkHashString(l.Key), checkPrincipal(l.Principal))
}

type rateLimiter struct {
	*keyedRecordStore
	rateReceiptIndex rateReceiptIndex
}

// rateLimitCharge is the working state for one limit in a request.
type rateLimitCharge struct {
	*RateLimit
	// record is the limiter's up-to-date, writable record, or nil if none exists.
	record *keyedRecord
	// costAhead is the total cost of the waiters that come before the request.
	costAhead uint64
}

// availablePermits returns the number of permits left after reserving setAside.
func (c *rateLimitCharge) availablePermits(setAside uint64) uint64 {
	if c.record != nil {
		setAside += c.record.bucket.PermitsInUse()
	}
	return c.Burst - min(c.Burst, setAside)
}

func (rl *rateLimiter) takePermits(c *TakePermits) Result {
	id := requestIDOf(&c.RequestHash)
	if r := rl.findRateReceipt(id); r != nil && !c.Peek {
		return &RateDecision{Allowed: true, Remaining: r.remainingPermits, Position: rl.applyCtx.position()}
	}
	u := rl.callerUsage(c.Principal)
	uses := make([]pathAccess, 0, MaxLimitsPerRequest)
	for i := range c.Limits {
		uses = append(uses, pathAccess{path: c.Limits[i].Path, mayWrite: !c.Withdraw && !c.Peek})
	}
	if rejection := rl.checkCallerAccess(u, authz.Acquire, uses...); rejection != nil {
		return rejection
	}
	demands := make([]rateLimitCharge, 0, MaxLimitsPerRequest)
	for i := range c.Limits {
		demands = append(demands, rateLimitCharge{RateLimit: &c.Limits[i], record: rl.findLimiter(c.Limits[i].limiterID())})
	}
	if c.Peek {
		return rl.peekDecision(demands)
	}
	arrival := rl.leaveRateQueue(demands, id)
	if c.Withdraw {
		return rl.completeRateDecision(demands, RateDecision{})
	}
	allowed := true
	for i := range demands {
		d := &demands[i]
		d.costAhead = rl.costAhead(d.record, arrival)
		allowed = allowed && d.availablePermits(d.costAhead) >= d.Cost
	}
	if allowed {
		return rl.consumePermits(u, id, demands)
	}
	blocker, waitTime := findLongestRateWait(demands)
	if c.Wait != WaitForever && waitTime > time.Duration(c.Wait) {
		return rl.completeRateDecision(demands, RateDecision{RetryAfter: waitTime})
	}
	poll := rl.joinRateQueue(u, blocker, rateWaiter{requestID: id, arrivalSeq: arrival}, waitTime, c.Wait)
	return rl.completeRateDecision(demands, RateDecision{Queued: true, RetryAfter: poll})
}

// peekDecision returns the decision that a new request would get. Unlike a denial, it never raises
// a limiter's rate.
func (rl *rateLimiter) peekDecision(demands []rateLimitCharge) Result {
	var waitTime time.Duration
	for _, d := range demands {
		if d.record != nil {
			waitTime = max(waitTime, d.record.bucket.WaitTime(rl.costAhead(d.record, 0 /* arrival */)+d.Cost, d.Burst))
		}
	}
	return rl.completeRateDecision(demands, RateDecision{Allowed: waitTime == 0, RetryAfter: waitTime})
}

// consumePermits consumes the permits for an allowed request. It fails if the cluster has no capacity to record
// the result.
func (rl *rateLimiter) consumePermits(u *principalUsage, id requestID, demands []rateLimitCharge) Result {
	if rejection := rl.checkRateCapacity(u, demands); rejection != nil {
		return rejection
	}
	for i := range demands {
		d := &demands[i]
		if d.record == nil {
			d.record = &keyedRecord{key: d.limiterID().recordKey(), principal: u.Principal, limiterState: limiterState{updatedAt: rl.logTime}}
			rl.insertRecord(d.record)
		}
		d.record.bucket = d.record.bucket.WithRate(d.Rate, d.Period)
		d.record.bucket.Used += d.Cost
	}
	decision := rl.completeRateDecision(demands, RateDecision{Allowed: true})
	rl.storeRateReceipt(rateReceipt{requestID: id, principal: u.Principal, createdAt: rl.logTime, remainingPermits: decision.Remaining})
	return decision
}

// checkRateCapacity rejects a request if caching its response or creating its limiters would exceed a
// limit or quota.
func (rl *rateLimiter) checkRateCapacity(u *principalUsage, demands []rateLimitCharge) Result {
	rejection := rl.checkRateReceiptCapacity(u, slices.ContainsFunc(demands, func(d rateLimitCharge) bool { return d.Key != "" }))
	budget := &limiterRecordLimit
	var missing []string
	for _, d := range demands {
		if d.record == nil {
			missing = append(missing, d.Path)
			if d.Key != "" {
				budget = &perKeyLimiterRecordLimit
			}
		}
	}
	if rejection != nil || len(missing) == 0 {
		return rejection
	}
	limiters, _ := rl.countLimitersAndRuns()
	return rl.checkRecordCapacity(u, budget, limiters, missing...)
}

// perKeyLimiterRecordLimit applies instead of limiterRecordLimit to a request that creates a limiter with a key.
var perKeyLimiterRecordLimit = keyedRecordLimit{
	limitName: limitKeyedLimiters, kinds: []RecordKind{RecordLimiter},
	limitFn: func(l Limits) uint64 { return limitForKeyedRequests(l.MaxLimiters()) },
	quotaFn: func(q authz.Quota) uint32 { return limitForKeyedRequests(q.Limiters) },
}

func (rl *rateLimiter) checkRateReceiptCapacity(u *principalUsage, hasKey bool) Result {
	limit := availableLimit(hasKey, rl.limits.MaxRateReceipts())
	return rl.applyCtx.checkLimit(u.permissions, limitRateReceipts, limit, rl.rateReceipts.Len()+1, u.rateReceiptCount+1)
}

// findLongestRateWait returns the limit that blocks a request the longest, and the wait time. It also applies
// rate increases so that they benefit callers that are already blocked. Decreases are not applied
// here, because refilling a large burst at a slower rate could block a key for years.
func findLongestRateWait(demands []rateLimitCharge) (blocker *rateLimitCharge, longest time.Duration) {
	for i := range demands {
		d := &demands[i]
		if d.record == nil {
			continue
		}
		if d.record.bucket.IsSlowerThan(d.Rate, d.Period) {
			d.record.bucket = d.record.bucket.WithRate(d.Rate, d.Period)
		}
		if wait := d.record.bucket.WaitTime(d.costAhead+d.Cost, d.Burst); wait > longest {
			blocker, longest = d, wait
		}
	}
	return blocker, longest
}

// completeRateDecision reschedules expiry for a request's limiters and fills in the rest of the response.
func (rl *rateLimiter) completeRateDecision(demands []rateLimitCharge, decision RateDecision) *RateDecision {
	decision.Remaining = math.MaxUint64
	decision.Position = rl.applyCtx.position()
	for _, d := range demands {
		decision.Remaining = min(decision.Remaining, d.availablePermits(rl.costAhead(d.record, 0 /* arrival */)))
		if d.record != nil {
			rl.scheduleLimiterExpiry(d.record)
		}
	}
	return &decision
}

func (rl *rateLimiter) resetLimiter(c *ResetLimiter) Result {
	id := requestIDOf(&c.RequestHash)
	if rl.findRateReceipt(id) != nil {
		return &Done{Position: rl.applyCtx.position()}
	}
	u := rl.callerUsage(c.Principal)
	if rejection := rl.checkCallerAccess(u, authz.Acquire, pathAccess{path: c.Path, mayWrite: true}); rejection != nil {
		return rejection
	}
	if rejection := rl.checkRateReceiptCapacity(u, c.Key != ""); rejection != nil {
		return rejection
	}
	if r := rl.findLimiter(LimiterID{Path: c.Path, Key: c.Key, PeriodMs: c.PeriodMs}); r != nil {
		r.bucket.Used, r.bucket.Fraction = 0, 0
		rl.expireLimiter(r)
	}
	rl.storeRateReceipt(rateReceipt{requestID: id, principal: c.Principal, createdAt: rl.logTime})
	return &Done{Position: rl.applyCtx.position()}
}

// findLimiter looks up a limiter and refills it to the current time. It returns nil if the limiter has
// no record.
func (rl *rateLimiter) findLimiter(id LimiterID) *keyedRecord {
	r, found := cow.Get(&rl.keyedRecords, id.recordKey())
	if !found {
		return nil
	}
	return rl.refreshLimiter(r)
}

// refreshLimiter makes a limiter writable, refills it and drops waiters that have stopped polling.
func (rl *rateLimiter) refreshLimiter(r *keyedRecord) *keyedRecord {
	r = rl.mutableRecord(r)
	r.bucket = r.bucket.AfterRefill(rl.logTime.Sub(r.updatedAt))
	r.updatedAt = rl.logTime
	rl.dropRateWaiters(r, func(w *rateWaiter) bool { return rl.logTime.Sub(w.nextPollAt) >= PollGracePeriod })
	return r
}

// scheduleLimiterExpiry schedules an expiry check for when the bucket will be full or, if there are waiters,
// when the first may time out. It never postpones an existing check, so most requests do not update
// the index. The caller must have called refreshLimiter.
func (rl *rateLimiter) scheduleLimiterExpiry(r *keyedRecord) {
	at := MaxLogTime
	if len(r.waiters) == 0 {
		at = roundedExpiry(rl.logTime, r.bucket.RefillTime())
	} else {
		for i := range r.waiters {
			at = min(at, r.waiters[i].nextPollAt)
		}
		at = roundedExpiry(at, PollGracePeriod)
	}
	if r.expiresAt == 0 || at < r.expiresAt {
		rl.setExpiry(r, at)
	}
}

// expireLimiter deletes a limiter if it is full and has no waiters, and reschedules it otherwise.
func (rl *rateLimiter) expireLimiter(r *keyedRecord) {
	r = rl.refreshLimiter(r)
	if r.bucket.PermitsInUse() == 0 && len(r.waiters) == 0 {
		rl.deleteRecord(r)
		return
	}
	rl.setExpiry(r, 0)
	rl.scheduleLimiterExpiry(r)
}
