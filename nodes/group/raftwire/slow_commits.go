package raftwire

import (
	"sync"
	"time"
)

const (
	// minSlowCommitLatency is the lowest latency that makes a commit slow. A longer HeartbeatTimeout replaces it.
	minSlowCommitLatency = time.Second
	// slowCommitBudgetFactor is how much delay a leader may accumulate, in multiples of that latency.
	slowCommitBudgetFactor = 8
	// The budget doubles each time the node resigns, at most maxSlowCommitDoublings times. This limits
	// elections when every leader is slow. It is reset after slowCommitResetInterval without a slow commit.
	maxSlowCommitDoublings  = 6
	slowCommitResetInterval = time.Hour
)

// slowCommitDetector detects a leader whose commits stay slow even though its heartbeats arrive. It is a
// leaky bucket: time spent waiting for slow commits fills it, and it drains at a third of that rate.
// It is safe for concurrent use.
type slowCommitDetector struct {
	latencyThreshold time.Duration
	// budgetExceededCh is signaled by each sample that finds the bucket full.
	budgetExceededCh chan struct{}

	mu sync.Mutex
	// term and lastSlowSampleAt identify the latest sample that found a slow commit.
	term             uint64
	lastSlowSampleAt time.Time
	// accumulatedDelay is the level of the bucket.
	accumulatedDelay time.Duration
	budgetDoublings  int
}

func newSlowCommitDetector(heartbeatTimeout time.Duration) *slowCommitDetector {
	return &slowCommitDetector{latencyThreshold: max(heartbeatTimeout, minSlowCommitLatency), budgetExceededCh: make(chan struct{}, 1)}
}

// sampleCommitLatency checks the oldest pending proposal. The leader of term calls it for each heartbeat,
// so it needs no timer and also notices entries that never commit.
func (r *Raft) sampleCommitLatency(term uint64) {
	c := r.slowCommitDetector
	c.mu.Lock()
	defer c.mu.Unlock()
	now := r.deps.Clocks.Mono.Now()
	if term < c.term || r.pendingProposals.oldestAge(now) < c.latencyThreshold {
		return
	}
	if term > c.term {
		if r.transport.hasResigned(c.term) {
			c.budgetDoublings = min(c.budgetDoublings+1, maxSlowCommitDoublings)
		}
		c.term, c.accumulatedDelay = term, 0
	}
	elapsed := now.Sub(c.lastSlowSampleAt)
	if elapsed > slowCommitResetInterval {
		c.budgetDoublings = 0
	}
	budget := slowCommitBudgetFactor * c.latencyThreshold << c.budgetDoublings
	c.accumulatedDelay = min(max(c.accumulatedDelay+min(elapsed, c.latencyThreshold)-elapsed/3, 0), budget)
	c.lastSlowSampleAt = now
	if c.accumulatedDelay == budget {
		select {
		case c.budgetExceededCh <- struct{}{}:
		default:
		}
	}
}

// SlowCommitCh returns a channel that receives a value when this node's proposals have been
// persistently slow to commit and apply. With default timeouts, that takes at least 12 seconds.
func (r *Raft) SlowCommitCh() <-chan struct{} { return r.slowCommitDetector.budgetExceededCh }
