package monitors

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/hashicorp/raft"
)

// Durability rules.
var (
	ruleStoredDataIsSynced      = newRule("StoredDataIsSynced")
	ruleRestartPreservesData    = newRule("RestartPreservesData")
	ruleTermNeverRegresses      = newRule("TermNeverRegresses")
	ruleLogWritesAreSerialized  = newRule("LogWritesAreSerialized")
	ruleCommittedEntriesSurvive = newRule("CommittedEntriesSurvive")
	ruleLogIsContiguous         = newRule("LogIsContiguous")
)

// Stable store keys.
const (
	storeKeyTerm      = "CurrentTerm"
	storeKeyVote      = "lockstep.vote"
	storeKeyIdentity  = "lockstep.own.identity"
	storeKeyPeerDisks = "lockstep.own.memories"
)

// RecordDiskSwap records a disk replacement, which resets the node's expected durable state and audit log.
func (chk *Checker) RecordDiskSwap(node string) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	delete(chk.raft.nodes, node)
	delete(chk.auditTracker.nextExpectedByNode, node)
}

// RecordDiskCorruption records that a fault corrupted a node's disk.
func (chk *Checker) RecordDiskCorruption(node string) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	chk.raft.corruptDiskNodes[node] = true
}

func (chk *Checker) recordDiskAtStartup(
	name string, disk DurableDisk, snapshots []*raft.SnapshotMeta, entries []*raft.Log, lastIndex uint64,
) *raftNode {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	n := &raftNode{name: name, cluster: chk.raft.getOrCreateCluster(""), log: map[uint64]entryID{}}
	n.electionState.init()
	n.peerAdmissionState.init(chk.now(), len(snapshots)+len(entries) > 0)
	for _, key := range []string{storeKeyIdentity, storeKeyPeerDisks, storeKeyTerm, storeKeyVote} {
		chk.observeStableWrite(n, key, disk.StableValue(key))
	}
	n.termAtStartup = n.term
	n.peerDisksAtStartup = maps.Clone(n.peerDisks)
	n.wasStaleAtStartup = n.isMarkedStale
	chk.checkDataIsSynced(n, disk.UnsyncedLogSegment())
	if len(snapshots) > 0 {
		newest := snapshots[0]
		n.cluster.seedFromSnapshot(newest)
		chk.observeSnapshotStored(n, entryID{newest.Index, newest.Term}, disk.UnsyncedSnapshot(newest.ID))
	}
	for _, e := range entries {
		id := entryID{e.Index, e.Term}
		if chk.raft.corruptDiskNodes[name] { // nodes only detect a corrupt entry when they read it
			n.log[e.Index] = id
			n.lastStoredEntry = id
			continue
		}
		chk.recordStoredEntry(n, e)
	}
	if predecessor := chk.raft.nodes[name]; predecessor != nil {
		n.lastBatchFirstIndex = predecessor.lastBatchFirstIndex
		if chk.raft.corruptDiskNodes[name] {
			chk.checkCorruptLogKeptLength(n, predecessor, lastIndex)
		} else {
			chk.checkRestartPreservedData(n, predecessor)
		}
	}
	chk.raft.nodes[name] = n
	return n
}

func (chk *Checker) checkRestartPreservedData(n, prev *raftNode) {
	chk.require(ruleRestartPreservesData, n.snapshotLastEntry.index >= prev.snapshotLastEntry.index,
		"%s has lost its snapshot at %v", n.name, prev.snapshotLastEntry)
	for _, index := range slices.Sorted(maps.Keys(prev.log)) {
		if !chk.require(ruleRestartPreservesData, n.log[index] == prev.log[index], "%s has lost %v", n.name, prev.log[index]) {
			break
		}
	}
	n.appliedConfigIndex = prev.appliedConfigIndex
	n.startCountBeforeRestart = max(prev.startCountBeforeRestart, prev.startCountSentToPeers)
}

// checkCorruptLogKeptLength checks that a corrupt disk that could be opened has lost at most its last batch, which
// looks like a torn write. Other entries may be unreadable, because the node halts when it reads one.
func (chk *Checker) checkCorruptLogKeptLength(n, prev *raftNode, lastIndex uint64) {
	var required uint64
	for index := range prev.log {
		if index < prev.lastBatchFirstIndex {
			required = max(required, index)
		}
	}
	chk.require(ruleRestartPreservesData, lastIndex >= required,
		"%s starts with a corrupt log that ends at %d, but had stored entry %d before its last batch", n.name, lastIndex, required)
}

// seedFromSnapshot uses a restored cluster's snapshot as its first entry, unless it already has entries.
func (c *raftCluster) seedFromSnapshot(snapshot *raft.SnapshotMeta) {
	if len(c.allEntries) > 0 {
		return
	}
	e := &raftEntry{entryID: entryID{snapshot.Index, snapshot.Term}}
	c.allEntries[e.entryID] = e
	c.recordConfiguration(e, snapshot.Configuration)
	c.commitUpTo(e)
	c.restoredConfig = e.config
}

