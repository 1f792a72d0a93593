package raftwire

import (
	"encoding/binary"
	"slices"
	"sync/atomic"

	"github.com/hashicorp/raft"
)

// keyCommittedConfigIndex stores the index of the last configuration known to be committed. Without
// it, a restarted node would accept removed members until it reconnected to a leader.
const keyCommittedConfigIndex = "lockstep.agreed"

// configTracker tracks membership state that hashicorp/raft does not expose.
type configTracker struct {
	// latestIndex is the log index of the latest membership change, or 0 if that change is included in the
	// newest snapshot. committedIndex is the index of the last change known to be committed.
	latestIndex, committedIndex atomic.Uint64
	// previousConfig is the configuration preceding the latest change. It is always committed, because leaders
	// make one change at a time.
	previousConfig atomic.Pointer[raft.Configuration]
	// raft is nil during startup, while Raft scans the entries after the newest snapshot. startupScanConfig is
	// the most recent configuration found by that scan.
	raft              atomic.Pointer[raft.Raft]
	startupScanConfig raft.Configuration
	// onAppend is called with the latest configuration in a batch of entries, before Raft uses it.
	onAppend func(raft.Configuration)
}

// recordEntry records e if it is a membership change, and returns the configuration in effect after e. It
// must be called before Raft processes e.
func (c *configTracker) recordEntry(e *raft.Log, before raft.Configuration) raft.Configuration {
	if e.Type != raft.LogConfiguration {
		return before
	}
	c.previousConfig.Store(&before)
	c.latestIndex.Store(e.Index)
	return raft.DecodeConfiguration(e.Data)
}

func (c *configTracker) recordAppendedEntries(entries []*raft.Log) {
	running := c.raft.Load()
	if running == nil || !slices.ContainsFunc(entries, func(e *raft.Log) bool { return e.Type == raft.LogConfiguration }) {
		return
	}
	latest := running.GetConfiguration().Configuration()
	for _, e := range entries {
		latest = c.recordEntry(e, latest)
	}
	c.onAppend(latest)
}

func (c *configTracker) recordStartupEntry(e *raft.Log) {
	if e.Type == raft.LogConfiguration && c.raft.Load() == nil {
		c.startupScanConfig = c.recordEntry(e, c.startupScanConfig)
	}
}

// loadPersisted loads the persisted state. It is called before Raft starts.
func (c *configTracker) loadPersisted(stable *stableStore, snapshots *snapshotStore) error {
	committed, err := stable.load(keyCommittedConfigIndex, 8)
	if err != nil {
		return err
	}
	if committed != nil {
		c.committedIndex.Store(binary.BigEndian.Uint64(committed))
	}
	if kept, _ := snapshots.List(); len(kept) > 0 {
		c.startupScanConfig = kept[0].Configuration
	}
	return nil
}

// IsMembershipCommitted reports whether the configuration returned by Members is known to be committed.
func (r *Raft) IsMembershipCommitted() bool {
	return r.log.configTracker.latestIndex.Load() <= max(r.log.configTracker.committedIndex.Load(), r.raft.CommitIndex())
}

// CommittedMembers returns the members of the latest configuration known to be committed. It lags Members by
// at most one change.
func (r *Raft) CommittedMembers() []Server {
	before := r.log.configTracker.previousConfig.Load()
	if before == nil || r.IsMembershipCommitted() {
		return r.Members()
	}
	return decodeServers(*before)
}

// MembersIndex returns the log index of the last membership change that this node has applied.
func (r *Raft) MembersIndex() uint64 {
	return max(r.log.configTracker.committedIndex.Load(), r.snapshots.membersIndex.Load())
}

// MembershipCommitCh returns a channel that is signaled when a membership change commits. Signals are coalesced.
func (r *Raft) MembershipCommitCh() <-chan struct{} { return r.membershipCommitCh }

func (r *Raft) recordConfigCommit(index uint64) {
	defer r.stableStore.lock()()
	if index > r.log.configTracker.committedIndex.Load() {
		r.stableStore.save(keyCommittedConfigIndex, binary.BigEndian.AppendUint64(nil, index))
		r.log.configTracker.committedIndex.Store(index)
	}
	trySignal(r.membershipCommitCh)
}
