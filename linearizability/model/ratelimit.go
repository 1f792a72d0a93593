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

// limiter is a token bucket that uses exact rational arithmetic.
type limiter struct {
	// used is the number of permits in use as of the last refill. rate is in permits per nanosecond.
	used, rate *big.Rat
	refilled   time.Duration
	pollers    []*poller
}

// poller is a request in a limiter's queue.
type poller struct {
	request, principal string
	cost               int64
	arrival            uint64
	pollAt             time.Duration
}

// charge records an allowed request or a limiter reset so that a retry is not applied twice.
type charge struct {
	request, principal string
	at                 time.Duration
	available          uint64
}

// newcomer is the arrival order assigned to requests that are not queued yet. It sorts after all
// queued requests.
const newcomer uint64 = math.MaxUint64

func plus(x *big.Rat, n int64) *big.Rat   { return new(big.Rat).Add(x, big.NewRat(n, 1)) }
func times(x *big.Rat, n int64) *big.Rat  { return new(big.Rat).Mul(x, big.NewRat(n, 1)) }
func rateOf(l history.RateLimit) *big.Rat { return big.NewRat(int64(l.Rate), int64(l.Period)) }

func roundUp(x *big.Rat) *big.Int {
	n := new(big.Int).Neg(x.Num())
	return n.Neg(n.Div(n, x.Denom()))
}

// refillTime returns the time needed to refill the given permits, or 0 if permits is negative.
func refillTime(permits, rate *big.Rat) time.Duration {
	switch d := roundUp(new(big.Rat).Quo(permits, rate)); {
	case d.Sign() < 0:
		return 0
	case d.IsInt64():
		return time.Duration(d.Int64())
	}
	return math.MaxInt64
}

// limiterID returns a limiter's record ID.
func limiterID(key string, periodMs uint64) string { return fmt.Sprintf("%d/%s", periodMs, key) }

func idOf(l history.RateLimit) string {
	return limiterID(l.Key, roundUp(big.NewRat(int64(l.Period), int64(time.Millisecond))).Uint64())
}

// hasKey reports whether r is a limiter with a key.
func (r *record) hasKey() bool {
	return r.kind == history.RecordLimiter && !strings.HasSuffix(r.id, "/")
}

// available returns the part of a limit that a request may fill. The last quarter is reserved for
// limiters without a key.
func available(limit uint64, hasKey bool) uint64 {
	if hasKey && limit > 1 {
		return limit * 3 / 4
	}
	return limit
}

func invalidTake(c *history.Command) bool {
	limits, distinct := c.Limits.Items(), map[[2]string]bool{}
	for _, l := range limits {
		distinct[[2]string{l.Path, idOf(l)}] = true
		switch {
		case !validPath(l.Path), min(l.Rate, l.Cost) == 0, l.Cost > l.Burst, max(l.Rate, l.Burst) > maxRate:
			return true
		case !within(l.Period, time.Millisecond, tenYears), refillTime(big.NewRat(int64(l.Burst), 1), rateOf(l)) > tenYears:
			return true
		}
	}
	if c.Peek && (c.Wait != 0 || c.Withdraw) {
		return true
	}
	return len(limits) == 0 || len(limits) > maxLimitsAtOnce || len(distinct) < len(limits) || c.Wait < -1
}

// advance refills the bucket, and drops the requests that have stopped polling.
func (l *limiter) advance(now time.Duration) {
	l.used.Sub(l.used, times(l.rate, int64(now-l.refilled)))
	if l.used.Sign() < 0 {
		l.used = new(big.Rat)
	}
	l.refilled = now
	l.pollers = those(l.pollers, func(p *poller) bool { return now < p.pollAt+pollGrace })
}

// setRate changes the rate. The permits in use are preserved, rounded up to a multiple of 1/period.
func (l *limiter) setRate(to history.RateLimit) {
	l.rate = rateOf(to)
	l.used.SetFrac(roundUp(times(l.used, int64(to.Period))), big.NewInt(int64(to.Period)))
}

