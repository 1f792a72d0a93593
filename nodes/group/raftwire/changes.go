package raftwire

import (
	"encoding/binary"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// keyAgreed stores the index of the last configuration known to be committed. Without it, a restarted
// node would accept removed members until it reconnected to a leader.
const keyAgreed = "lockstep.agreed"

// changes tracks membership state that hashicorp/raft does not expose.
type changes struct {
	// index is the log index of the latest membership change, or 0 if that change is included in the
	// newest snapshot. agreed is the index of the last change known to be committed.
	index, agreed atomic.Uint64
	// before is the configuration preceding the latest change. It is always committed, because leaders
	// make one change at a time.
	before atomic.Pointer[raft.Configuration]
	// running is nil during startup, while Raft scans the entries after the newest snapshot. latest is
	// the most recent configuration found by that scan.
	running atomic.Pointer[raft.Raft]
	latest  raft.Configuration
}

// note records e if it is a membership change, and returns the configuration in effect after e. It
// must be called before Raft processes e.
func (c *changes) note(e *raft.Log, before raft.Configuration) raft.Configuration {
	if e.Type != raft.LogConfiguration {
		return before
	}
	c.before.Store(&before)
	c.index.Store(e.Index)
	return raft.DecodeConfiguration(e.Data)
}

// stored records membership changes in newly appended entries.
func (c *changes) stored(entries []*raft.Log) {
	running := c.running.Load()
	if running == nil || !slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type == raft.LogConfiguration }) {
		return
	}
	latest := running.GetConfiguration().Configuration()
	for _, e := range entries {
		latest = c.note(e, latest)
	}
}

// read records membership changes in the entries that Raft scans at startup.
func (c *changes) read(e *raft.Log) {
	if e.Type == raft.LogConfiguration && c.running.Load() == nil {
		c.latest = c.note(e, c.latest)
	}
}

// resume loads the persisted state. It is called before Raft starts.
func (c *changes) resume(stable *stableStore, snapshots *snapshotStore) error {
	agreed, err := stable.load(keyAgreed, 8)
	if err != nil {
		return err
	}
	if agreed != nil {
		c.agreed.Store(binary.BigEndian.Uint64(agreed))
	}
	if kept, _ := snapshots.List(); len(kept) > 0 {
		c.latest = kept[0].Configuration
	}
	return nil
}

// Agreed reports whether the configuration returned by Members is known to be committed.
func (r *Raft) Agreed() bool {
	return r.log.changes.index.Load() <= max(r.log.changes.agreed.Load(), r.raft.CommitIndex())
}

// Committed returns the members of the latest configuration known to be committed. It lags Members by
// at most one change.
func (r *Raft) Committed() []Server {
	before := r.log.changes.before.Load()
	if before == nil || r.Agreed() {
		return r.Members()
	}
	return serversOf(*before)
}

// MembersIndex returns the log index of the last membership change that this node has applied.
func (r *Raft) MembersIndex() uint64 {
	return max(r.log.changes.agreed.Load(), r.snapshots.membersIndex.Load())
}

// MembersSettled returns a channel that is signaled when a membership change commits. Signals are coalesced.
func (r *Raft) MembersSettled() <-chan struct{} { return r.settled }

// agree records that the configuration at index is committed.
func (r *Raft) agree(index uint64) {
	defer r.stable.lock()()
	if index > r.log.changes.agreed.Load() {
		r.stable.save(keyAgreed, binary.BigEndian.AppendUint64(nil, index))
		r.log.changes.agreed.Store(index)
	}
	wake(r.settled)
}
