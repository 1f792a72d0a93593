package raftwire

import (
	"encoding/binary"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// keyAgreed has the index of the last configuration that this node has seen committed. Without it, a node
// that starts again would accept members that were removed before, until it hears from a leader.
const keyAgreed = "lockstep.agreed"

// changes remembers what hashicorp/raft knows about the members and does not tell.
type changes struct {
	// index identifies the latest entry that changes the members, or 0 if the newest snapshot has the change.
	// agreed identifies the last one that this node has seen committed.
	index, agreed atomic.Uint64
	// before has the members before the latest change. They are committed, because a leader makes one change
	// at a time.
	before atomic.Pointer[raft.Configuration]
	// running is nil while Raft starts. Until then, Raft reads all entries after the newest snapshot, and latest
	// has the configuration before the next one.
	running atomic.Pointer[raft.Raft]
	latest  raft.Configuration
}

// note is called with an entry before Raft acts on it, together with the configuration that the entries
// before it have left. It returns the one that this entry leaves.
func (c *changes) note(e *raft.Log, before raft.Configuration) raft.Configuration {
	if e.Type != raft.LogConfiguration {
		return before
	}
	c.before.Store(&before)
	c.index.Store(e.Index)
	return raft.DecodeConfiguration(e.Data)
}

// stored notes entries that are new.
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

// read notes the entries that Raft reads while it starts.
func (c *changes) read(e *raft.Log) {
	if e.Type == raft.LogConfiguration && c.running.Load() == nil {
		c.latest = c.note(e, c.latest)
	}
}

// resume returns to what the disk knows before Raft starts.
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

// Agreed reports whether this node knows that the configuration behind Members is committed.
func (r *Raft) Agreed() bool {
	return r.log.changes.index.Load() <= max(r.log.changes.agreed.Load(), r.raft.CommitIndex())
}

// Committed returns the members of the last configuration that this node knows to be committed: that of
// Members, or the one before.
func (r *Raft) Committed() []Server {
	before := r.log.changes.before.Load()
	if before == nil || r.Agreed() {
		return r.Members()
	}
	return serversOf(*before)
}

// MembersSettled returns a channel that receives a value after a change of the members was committed. Unread
// values are merged into one.
func (r *Raft) MembersSettled() <-chan struct{} { return r.settled }

// agree records that the configuration at index is committed.
func (r *Raft) agree(index uint64) {
	r.stable.mu.Lock()
	defer r.stable.mu.Unlock()
	if index > r.log.changes.agreed.Load() {
		r.stable.save(keyAgreed, binary.BigEndian.AppendUint64(nil, index))
		r.log.changes.agreed.Store(index)
	}
	wake(r.settled)
}
