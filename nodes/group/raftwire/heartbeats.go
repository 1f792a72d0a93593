package raftwire

import (
	"sync"
	"time"
)

const (
	// heartbeatsPerTimeout is the number of heartbeats per HeartbeatTimeout. Package detector
	// relies on this value.
	heartbeatsPerTimeout = 4
	// minHeartbeatsPerLease is the minimum number of heartbeats per leader lease period when there are no
	// appends to renew the lease.
	minHeartbeatsPerLease = 3
)

// heartbeatSchedule aligns the heartbeats to all followers to reduce wakeups on the leader. By
// default, Raft sends each one at a random 10-20% of HeartbeatTimeout after the previous response.
type heartbeatSchedule struct {
	startTime time.Time

	mu             sync.Mutex
	nextTimeByNode map[string]time.Time
}

// reserveNextSendTime returns how long to delay a heartbeat to node. A heartbeat that is already late
// is sent immediately.
func (s *heartbeatSchedule) reserveNextSendTime(node string, now time.Time, period time.Duration) time.Duration {
	s.mu.Lock()
	defer s.mu.Unlock()
	wait := min(max(s.nextTimeByNode[node].Sub(now), 0), period)
	s.nextTimeByNode[node] = s.startTime.Add(now.Add(wait).Sub(s.startTime).Truncate(period) + period)
	return wait
}

func (t *Transport) awaitHeartbeatDue(node string) {
	period := t.cfg.HeartbeatTimeout / heartbeatsPerTimeout
	if period > t.cfg.LeaderLease/minHeartbeatsPerLease {
		return
	}
	if wait := t.heartbeatSchedule.reserveNextSendTime(node, t.clock.Now(), period); wait > 0 {
		ctx, cancel := t.contextWithTimeout(wait)
		defer cancel()
		<-ctx.Done()
	}
}
