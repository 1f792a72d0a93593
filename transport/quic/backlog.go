package quic

import (
	"sync"

	"lockstep/internal/ratelimit"
)

const (
	// maxUnacceptedStreams limits the accept queue on a client connection. Additional streams wait
	// inside quic-go, at about 1 KB each. Nodes may queue up to Config.MaxStreams, because they
	// relay streams for many clients.
	maxUnacceptedStreams = 64
	// maxFullAcceptQueues is how many of a principal's connections may have a full accept queue at the same
	// time. The limit for all principals combined is twice that.
	maxFullAcceptQueues = 8
)

// streamBacklogLimiter counts the client connections whose accept queues are full.
type streamBacklogLimiter struct {
	mu sync.Mutex
	ratelimit.UsageCounter[string]
}

// tryAdd adds n (1 or -1) to the principal's count. It returns false if that would exceed the limit.
func (b *streamBacklogLimiter) tryAdd(principal string, n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n > 0 && !b.HasCapacityFor(principal, n, maxFullAcceptQueues) {
		return false
	}
	b.Add(principal, n)
	return true
}
