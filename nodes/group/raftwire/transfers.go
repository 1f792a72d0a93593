package raftwire

import (
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

// leaderTransferWatchdog detects a leadership-transfer flag that is stuck (rule U3). Raft sets the flag when a
// transfer begins and may never clear it, not even after a new election. The leader then rejects
// every proposal forever, and its heartbeats prevent other nodes from becoming leader. Only a
// restart helps.
type leaderTransferWatchdog struct {
	clock           clockwork.Clock
	maxTransferTime time.Duration
	storeGuard      *storeFailureGuard

	mu sync.Mutex
	// firstRejectedAt and lastRejectedAt are the start and end of the current run of
	// transfer-related rejections, or zero if there is none.
	firstRejectedAt, lastRejectedAt time.Time
}

func (t *leaderTransferWatchdog) recordProposal(rejected bool) {
	if t.recordAndCheckStuck(rejected) {
		t.storeGuard.haltf("%w has blocked all proposals for %v; restart the node to clear it", ErrLeaderTransferStuck, t.maxTransferTime)
	}
}

func (t *leaderTransferWatchdog) recordAndCheckStuck(rejected bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !rejected {
		t.firstRejectedAt, t.lastRejectedAt = time.Time{}, time.Time{}
		return false
	}
	now := t.clock.Now()
	// A rejection after a long gap may be caused by a different transfer, so restart the measurement.
	if t.firstRejectedAt.IsZero() || now.Sub(t.lastRejectedAt) > leaderTransferGapThreshold {
		t.firstRejectedAt = now
	}
	t.lastRejectedAt = now
	return now.Sub(t.firstRejectedAt) > t.maxTransferTime
}
