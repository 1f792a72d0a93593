package raftwire

import (
	"sync"
	"time"
)

const (
	// minSlowCommit is the lowest latency that makes a commit slow. A longer HeartbeatTimeout replaces it.
	minSlowCommit = time.Second
	// slowCommitBudget is how much delay a leader may accumulate, in multiples of that latency.
	slowCommitBudget = 8
	// The budget doubles each time the node resigns, at most maxBudgetDoublings times. This limits
	// elections when every leader is slow. It is reset after budgetResetAfter without a slow commit.
	maxBudgetDoublings = 6
	budgetResetAfter   = time.Hour
)

// commitTimes detects a leader whose commits stay slow even though its heartbeats arrive. It is a
// leaky bucket: time spent waiting for slow commits fills it, and it drains at a third of that rate.
// It is safe for concurrent use.
type commitTimes struct {
	threshold time.Duration
	// exceeded is signaled by each sample that finds the bucket full.
	exceeded chan struct{}

	mu sync.Mutex
	// term and last identify the latest sample that found a slow commit.
	term uint64
	last time.Time
	// delay is the level of the bucket.
	delay     time.Duration
	doublings int
}

func newCommitTimes(heartbeatTimeout time.Duration) *commitTimes {
	return &commitTimes{threshold: max(heartbeatTimeout, minSlowCommit), exceeded: make(chan struct{}, 1)}
}

// sampleCommits checks the oldest pending proposal. The leader of term calls it for each heartbeat,
// so it needs no timer and also notices entries that never commit.
func (r *Raft) sampleCommits(term uint64) {
	c := r.commits
	c.mu.Lock()
	defer c.mu.Unlock()
	now := r.deps.Clocks.Mono.Now()
	if term < c.term || r.pending.longestWait(now) < c.threshold {
		return
	}
	if term > c.term {
		if r.transport.hasResigned(c.term) {
			c.doublings = min(c.doublings+1, maxBudgetDoublings)
		}
		c.term, c.delay = term, 0
	}
	elapsed := now.Sub(c.last)
	if elapsed > budgetResetAfter {
		c.doublings = 0
	}
	budget := slowCommitBudget * c.threshold << c.doublings
	c.delay = min(max(c.delay+min(elapsed, c.threshold)-elapsed/3, 0), budget)
	c.last = now
	if c.delay == budget {
		select {
		case c.exceeded <- struct{}{}:
		default:
		}
	}
}

// SlowCommits returns a channel that receives a value when this node's proposals have been
// persistently slow to commit and apply. With default timeouts, that takes at least 12 seconds.
func (r *Raft) SlowCommits() <-chan struct{} { return r.commits.exceeded }
