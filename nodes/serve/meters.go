package serve

import (
	"fmt"
	"maps"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/ratelimit"
)

// meters counts the requests of each principal that has a quota for them. Each has a bucket that fills with the quota in every
// second, and holds as many as one second brings.
type meters struct {
	mu sync.Mutex
	of map[string]*quotaBucket
}

// quotaBucket is a token bucket with the limit under which it was last used.
type quotaBucket struct {
	ratelimit.TokenBucket
	limit ratelimit.Limit
}

const (
	// requestsPerSecond is the quota of a principal that has none, if the cluster has rules. The principal is no
	// operator. A client with few rights could slow all others down otherwise.
	requestsPerSecond = 1000
	// bytesPerRequest is the length of a frame that counts as another request.
	bytesPerRequest = 1024
	// bindingsPerSecond is how many sessions a principal may bind in a second if its quota is smaller. After a
	// change of the leader, clients bind all their sessions again, and those that are late expire.
	bindingsPerSecond = 10_000
	// heartbeatsPerSecond is the same for heartbeats. Requests for them are small, and each needs a quorum check and a look
	// at the session. This suffices for 40,000 sessions with the default TTL.
	heartbeatsPerSecond = 20_000
	// These begin the names of the meters for all this.
	bindingsMeter, heartbeatsMeter = "\x00", "\x01"
)

// manyMeters is the number of meters at which those of idle principals are dropped.
const manyMeters = 1024

// take takes a request from the bucket of a principal, which counts as many as it weighs. It returns how long to wait if
// the bucket has less than least.
func (m *meters) take(principal string, quota uint32, weight int, least float64, now time.Time) (wait time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	limit := ratelimit.Limit{PerSecond: float64(quota), Burst: float64(quota)}
	b := m.of[principal]
	if b == nil {
		m.dropIdle(now)
		b = &quotaBucket{limit: limit}
		m.of[principal] = b
	}
	left := b.Tokens(b.limit, now) // a new quota applies only from now on
	b.limit = limit
	if left < least {
		return limit.TimeFor(least - left)
	}
	b.Take(limit, float64(weight), now)
	return 0
}

// exhausted reports whether a principal has left less than a tenth of its quota, which must not be 0.
func (m *meters) exhausted(principal string, quota uint32, now time.Time) bool {
	return m.take(principal, quota, 0, float64(quota)/10, now) > 0
}

// dropIdle makes room for another meter. A full bucket is as good as none.
func (m *meters) dropIdle(now time.Time) {
	if m.of == nil {
		m.of = map[string]*quotaBucket{}
	}
	if len(m.of) >= manyMeters {
		maps.DeleteFunc(m.of, func(_ string, b *quotaBucket) bool { return b.Full(b.limit, now) })
	}
}

// chargeSearch counts a principal's searches for deadlocks towards its quota of requests, after they were made. The debt
// stays near that of one second, also when a node applies old entries.
func (s *Server) chargeSearch(principal string, weight int) {
	if list := s.ACL(); list != nil {
		if quota := quotaOf(list, principal).Requests; quota > 0 {
			s.meters.take(principal, quota, min(weight, int(quota)), -float64(quota), s.clocks.Mono.Now())
		}
	}
}

// hasty refuses a request if the client's principal sends more in a second than its quota allows.
func (q *request) hasty() *lockstepv1.Problem {
	quota := q.conn.lookUp(q.server).quota.Requests
	if quota == 0 || q.row.cost == beats && q.conn.relay {
		return nil
	}
	least, principal, weight := 1.0, q.Principal(), 1
	meter := principal
	if q.command != nil {
		weight = engine.Weight(q.command)
	}
	switch q.row.cost {
	case binds:
		meter, quota = bindingsMeter+principal, max(quota, bindingsPerSecond)
	case beats:
		meter, quota = heartbeatsMeter+principal, max(quota, heartbeatsPerSecond)
		weight = max(len(q.frame.GetSendHeartbeats().GetHeartbeats()), q.length/bytesPerHeartbeat)
	case givesBack:
		least, weight = 1-float64(quota), 1 // what it gives back was charged before
	case byKeys:
		if c, parsed := q.command.(*engine.ChangeKeys); parsed && c.Changes() && !c.Puts() {
			least = 1 - float64(quota)
		}
	case ordinary, large, bySession, search:
	}
	weight = max(weight, 1+q.length/bytesPerRequest) // also for fields that the command does not keep
	wait := q.server.meters.take(meter, quota, weight, least, q.server.clocks.Mono.Now())
	for q.row.cost == beats && wait > 0 && q.server.sleep(q.ctx, wait) {
		wait = q.server.meters.take(meter, quota, weight, least, q.server.clocks.Mono.Now())
	}
	if wait == 0 {
		return nil
	}
	return &lockstepv1.Problem{
		Code: lockstepv1.Code_CODE_RESOURCE_EXHAUSTED, RetryAfterNs: int64(max(wait, time.Millisecond)),
		Detail: fmt.Sprintf("%q has sent more than the %d requests in a second that its quota allows: "+
			"send fewer, or ask an operator for a larger quota", principal, quota),
	}
}