// reserved returns the permits reserved for earlier requests.
func (l *limiter) reserved(arrival uint64) (permits int64) {
	if arrival == newcomer && l.used.Sign() == 0 && len(l.pollers) > 0 && l.pollers[0].pollAt > l.refilled {
		return 0 // the bucket is full and the first waiter is not due to poll yet
	}
	for _, p := range l.pollers {
		if p.arrival < arrival {
			permits += p.cost
		}
	}
	return permits
}

// demand pairs a requested rate limit with the limiter's state. If the limiter is new, its record has
// not been stored yet.
type demand struct {
	history.RateLimit
	*record
}

// turn returns the time until the limit allows the request.
func (d demand) turn(arrival uint64) time.Duration {
	return refillTime(plus(d.used, d.reserved(arrival)+int64(d.Cost)-int64(d.Burst)), d.rate)
}

// slowest returns the first of the limits that delay a request the longest.
func slowest(demands []demand, arrival uint64) demand {
	return slices.MaxFunc(demands, func(a, b demand) int { return cmp.Compare(a.turn(arrival), b.turn(arrival)) })
}

func (s *Service) takePermits(c *history.Command) history.Result {
	if earlier := s.chargeOf(c); earlier != nil && !c.Peek {
		return history.Result{Kind: history.ResultRateDecision, Allowed: true, Remaining: earlier.available, Position: s.position()}
	}
	var uses []use
	for _, l := range c.Limits.Items() {
		uses = append(uses, use{path: l.Path, writes: !c.Withdraw && !c.Peek})
	}
	if r := s.admit(c, history.PermissionAcquire, uses...); r.Reason != 0 {
		return r
	}
	var demands []demand
	arrival := newcomer
	for _, l := range c.Limits.Items() {
		r := cmp.Or(s.record(history.RecordLimiter, l.Path, idOf(l)), &record{
			kind: history.RecordLimiter, path: l.Path, id: idOf(l), principal: c.Principal, limiter: limiter{used: new(big.Rat), rate: rateOf(l)},
		})
		r.advance(s.now)
		if p := first(r.pollers, func(p *poller) bool { return p.request == c.RequestHash }); p != nil && !c.Peek {
			arrival, r.pollers = p.arrival, remove(r.pollers, p)
		}
		demands = append(demands, demand{l, r})
	}
	switch {
	case c.Peek:
		turn := slowest(demands, arrival).turn(arrival)
		return s.rateDecision(demands, history.Result{Allowed: turn == 0, RetryAfter: turn})
	case c.Withdraw:
		return s.rateDecision(demands, history.Result{})
	case slices.ContainsFunc(demands, func(d demand) bool { return d.turn(arrival) > 0 }):
		return s.rateDecision(demands, s.denyOrQueue(c, demands, arrival))
	}
	return s.allow(c, demands)
}

func (s *Service) allow(c *history.Command, demands []demand) history.Result {
	var added []*record
	for _, d := range demands {
		if !slices.Contains(s.records, d.record) {
			added = append(added, d.record)
		}
	}
	hasKey := slices.ContainsFunc(demands, demand.hasKey)
	if r := cmp.Or(s.overCharges(c.Principal, hasKey), s.overBudget(added...)); r.Reason != 0 {
		return r
	}
	for _, r := range added {
		s.addRecord(r)
	}
	for _, d := range demands {
		d.setRate(d.RateLimit)
		d.used = plus(d.used, int64(d.Cost))
	}
	r := s.rateDecision(demands, history.Result{Allowed: true})
	s.charges = append(s.charges, &charge{c.RequestHash, c.Principal, s.now, r.Remaining})
	return r
}

