package raftwire

import (
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/testprobe"
)

// maxIdleTime is how long a pipeline sends nothing. Only a request finds out that the follower has reset the stream.
const maxIdleTime = 10 * time.Second

// notifier wakes all goroutines that wait for a change.
type notifier struct {
	mu sync.Mutex
	// awaited is nil while nobody waits, so that a busy node allocates nothing here.
	awaited chan struct{}
}

// next returns a channel that the next call of notify closes.
func (n *notifier) next() <-chan struct{} {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.awaited == nil {
		n.awaited = make(chan struct{})
	}
	return n.awaited
}

func (n *notifier) notify() {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.awaited != nil {
		close(n.awaited)
		n.awaited = nil
	}
}

// Changed returns a channel that is closed when this node next stores entries or installs a snapshot, or when Leading or Leader change.
// Raft acts on the entries a moment later. The channel is also closed when a follower reports a later term.
func (r *Raft) Changed() <-chan struct{} { return r.log.changed.next() }

// Pulse returns a channel that receives a value after each heartbeat of a leader, and after each change of Leading or Leader. Unread
// values are merged into one.
func (r *Raft) Pulse() <-chan struct{} { return r.transport.dispatcher.pulse }

// onlyCommits reports whether a request only says that all entries that were sent are committed.
func onlyCommits(r *raft.AppendEntriesRequest) bool {
	return len(r.Entries) == 0 && r.PrevLogEntry > 0 && r.LeaderCommitIndex == r.PrevLogEntry
}

// responded notes whether the follower knows everything, so that the pipeline may idle.
//
// While it idles, only heartbeats renew the leader's lease. Raft sends each up to a fifth of HeartbeatTimeout after the response to
// the last one. A pipeline does not idle unless enough of them fit into the lease.
func (p *pipeline) responded(f *appendFuture) {
	cfg := &p.t.cfg
	if f.response.Success && onlyCommits(f.request) && cfg.HeartbeatTimeout/5+p.t.clock.Since(f.start) <= cfg.LeaderLease/beatsPerLease {
		p.known.Store(f.request.PrevLogEntry)
	}
}

// waitWhileIdle blocks while the follower needs no request. It reports whether it did so: the request is then outdated.
//
// Raft repeats its commit index after each CommitTimeout, even if the index has not moved. A longer CommitTimeout would
// delay commits on followers, and Raft's retries. Holding Raft's goroutine here stops the timer only while it is useless.
func (p *pipeline) waitWhileIdle(request *raft.AppendEntriesRequest) bool {
	if !onlyCommits(request) || p.known.Swap(0) != request.PrevLogEntry {
		return false
	}
	if p.t.transferring.Load() > 0 {
		return false // the transfer may be waiting for this call
	}
	log := p.t.dispatcher.log
	changed := log.changed.next() // before LastIndex, so that no entry slips between the two
	if last, _ := log.LastIndex(); last > request.PrevLogEntry {
		return false
	}
	if running := log.changes.running.Load(); running != nil && running.State() != raft.Leader {
		return false // its heartbeats would continue while it idles
	}
	testprobe.Reached(testprobe.RaftPipelineRested)
	timer := p.t.clock.NewTimer(maxIdleTime)
	defer timer.Stop()
	select {
	case <-changed:
	case <-p.out.Lost(): // a follower that starts again has forgotten the commit index
	case <-p.failed:
	case <-p.life.Done():
	case <-timer.Chan():
	}
	return true
}
