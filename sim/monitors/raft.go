package monitors

import (
	"encoding/binary"
	"hash/crc32"
	"slices"

	"github.com/hashicorp/raft"

	"lockstep/engine"
)

// Raft log invariants (Ongaro and Ousterhout 2014, figure 3).
var (
	ruleLogsMatch                  = newRule("LogsMatch")
	ruleCommittedEntriesAreDurable = newRule("CommittedEntriesAreDurable")
	ruleStateMachineSafety         = newRule("StateMachineSafety")
	ruleStateNeverRegresses        = newRule("StateNeverRegresses")
	ruleTimestampMatchesEntryTerm  = newRule("TimestampMatchesEntryTerm")
)

// recordStoredEntry records that a node stored an entry, and reports whether it was the first node to do so.
func (chk *Checker) recordStoredEntry(n *raftNode, e *raft.Log) (entry *raftEntry, isNew bool) {
	c, id := n.cluster, entryID{e.Index, e.Term}
	prevID, inLog := n.log[e.Index-1]
	if !inLog && n.snapshotLastEntry.index == e.Index-1 {
		prevID = n.snapshotLastEntry
	}
	previous := c.allEntries[prevID]
	n.log[e.Index] = id
	n.lastStoredEntry = id
	c.lastIndexByDisk[n.ownDisk.Disk] = max(c.lastIndexByDisk[n.ownDisk.Disk], e.Index)
	if first := c.allEntries[id]; first != nil {
		chk.require(ruleLogsMatch, first.checksum == entryChecksum(e), "%s stored %v with different contents than the first node", n.name, id)
		chk.require(ruleLogsMatch, previous == nil || previous == first.previous, "%s has %v after %v, unlike the first node", n.name, id, prevID)
		return first, false
	}
	entry = &raftEntry{entryID: id, checksum: entryChecksum(e), previous: previous, config: new(raftConfig)}
	c.allEntries[id] = entry
	if previous != nil {
		entry.config = previous.config
	}
	if e.Type == raft.LogCommand && len(e.Data) > 0 {
		entry.timestampTerm, _ = binary.Uvarint(e.Data[1:])
	}
	if e.Type == raft.LogConfiguration {
		c.recordConfiguration(entry, raft.DecodeConfiguration(e.Data))
	}
	return entry, true
}

// advanceCommit commits through the latest entry from t that the leader has synced and a majority has
// acknowledged. A configuration takes effect when stored, but Raft may commit the configuration entry
// itself using the previous quorum.
func (c *raftCluster) advanceCommit(t *leaderTerm) {
	for e := t.lastSyncedEntry; e != nil && e.term == t.lastSyncedEntry.term && e.index > c.commitIndex; e = e.previous {
		hasAcked := func(node string) bool { return node == t.leader.name || t.matchIndex[node] >= e.index }
		latest := t.lastSyncedEntry.config
		if latest.majoritySatisfies(hasAcked) || e.index <= latest.logIndex && latest.previous.majoritySatisfies(hasAcked) {
			c.commitUpTo(e)
			return
		}
	}
}

func (c *raftCluster) commitUpTo(last *raftEntry) {
	for e := last; e != nil && e.index > c.commitIndex; e = e.previous {
		e.commitTerm = last.term
		c.committedEntries[e.index] = e
	}
	c.commitIndex = last.index
}

func (chk *Checker) checkIsCommitted(n *raftNode, action string, index uint64) bool {
	return chk.require(ruleCommittedEntriesAreDurable, index <= n.cluster.commitIndex,
		"%s %s index %d, but only %d is synced on the leader and acknowledged by a majority", n.name, action, index, n.cluster.commitIndex)
}

// CheckEntryApply checks an entry that a node is applying. checksum covers the entry's commands.
func (chk *Checker) CheckEntryApply(node string, applied engine.Entry, checksum uint64) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	n, id := chk.raft.nodes[node], entryID{applied.Index, applied.Term}
	chk.advanceAppliedIndex(node, id.index)
	if n == nil || !chk.checkIsCommitted(n, "applies", id.index) {
		return
	}
	e := n.cluster.committedEntries[id.index]
	same := e != nil && e.entryID == id && (e.commandsChecksum == 0 || e.commandsChecksum == checksum)
	if !chk.require(ruleStateMachineSafety, same, "%s applied %v, which differs from the committed entry", node, id) {
		return
	}
	e.commandsChecksum = checksum
	n.appliedConfigIndex = max(n.appliedConfigIndex, e.config.logIndex)
	if t := n.cluster.leaderTerms[id.term]; t != nil && applied.Time != 0 {
		chk.require(ruleTimestampMatchesEntryTerm, e.timestampTerm == id.term && t.isServing,
			"%s used the timestamp in %v, which was not set by that term's leader", node, id)
	}
}

// advanceAppliedIndex records the index that a node's state is about to reach.
func (chk *Checker) advanceAppliedIndex(node string, index uint64) {
	if n := chk.raft.nodes[node]; n != nil {
		chk.require(ruleStateNeverRegresses, index >= n.appliedIndex, "state on %s regressed from index %d to %d", node, n.appliedIndex, index)
		n.appliedIndex = index
	}
}

// checkSnapshotMatchesLog checks that a snapshot matches a committed entry and the membership at that index.
func (chk *Checker) checkSnapshotMatchesLog(n *raftNode, id entryID, members raft.Configuration) {
	if !chk.checkIsCommitted(n, "stores a snapshot at", id.index) {
		return
	}
	e := n.cluster.committedEntries[id.index]
	chk.require(ruleStateMachineSafety, e != nil && e.entryID == id && slices.Equal(e.config.servers, parseMembers(members)),
		"%s stored a snapshot at %v with members %v, which does not match the committed log", n.name, id, members.Servers)
}

func entryChecksum(e *raft.Log) uint64 {
	return uint64(e.Type)<<32 | uint64(crc32.Update(crc32.ChecksumIEEE(e.Data), crc32.IEEETable, e.Extensions))
}
