package raftwire

import (
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
	"github.com/jonboulle/clockwork"
)

// leaderTransferWatchdog detects a leadership-transfer flag that is stuck (rule U3). Raft sets the flag when a
// transfer begins and may never clear it, not even after a new election. The leader then rejects
// every proposal forever, and its heartbeats prevent other nodes from becoming leader. Only a
// restart helps.
//
// Once Raft has reported a transfer's result, it normally keeps the flag only until its TimeoutNow call
// returns. The flag is therefore stuck if it is still set callTimeout later.
type leaderTransferWatchdog struct {
	clock       clockwork.Clock
	callTimeout time.Duration
	storeGuard  *storeFailureGuard

	mu sync.Mutex
	// pendingTransfers counts the transfers whose result Raft has not reported yet.
	pendingTransfers int
	// lastTransferEndedAt is when Raft last reported the result of a transfer that it had started.
	lastTransferEndedAt time.Time
}

func (t *leaderTransferWatchdog) beginTransfer() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pendingTransfers++
}

func (t *leaderTransferWatchdog) endTransfer(result error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.pendingTransfers--
	// A transfer that Raft did not start has not set the flag, and must not postpone the halt.
	wasRejected := errors.Is(result, raft.ErrLeadershipTransferInProgress) || errors.Is(result, raft.ErrNotLeader) ||
		errors.Is(result, raft.ErrEnqueueTimeout)
	if !wasRejected {
		t.lastTransferEndedAt = t.clock.Now()
	}
}

// haltIfStuck is called when Raft has rejected a proposal because the flag is set.
func (t *leaderTransferWatchdog) haltIfStuck() {
	t.mu.Lock()
	isPending, elapsed := t.pendingTransfers > 0, t.clock.Since(t.lastTransferEndedAt)
	t.mu.Unlock()
	if !isPending && elapsed > t.callTimeout {
		t.storeGuard.haltf("%w still blocks all proposals %v after it ended; restart the node to clear it",
			ErrLeaderTransferStuck, elapsed.Round(time.Millisecond))
	}
}
