package raftwire

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"lockstep/internal/probe"
)

// A commit needs only the fastest majority. So a busy leader lets the entries for the other followers gather, and each of those syncs
// once for many entries. The field calls this thrifty (Moraru, Andersen, Kaminsky: "There Is More Consensus in Egalitarian
// Parliaments").
//
// It only delays requests and the news of commits, as any network may. Safety does not depend on this file.

const (
	// longestLag bounds the delay. So does CommitTimeout.
	longestLag = 25 * time.Millisecond
	// A leader is busy after busyAfter entries that came at a rate of at least one in that time.
	busyAfter = 16
	// checkEvery is the time between two looks at the commits of the others.
	checkEvery = 2 * time.Millisecond
)

// thrift is what a pipeline knows about the use of its follower.
type thrift struct {
	// spare is set if the follower has confirmed its last entries after their commit. needed gets a signal when that ends.
	spare  atomic.Bool
	needed chan struct{}

	// Only Raft's goroutine uses the other fields. streak counts up to busyAfter, and sentAt is the time of the last request.
	streak int
	sentAt time.Time
	// told is the commit index that the follower has got at toldAt.
	told   uint64
	toldAt time.Time
}

func (t *Transport) lag() time.Duration { return min(t.cfg.CommitTimeout, longestLag) }

// busy counts a request, and reports whether entries follow each other closely. That is of no use to a follower that is catching up.
func (p *pipeline) busy(request *raft.AppendEntriesRequest, now time.Time) bool {
	n := len(request.Entries)
	p.streak = min(p.streak+n, busyAfter)
	if now.Sub(p.sentAt) >= time.Duration(n)*p.t.lag() || !onlyCommands(request.Entries) {
		p.streak = 0
	}
	p.sentAt = now
	return p.streak == busyAfter && n < p.t.cfg.MaxAppendEntries
}

// commitToTell returns the commit index for the request that busy has just counted. A follower that commits wait for gets a new one
// only now and then. It applies many entries at once faster than each between two appends.
func (p *pipeline) commitToTell(commit uint64, busy bool) uint64 {
	if !busy || p.spare.Load() || !p.t.mayGather() || p.sentAt.Sub(p.toldAt) >= p.t.lag() {
		p.told, p.toldAt = commit, p.sentAt
	}
	return p.told
}

// rank notes whether a commit has waited for a response. It must see the response before Raft does.
func (p *pipeline) rank(f *appendFuture) {
	running, entries := p.t.gate.log.changes.running.Load(), f.request.Entries
	if running == nil || len(entries) == 0 {
		return
	}
	spare := f.response.Success && running.CommitIndex() >= entries[len(entries)-1].Index
	if !spare {
		p.t.commitTook.Store(int64(p.t.clock.Since(f.start)))
	}
	if p.spare.Swap(spare) && !spare {
		wake(p.needed)
	}
}

// gather holds Raft's goroutine while the others commit without this follower, which has got the entries up to sent. Raft then puts all
// later entries into one request. If an entry waits twice as long as the last one did, one of the others has become slow.
func (p *pipeline) gather(sent uint64) {
	if !p.spare.Load() {
		return
	}
	probe.Reached(probe.RaftEntriesGathered)
	t, running := p.t, p.t.gate.log.changes.running.Load()
	watched, since := sent, p.sentAt
	for seen := sent; t.mayGather() && p.sleep(min(checkEvery, t.lag()-t.clock.Since(p.sentAt))); {
		last := running.LastIndex()
		if running.CommitIndex() >= watched {
			watched, since = last, t.clock.Now()
		} else if t.clock.Since(since) >= 2*time.Duration(t.commitTook.Load()) {
			probe.Reached(probe.RaftSpareFollowerCalled)
			return
		}
		if last+(last-seen) >= sent+uint64(t.cfg.MaxAppendEntries) { // at the next check, they would not fit into a request
			return
		}
		seen = last
	}
}

// Prompt tells a leader that a follower waits for its entries. Nothing is held back for the next 25 ms.
func (r *Raft) Prompt() { r.transport.prompted.Store(new(r.transport.clock.Now())) }

func (t *Transport) mayGather() bool {
	at := t.prompted.Load()
	return t.transferring.Load() == 0 && (at == nil || t.clock.Since(*at) >= longestLag)
}

// sleep reports whether a positive time has passed, and the follower is still spare.
func (p *pipeline) sleep(d time.Duration) bool {
	if d <= 0 {
		return false
	}
	timer := p.t.clock.NewTimer(d)
	defer timer.Stop()
	for p.spare.Load() {
		select {
		case <-timer.Chan():
			return true
		case <-p.needed:
		}
	}
	return false
}
