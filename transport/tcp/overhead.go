package tcp

import (
	"maps"
	"sync"

	"lockstep/internal/ratelimit"
)

const (
	// connControlBudget is each client connection's budget for control frames between two idle checks. It is
	// enough for normal pings.
	connControlBudget = 4 * responseFrameCost
	// principalControlBudget is an additional budget for control frames between two idle checks,
	// shared by all of a principal's connections. It amounts to a few milliseconds of CPU time.
	principalControlBudget = 64 << 10
	// responseFrameCost is the cost of a frame that needs a system call to respond to. Other frames cost 1.
	responseFrameCost = 16
	// Data received for a closed stream is discarded, and costs one unit per discardedBytesPerCostUnit bytes.
	discardedBytesPerCostUnit = 256
)

// controlFrameLimiter rate-limits each principal's frames that do not advance any stream. These frames
// bypass flow control and are invisible to higher layers, so a client could otherwise use them to
// saturate a CPU.
type controlFrameLimiter struct {
	mu                 sync.Mutex
	bucketsByPrincipal map[string]*ratelimit.TokenBucket
}

func (l *controlFrameLimiter) hasBuckets() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.bucketsByPrincipal) > 0
}

func (c Config) controlFrameLimit() ratelimit.Limit {
	return ratelimit.Limit{PerSecond: principalControlBudget / c.idleCheckInterval().Seconds(), Burst: principalControlBudget}
}

// allowControlFrame deducts cost from a principal's control frame budget. It returns false if the budget
// is exhausted.
func (n *Network) allowControlFrame(principal string, cost int) bool {
	o := &n.controlFrameLimiter
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.bucketsByPrincipal == nil {
		o.bucketsByPrincipal = map[string]*ratelimit.TokenBucket{}
	}
	if o.bucketsByPrincipal[principal] == nil {
		o.bucketsByPrincipal[principal] = new(ratelimit.TokenBucket)
	}
	return o.bucketsByPrincipal[principal].Allow(n.cfg.controlFrameLimit(), float64(cost), n.deps.Clock.Now())
}

// pruneControlFrameBuckets drops the buckets of idle principals.
func (n *Network) pruneControlFrameBuckets() {
	n.controlFrameLimiter.mu.Lock()
	defer n.controlFrameLimiter.mu.Unlock()
	now := n.deps.Clock.Now()
	maps.DeleteFunc(n.controlFrameLimiter.bucketsByPrincipal,
		func(_ string, b *ratelimit.TokenBucket) bool { return b.IsFull(n.cfg.controlFrameLimit(), now) })
}

// chargeControlFrame charges a received frame to the peer's control frame budget. It returns false if the
// budget is exhausted. The caller must hold mu.
func (c *conn) chargeControlFrame(h frameHeader) bool {
	if !c.hasClientPeer() {
		return true
	}
	n := c.costOfFrame(h)
	c.controlFrameCost += n
	return n == 0 || c.controlFrameCost <= connControlBudget || c.network.allowControlFrame(c.peer.Principal, n)
}

func (c *conn) costOfFrame(h frameHeader) int {
	switch s := c.streams[h.streamID]; {
	case h.kind == framePing:
		return responseFrameCost
	case h.kind == frameData && s == nil:
		return 1 + int(h.value)/discardedBytesPerCostUnit
	case h.kind == frameOpen && c.err == nil, h.kind == frameData && h.value > 0: // already limited by flow control
		return 0
	case s != nil && s.resetErr == nil && (h.kind == frameReset || h.kind == frameEnd && !s.endReceived): // can only happen once per stream
		return 0
	}
	return 1
}