func (s *Service) denyOrQueue(c *history.Command, demands []demand, arrival uint64) history.Result {
	for _, d := range demands {
		if rateOf(d.RateLimit).Cmp(d.rate) > 0 {
			d.setRate(d.RateLimit)
		}
	}
	d := slowest(demands, arrival)
	turn, wait := d.turn(arrival), c.Wait
	if wait == -1 {
		wait = math.MaxInt64
	}
	var backoff time.Duration
	switch {
	case turn > wait:
		return history.Result{RetryAfter: turn}
	case len(d.pollers) >= s.limits.MaxRateWaiters, arrival == newcomer && s.tooManyPollers(c.Principal, d.hasKey()):
		return history.Result{Queued: true, RetryAfter: min(max(turn, time.Second), wait, maxPoll)}
	case d.reserved(arrival) > int64(d.Burst-d.Cost): // back off if the first waiter is late to poll
		backoff = min((s.now-d.pollers[0].pollAt)/4, maxPollBackoff, wait)
	}
	if arrival == newcomer {
		s.lastArrival++
		arrival = s.lastArrival
	}
	poll := min(turn, wait, maxPoll)
	d.pollers = append(d.pollers, &poller{c.RequestHash, c.Principal, int64(d.Cost), arrival, s.now + poll})
	slices.SortFunc(d.pollers, func(a, b *poller) int { return cmp.Compare(a.arrival, b.arrival) })
	return history.Result{Queued: true, RetryAfter: max(poll, backoff)}
}

func (s *Service) rateDecision(demands []demand, r history.Result) history.Result {
	r.Kind, r.Position = history.ResultRateDecision, s.position()
	r.Remaining = maxRate
	for _, d := range demands {
		r.Remaining = min(r.Remaining, uint64(max(0, int64(d.Burst)-roundUp(d.used).Int64()-d.reserved(newcomer))))
		s.scheduleCheck(d.record)
	}
	return r
}

func (s *Service) resetLimiter(c *history.Command) history.Result {
	if s.chargeOf(c) != nil {
		return s.done()
	}
	if r := cmp.Or(s.admit(c, history.PermissionAcquire, use{path: c.Path, writes: true}), s.overCharges(c.Principal, c.Key != "")); r.Reason != 0 {
		return r
	}
	if r := s.record(history.RecordLimiter, c.Path, limiterID(c.Key, c.PeriodMs)); r != nil {
		r.used = new(big.Rat)
		s.checkLimiter(r)
	}
	s.charges = append(s.charges, &charge{request: c.RequestHash, principal: c.Principal, at: s.now})
	return s.done()
}

func (s *Service) chargeOf(c *history.Command) *charge {
	return first(s.charges, func(earlier *charge) bool { return earlier.request == c.RequestHash })
}

func (s *Service) overCharges(principal string, hasKey bool) history.Result {
	own := those(s.charges, func(c *charge) bool { return c.principal == principal })
	most := available(max(64, 2*uint64(s.limits.Locks)), hasKey)
	if limit := s.exceeded(principal, limitCharges, most, len(s.charges)+1, len(own)+1); limit != "" {
		return s.exhausted(limit)
	}
	return history.Result{}
}

func (s *Service) tooManyPollers(principal string, hasKey bool) bool {
	all, own := 1, 1
	for _, r := range s.records {
		all += len(r.pollers)
		own += len(those(r.pollers, func(p *poller) bool { return p.principal == principal }))
	}
	return s.exceeded(principal, "rate limit waiters", available(max(8, uint64(s.limits.Locks)/20), hasKey), all, own) != ""
}

// scheduleCheck schedules the limiter's next cleanup. This happens when the first queued request times
// out or, if the queue is empty, when the bucket has refilled.
func (s *Service) scheduleCheck(r *record) {
	in := refillTime(r.used, r.rate)
	if len(r.pollers) > 0 {
		in = slices.MinFunc(r.pollers, func(a, b *poller) int { return cmp.Compare(a.pollAt, b.pollAt) }).pollAt + pollGrace - s.now
	}
	r.checkAt = min(cmp.Or(r.checkAt, math.MaxInt64), s.secondAfter(in))
}

// checkLimiter deletes a limiter if it is idle.
func (s *Service) checkLimiter(r *record) {
	r.advance(s.now)
	r.checkAt = 0
	s.scheduleCheck(r)
	if r.used.Sign() == 0 && len(r.pollers) == 0 {
		s.records = remove(s.records, r)
	}
}
