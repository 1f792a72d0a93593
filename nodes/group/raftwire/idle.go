package raftwire

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/testprobe"
)

// maxPipelineIdleTime limits how long a pipeline can idle, because a stream reset is only detected
// by sending a request.
const maxPipelineIdleTime = 10 * time.Second

type changeNotifier struct {
	mu sync.Mutex
	// waitCh is nil when there are no waiters, which avoids allocations on a busy node.
	waitCh chan struct{}
}

// subscribe returns a channel that is closed by the next call to notify.
func (n *changeNotifier) subscribe() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.waitCh == nil {
		n.waitCh = make(chan struct{})
	}
	return n.waitCh
}

func (n *changeNotifier) notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.waitCh != nil {
		close(n.waitCh)
		n.waitCh = nil
	}
}

// NextStateChangeCh returns a channel that is closed the next time this node stores entries, installs a
// snapshot, sees IsLeader or Leader change, or receives a higher term from a follower. Raft may not
// have processed the new entries yet at that point.
func (r *Raft) NextStateChangeCh() <-chan struct{} { return r.log.changeNotifier.subscribe() }

// LeaderActivityCh returns a channel that is signaled on every leader heartbeat and whenever IsLeader or Leader
// changes. Signals are coalesced.
func (r *Raft) LeaderActivityCh() <-chan struct{} { return r.transport.dispatcher.leaderActivityCh }

// isCommitOnlyAppend reports whether r is an empty append that marks all previously sent entries as committed.
func isCommitOnlyAppend(r *raft.AppendEntriesRequest) bool {
	return len(r.Entries) == 0 && r.PrevLogEntry > 0 && r.LeaderCommitIndex == r.PrevLogEntry
}

// allowIdleIfCaughtUp checks whether a response shows that the follower is fully caught up. If so, it allows the
// pipeline to go idle.
//
// While the pipeline is idle, only heartbeats renew the leader lease. Raft sends each one up to
// HeartbeatTimeout/5 after the previous response, so idling is disabled if round trips are too slow to
// fit minHeartbeatsPerLease heartbeats into the lease.
func (p *appendPipeline) allowIdleIfCaughtUp(f *appendFuture) {
	cfg := &p.transport.cfg
	if f.response.Success && isCommitOnlyAppend(f.request) &&
		cfg.HeartbeatTimeout/5+p.transport.clock.Since(f.sentAt) <= cfg.LeaderLease/minHeartbeatsPerLease {
		p.ackedCommitIndex.Store(f.request.PrevLogEntry)
	}
}

// waitWhileIdle blocks while there is nothing new to send to the follower. It returns true if it
// blocked, in which case the request is stale.
//
// Raft resends the commit index every CommitTimeout even if it has not changed. Raising the timeout
// would delay follower commits and retries, so we block the replication goroutine instead.
func (p *appendPipeline) waitWhileIdle(request *raft.AppendEntriesRequest) bool {
	if !isCommitOnlyAppend(request) || p.ackedCommitIndex.Swap(0) != request.PrevLogEntry {
		return false
	}
	if p.transport.activeLeaderTransfers.Load() > 0 {
		return false // the transfer may be waiting for this call
	}
	log := p.transport.dispatcher.log
	changed := log.changeNotifier.subscribe() // subscribe before reading LastIndex to avoid missing an entry
	if last, _ := log.LastIndex(); last > request.PrevLogEntry {
		return false
	}
	if running := log.configTracker.raft.Load(); running != nil && running.State() != raft.Leader {
		return false // idling would keep the former leader's heartbeats running
	}
	testprobe.Reached(testprobe.RaftPipelineIdled)
	timer := p.transport.clock.NewTimer(maxPipelineIdleTime)
	defer timer.Stop()
	select {
	case <-changed:
	case <-p.outbound.ConnClosedCh(): // a restarted follower needs the commit index again
	case <-p.failedCh:
	case <-p.ctx.Done():
	case <-timer.Chan():
	}
	return true
}