func (chk *Checker) checkDataIsSynced(n *raftNode, unsynced string) {
	chk.require(ruleStoredDataIsSynced, unsynced == "", "%s relies on %s, which is not durable", n.name, unsynced)
}

func (chk *Checker) observeStableWrite(n *raftNode, key string, sealed []byte) {
	const termSize, trailerSize = 8, 5
	if len(sealed) < termSize+trailerSize {
		return
	}
	value := sealed[:len(sealed)-trailerSize]
	switch key {
	case storeKeyTerm:
		term := binary.BigEndian.Uint64(value)
		chk.require(ruleTermNeverRegresses, term >= n.term, "%s stored term %d after term %d", n.name, term, n.term)
		n.enterTerm(term)
	case storeKeyVote:
		vote := voteKey{binary.BigEndian.Uint64(value), string(value[termSize:])}
		if vote.term > n.term { // a vote also stores its term
			n.enterTerm(vote.term)
		}
		chk.observeVoteStored(n, vote)
	case storeKeyIdentity:
		chk.observeIdentityStored(n, value)
	case storeKeyPeerDisks:
		chk.observePeerDisksStored(n, value)
	}
}

func (n *raftNode) enterTerm(term uint64) {
	n.term = term
	n.termStartStates[term] = termStartState{n.lastEntry(), n.latestConfig()}
}

// checkNoLogWriteInFlight checks raftwire rules E5 and E6.
func (chk *Checker) checkNoLogWriteInFlight(n *raftNode, action string) {
	chk.require(ruleLogWritesAreSerialized, n.writesInFlight == 0, "%s %s while a log write is in progress", n.name, action)
}

func (chk *Checker) observeEntriesStored(n *raftNode, entries []*raft.Log) {
	n.lastBatchFirstIndex = entries[0].Index
	for _, e := range entries {
		chk.checkNoForeignConfig(n.name, e)
		_, hasPrevious := n.log[e.Index-1]
		chk.require(ruleLogIsContiguous, hasPrevious || e.Index <= n.snapshotLastEntry.index+1, "%s stored entry %d after a gap", n.name, e.Index)
		if e.Index > 1 && n.cluster.leaderTerms[e.Term] == nil && n.cluster.allEntries[entryID{e.Index, e.Term}] == nil {
			chk.checkLeaderClaim(n, e.Term) // this node created the entry
		}
		entry, isNew := chk.recordStoredEntry(n, e)
		if e.Index == 1 {
			chk.checkBootstrap(n, entry.config)
		}
		t := n.cluster.leaderTerms[e.Term]
		if t == nil || t.leader != n {
			continue
		}
		if isNew && e.Type == raft.LogConfiguration {
			chk.checkConfigChange(t, entry.config)
		}
		t.lastSyncedEntry = entry
		n.cluster.advanceCommit(t)
	}
}

// observeLogDeletion checks entries that are about to be deleted. They must be covered by a durable
// snapshot or conflict with the leader's log. Entries created by that leader or committed before
// its term never conflict.
func (chk *Checker) observeLogDeletion(n *raftNode, from, to uint64) {
	needed := entryID{}
	for index := min(to, n.lastStoredEntry.index); index >= max(from, 1); index-- {
		e := n.cluster.allEntries[n.log[index]]
		delete(n.log, index)
		if e == nil || index <= n.snapshotLastEntry.index {
			continue
		}
		if to < n.lastStoredEntry.index || e.term == n.term || e.commitTerm != 0 && e.commitTerm <= n.term {
			needed = e.entryID
		}
	}
	chk.require(ruleCommittedEntriesSurvive, needed == entryID{}, "%s deleted %v in term %d, with a snapshot at %d",
		n.name, needed, n.term, n.snapshotLastEntry.index)
	if n.startCount == 0 && len(n.log) == 0 {
		n.lastStoredEntry = entryID{} // Raft has not read the log yet
	}
}

func (chk *Checker) observeSnapshotStored(n *raftNode, id entryID, unsynced string) {
	chk.checkDataIsSynced(n, unsynced)
	chk.require(ruleStateNeverRegresses, id.index > n.snapshotLastEntry.index,
		"%s stored a snapshot at %v after one at %v", n.name, id, n.snapshotLastEntry)
	n.snapshotLastEntry = id
	n.cluster.lastIndexByDisk[n.ownDisk.Disk] = max(n.cluster.lastIndexByDisk[n.ownDisk.Disk], id.index)
}

// checkLogAtStart checks that a node's log is contiguous with its snapshot by the time it first
// contacts its peers (raftwire rule U4).
func (chk *Checker) checkLogAtStart(n *raftNode) {
	overlapping, overlaps := n.log[n.snapshotLastEntry.index]
	_, hasNext := n.log[n.snapshotLastEntry.index+1]
	isContiguous := len(n.log) == 0 || overlaps && overlapping == n.snapshotLastEntry || !overlaps && hasNext
	chk.require(ruleLogIsContiguous, isContiguous || chk.raft.corruptDiskNodes[n.name],
		"%s starts with a log up to %v, which does not continue its snapshot at %v", n.name, n.lastStoredEntry, n.snapshotLastEntry)
}
