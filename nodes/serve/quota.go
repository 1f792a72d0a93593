package serve

import (
	"fmt"
	"maps"
	"math"
	"strings"
	"sync"
	"time"

	"lockstep/api/capacity"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/ratelimit"
)

// quotaLimiter enforces request quotas with one token bucket per principal. Each bucket allows a burst
// of one second's worth of requests.
type quotaLimiter struct {
	mu      sync.Mutex
	buckets map[string]*quotaBucket
}

// quotaBucket is a token bucket with the limit under which it was last used.
type quotaBucket struct {
	ratelimit.TokenBucket
	limit ratelimit.Limit
	// charged is the recent rate at which tokens were removed.
	charged rate
	// fullUntil is the time until which the quota is reported as exhausted after a rejection.
	fullUntil time.Time
}

const (
	// requestsPerSecond is the default quota once the cluster has access rules. It does not apply to operators. Without it, a client
	// with few permissions could slow down all others.
	requestsPerSecond = 1000
	// Every bytesPerRequest bytes in a frame are charged as one extra request.
	bytesPerRequest = 1024
	// bindingsPerSecond is the minimum quota for session bindings. Clients must rebind all sessions
	// after a leader change, and throttling them could cause sessions to expire.
	bindingsPerSecond = 10_000
	// heartbeatsPerSecond is the minimum quota for heartbeats. Each one needs a quorum check and a
	// session lookup. This is enough for 40,000 sessions at the default TTL.
	heartbeatsPerSecond = 20_000
	// Bindings and heartbeats use separate buckets, keyed by these prefixes plus the principal.
	bindingsPrefix, heartbeatsPrefix = "\x00", "\x01"
)

// reportRejectionFor is how long a rejection shows in the capacity report. Bursts are rejected even
// if the average rate is far below the quota.
const reportRejectionFor = 30 * time.Second

// pruneBucketsAt is the number of buckets at which idle ones are dropped.
const pruneBucketsAt = 1024

// take removes the given number of tokens from a principal's bucket, which may leave a negative
// balance. If the balance is already below minTokens, it removes nothing and returns how long to wait.
func (m *quotaLimiter) take(principal string, quota uint32, weight int, minTokens float64, now time.Time) (wait time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	limit := ratelimit.Limit{PerSecond: float64(quota), Burst: float64(quota)}
	b := m.buckets[principal]
	if b == nil {
		m.dropIdle(now)
		b = &quotaBucket{limit: limit}
		m.buckets[principal] = b
	}
	left := b.Tokens(b.limit, now) // a new quota applies only from now on
	b.limit = limit
	if left < minTokens {
		if weight > 0 {
			b.fullUntil = now.Add(reportRejectionFor)
		}
		return limit.TimeFor(minTokens - left)
	}
	b.Take(limit, float64(weight), now)
	b.charged.add(float64(weight)*singleEvent, now)
	return 0
}

// measure reports the highest recent request rate relative to its quota. The token count would not
// provide an early warning, because a bucket stays full until the rate exceeds the quota.
func (m *quotaLimiter) measure(r capacity.Report, now time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for name, b := range m.buckets {
		perSecond := int64(math.Round(b.charged.now(now)))
		if now.Before(b.fullUntil) {
			perSecond = max(perSecond, int64(b.limit.PerSecond))
		}
		if perSecond > 0 {
			principal := strings.TrimLeft(name, bindingsPrefix+heartbeatsPrefix)
			r.Observe(capacity.RequestQuota, capacity.Principal(principal, perSecond), int64(b.limit.PerSecond))
		}
	}
}

// exhausted reports whether less than a tenth of a principal's quota is left. The quota must not be 0.
func (m *quotaLimiter) exhausted(principal string, quota uint32, now time.Time) bool {
	return m.take(principal, quota, 0, float64(quota)/10, now) > 0
}

// dropIdle deletes full buckets once the map has pruneBucketsAt entries. This is safe because a new
// bucket starts out full.
func (m *quotaLimiter) dropIdle(now time.Time) {
	if m.buckets == nil {
		m.buckets = map[string]*quotaBucket{}
	}
	if len(m.buckets) >= pruneBucketsAt {
		maps.DeleteFunc(m.buckets, func(_ string, b *quotaBucket) bool { return b.Full(b.limit, now) })
	}
}

// chargeWork charges a principal's quota for completed work, such as deadlock detection. It stops
// charging once the quota is overdrawn by about one second's worth, so that replaying old log entries
// cannot lock a principal out.
func (s *Server) chargeWork(principal string, weight int) {
	if list := s.ACL(); list != nil {
		if quota := quotaOf(list, principal).Requests; quota > 0 {
			s.limiter.take(principal, quota, min(weight, int(quota)), -float64(quota), s.clocks.Mono.Now())
		}
	}
}

// checkQuota charges the request to the principal's quota and returns a problem if it is exhausted.
// Heartbeats are delayed instead of rejected.
func (q *request) checkQuota() *lockstepv1.Problem {
	quota := q.conn.lookUp(q.server).quota.Requests
	if quota == 0 || q.row.cost == heartbeatQuota && q.conn.relay {
		return nil
	}
	minTokens, weight := 1.0, 1
	principal := q.Principal()
	bucket := principal
	if q.command != nil {
		weight = engine.CommandWeight(q.command)
	}
	switch q.row.cost {
	case bindingQuota:
		bucket, quota = bindingsPrefix+principal, max(quota, bindingsPerSecond)
	case heartbeatQuota:
		bucket, quota = heartbeatsPrefix+principal, max(quota, heartbeatsPerSecond)
		weight = max(len(q.frame.GetSendHeartbeats().GetHeartbeats()), q.length/bytesPerHeartbeat)
	case releasing:
		minTokens, weight = 1-float64(quota), 1 // the acquire was charged its full weight
	case byKeys:
		if c, parsed := q.command.(*engine.ChangeKeys); parsed && c.HasChanges() && !c.HasPuts() {
			minTokens = 1 - float64(quota)
		}
	case bySession:
		minTokens = 1 - float64(quota)
	case ordinary, large, bySearchTime:
	}
	weight = max(weight, 1+q.length/bytesPerRequest) // includes fields that the command discards
	wait := q.server.limiter.take(bucket, quota, weight, minTokens, q.server.clocks.Mono.Now())
	for q.row.cost == heartbeatQuota && wait > 0 && q.server.sleep(q.ctx, wait) {
		wait = q.server.limiter.take(bucket, quota, weight, minTokens, q.server.clocks.Mono.Now())
	}
	return overQuota(principal, quota, wait)
}

// chargeRequest is like checkQuota, but for requests on watch streams, which have no Caller.
func (s *Server) chargeRequest(principal string) *lockstepv1.Problem {
	s.requests.Add(1)
	if list := s.ACL(); list != nil {
		if quota := quotaOf(list, principal).Requests; quota > 0 {
			return overQuota(principal, quota, s.limiter.take(principal, quota, 1, 1, s.clocks.Mono.Now()))
		}
	}
	return nil
}

// overQuota returns a quota-exceeded problem, or nil if wait is 0.
func overQuota(principal string, quota uint32, wait time.Duration) *lockstepv1.Problem {
	if wait == 0 {
		return nil
	}
	return &lockstepv1.Problem{
		Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, RetryAfterNs: int64(max(wait, time.Millisecond)),
		Detail: fmt.Sprintf("%q exceeded its quota of %d requests per second; "+
			"reduce the request rate or ask an operator for a larger quota", principal, quota),
	}
}
