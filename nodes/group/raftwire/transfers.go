package raftwire

import (
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

// transfers detects a leadership-transfer flag that is stuck (rule U3). Raft sets the flag when a
// transfer begins and may never clear it, not even after a new election. The leader then rejects
// every proposal forever, and its heartbeats prevent other nodes from becoming leader. Only a
// restart helps.
type transfers struct {
	clock clockwork.Clock
	bound time.Duration
	guard *guard

	mu sync.Mutex
	// first and last are the start and end of the current run of transfer-related rejections, or zero if
	// there is none.
	first, last time.Time
}

// note records whether a leadership transfer caused Raft to reject a proposal.
func (t *transfers) note(rejected bool) {
	if t.stuck(rejected) {
		t.guard.fatal("%w has blocked all proposals for %v; restart the node to clear it", ErrTransferStuck, t.bound)
	}
}

func (t *transfers) stuck(rejected bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !rejected {
		t.first, t.last = time.Time{}, time.Time{}
		return false
	}
	now := t.clock.Now()
	// A rejection after a long gap may be caused by a different transfer, so restart the measurement.
	if t.first.IsZero() || now.Sub(t.last) > transferGap {
		t.first = now
	}
	t.last = now
	return now.Sub(t.first) > t.bound
}
