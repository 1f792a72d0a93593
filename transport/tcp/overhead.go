package tcp

import (
	"maps"
	"sync"

	"lockstep/internal/ratelimit"
)

const (
	// freeOverhead is the overhead that each connection of a client may cause in a step. It is enough for its pings.
	freeOverhead = 4 * responseOverhead
	// maxOverhead is how much more all connections of one principal may cause in a step. That takes a node some milliseconds.
	maxOverhead = 64 << 10
	// responseOverhead is the overhead of a frame whose response costs a system call. Other frames count 1.
	responseOverhead = 16
	// bytesPerOverhead is how many discarded bytes count as much as a frame.
	bytesPerOverhead = 256
)

// overhead limits, for each principal, the frames that make no progress on any stream. They need no credit, and nothing above the
// transport sees them. Without a limit, a client could keep a CPU busy with them.
type overhead struct {
	mu sync.Mutex
	of map[string]*ratelimit.TokenBucket
}

func (c Config) overheadLimit() ratelimit.Limit {
	return ratelimit.Limit{PerSecond: maxOverhead / c.step().Seconds(), Burst: maxOverhead}
}

// allowOverhead charges a principal, or returns false if it is over its limit.
func (n *Network) allowOverhead(principal string, cost int) bool {
	o := &n.overhead
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.of == nil {
		o.of = map[string]*ratelimit.TokenBucket{}
	}
	if o.of[principal] == nil {
		o.of[principal] = new(ratelimit.TokenBucket)
	}
	return o.of[principal].Allow(n.cfg.overheadLimit(), float64(cost), n.deps.Clock.Now())
}

// pruneOverhead drops the buckets of idle principals.
func (n *Network) pruneOverhead() {
	n.overhead.mu.Lock()
	defer n.overhead.mu.Unlock()
	now := n.deps.Clock.Now()
	maps.DeleteFunc(n.overhead.of, func(_ string, b *ratelimit.TokenBucket) bool { return b.Full(n.cfg.overheadLimit(), now) })
}

// chargeOverhead counts the overhead of a frame, and returns false if the peer has caused too much. The caller holds mu.
func (c *conn) chargeOverhead(h header) bool {
	if !c.isClient() {
		return true
	}
	n := c.overheadOf(h)
	c.overhead += n
	return n == 0 || c.overhead <= freeOverhead || c.network.allowOverhead(c.peer.Principal, n)
}

func (c *conn) overheadOf(h header) int {
	switch s := c.streams[h.stream]; {
	case h.kind == kindPing:
		return responseOverhead
	case h.kind == kindData && s == nil:
		return 1 + int(h.value)/bytesPerOverhead
	case h.kind == kindOpen && c.err == nil, h.kind == kindData && h.value > 0: // these need credit
		return 0
	case s != nil && s.reset == nil && (h.kind == kindReset || h.kind == kindEnd && !s.peerEnded): // once for each stream
		return 0
	}
	return 1
}
