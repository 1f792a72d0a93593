package raftwire

import (
	"sync"
	"time"
)

const (
	// beatsPerTimeout is how many heartbeats a leader sends in a HeartbeatTimeout. Package detector expects as many.
	beatsPerTimeout = 4
	// beatsPerLease is how many heartbeats must fit into the leader's lease if nothing else renews it.
	beatsPerLease = 3
)

// heartbeatSchedule lets the heartbeats to all followers leave together, so that they and their responses share the leader's wake-ups. Raft
// itself sends each at a random time, a tenth to a fifth of HeartbeatTimeout after the response to the last one.
type heartbeatSchedule struct {
	origin time.Time

	mu sync.Mutex
	// due has the first beat after the last heartbeat to each node.
	due map[string]time.Time
}

// delay returns how long a heartbeat to a node waits for its beat. One that has missed the beat leaves at once.
func (r *heartbeatSchedule) delay(node string, now time.Time, period time.Duration) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	wait := min(max(r.due[node].Sub(now), 0), period)
	r.due[node] = r.origin.Add(now.Add(wait).Sub(r.origin).Truncate(period) + period)
	return wait
}

// awaitBeat returns when the next heartbeat to a node may leave.
func (t *Transport) awaitBeat(node string) {
	period := t.cfg.HeartbeatTimeout / beatsPerTimeout
	if period > t.cfg.LeaderLease/beatsPerLease {
		return
	}
	if wait := t.heartbeats.delay(node, t.clock.Now(), period); wait > 0 {
		ctx, cancel := t.within(wait)
		defer cancel()
		<-ctx.Done()
	}
}
