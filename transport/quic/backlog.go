package quic

import (
	"sync"

	"lockstep/internal/ratelimit"
)

const (
	// maxAnnounced is how many streams of a client's connection may wait to be accepted. The others wait in quic-go, where
	// each takes about a kilobyte. Nodes may open as many as Config.MaxStreams, because they carry those of all their clients.
	maxAnnounced = 64
	// maxBacklogs is how many connections of one principal may have more streams than that while no other principal has any.
	// All principals together may have twice as many.
	maxBacklogs = 8
)

// backlogs counts the connections of clients on which many streams wait to be accepted.
type backlogs struct {
	mu sync.Mutex
	ratelimit.Tally[string]
}

// change counts a connection for n = 1, and no longer for n = -1. It returns false if the principal has too many.
func (b *backlogs) change(principal string, n int64) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n > 0 && !b.Fits(principal, n, maxBacklogs) {
		return false
	}
	b.Add(principal, n)
	return true
}
