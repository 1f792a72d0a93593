package monitors

import (
	"encoding/binary"
	"maps"
	"slices"

	"github.com/hashicorp/raft"
)

// Durability rules.
var (
	storedIsSynced       = newRule("StoredIsSynced")
	restartLosesNothing  = newRule("RestartLosesNothing")
	termNeverGoesBack    = newRule("TermNeverGoesBack")
	writesKeepTheirOrder = newRule("WritesKeepTheirOrder")
	committedStays       = newRule("CommittedStays")
	logContinuesSnapshot = newRule("LogContinuesSnapshot")
)

// Stable store keys.
const (
	keyTerm     = "CurrentTerm"
	keyVote     = "lockstep.vote"
	keyIdentity = "lockstep.own.identity"
	keyMemories = "lockstep.own.memories"
)

// Exchanged records a disk replacement, which resets the node's expected durable state and audit log.
func (i *Checker) Exchanged(node string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	delete(i.raft.nodes, node)
	delete(i.audits.next, node)
}

// Rotted records that a fault corrupted a node's disk.
func (i *Checker) Rotted(node string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.raft.rotten[node] = true
}

// reopened records the disk contents at process startup.
func (i *Checker) reopened(name string, disk Medium, snapshots []*raft.SnapshotMeta, entries []*raft.Log) *raftNode {
	i.mu.Lock()
	defer i.mu.Unlock()
	n := &raftNode{name: name, cluster: i.raft.cluster(""), log: map[uint64]entryID{}, installs: map[entryID]int{}}
	n.elections.init()
	n.peerIdentities.init(i.now(), len(snapshots)+len(entries) > 0)
	for _, key := range []string{keyIdentity, keyMemories, keyTerm, keyVote} {
		i.valueStored(n, key, disk.StableValue(key))
	}
	n.openedIn = n.term
	n.inherited = maps.Clone(n.memories)
	n.condemned = n.outdated
	i.checkSynced(n, disk.UnsyncedLogSegment())
	if len(snapshots) > 0 {
		newest := snapshots[0]
		n.cluster.beginWith(newest)
		i.snapshotStored(n, entryID{newest.Index, newest.Term}, disk.UnsyncedSnapshot(newest.ID))
	}
	for _, e := range entries {
		at := entryID{e.Index, e.Term}
		if i.raft.rotten[name] { // nodes only detect a corrupt entry when they read it
			n.log[e.Index] = at
			n.lastStored = at
			continue
		}
		i.addEntry(n, e)
	}
	if before := i.raft.nodes[name]; before != nil && !i.raft.rotten[name] {
		i.compareWithPredecessor(n, before)
	}
	i.raft.nodes[name] = n
	return n
}

func (i *Checker) compareWithPredecessor(n, before *raftNode) {
	i.require(restartLosesNothing, n.snapshot.index >= before.snapshot.index, "%s has lost its snapshot at %v", n.name, before.snapshot)
	for _, index := range slices.Sorted(maps.Keys(before.log)) {
		if !i.require(restartLosesNothing, n.log[index] == before.log[index], "%s has lost %v", n.name, before.log[index]) {
			break
		}
	}
	n.agreed = before.agreed
	n.earlierStart = max(before.earlierStart, before.peerStart)
}

// beginWith uses a restored cluster's snapshot as its first entry, unless it already has entries.
func (c *raftCluster) beginWith(snapshot *raft.SnapshotMeta) {
	if len(c.entries) > 0 {
		return
	}
	e := &raftEntry{entryID: entryID{snapshot.Index, snapshot.Term}}
	c.entries[e.entryID] = e
	c.configure(e, snapshot.Configuration)
	c.commitUpTo(e)
	c.restored = e.members
}

func (i *Checker) checkSynced(n *raftNode, unsynced string) {
	i.require(storedIsSynced, unsynced == "", "%s relies on %s, which is not durable", n.name, unsynced)
}

// valueStored records a durable write to the stable store.
func (i *Checker) valueStored(n *raftNode, key string, sealed []byte) {
	const number, trailer = 8, 5
	if len(sealed) < number+trailer {
		return
	}
	value := sealed[:len(sealed)-trailer]
	switch key {
	case keyTerm:
		term := binary.BigEndian.Uint64(value)
		i.require(termNeverGoesBack, term >= n.term, "%s stored term %d after term %d", n.name, term, n.term)
		n.enterTerm(term)
	case keyVote:
		vote := ballot{binary.BigEndian.Uint64(value), string(value[number:])}
		if vote.term > n.term { // a vote also stores its term
			n.enterTerm(vote.term)
		}
		i.voteStored(n, vote)
	case keyIdentity:
		i.identityStored(n, value)
	case keyMemories:
		i.memoriesStored(n, value)
	}
}

func (n *raftNode) enterTerm(term uint64) {
	n.term = term
	n.entered[term] = termStart{n.end(), n.members()}
}

// checkNoWrite checks that the node has no log write in flight (raftwire rules E5 and E6).
func (i *Checker) checkNoWrite(n *raftNode, does string) {
	i.require(writesKeepTheirOrder, n.writing == 0, "%s %s while a log write is in progress", n.name, does)
}

// entriesStored records entries that a node has appended.
func (i *Checker) entriesStored(n *raftNode, entries []*raft.Log) {
	for _, e := range entries {
		i.ownConfiguration(n.name, e)
		_, follows := n.log[e.Index-1]
		i.require(logContinuesSnapshot, follows || e.Index <= n.snapshot.index+1, "%s stored entry %d after a gap", n.name, e.Index)
		if e.Index > 1 && n.cluster.terms[e.Term] == nil && n.cluster.entries[entryID{e.Index, e.Term}] == nil {
			i.claimsTerm(n, e.Term) // this node created the entry
		}
		entry, isNew := i.addEntry(n, e)
		if e.Index == 1 {
			i.checkFormation(n, entry.members)
		}
		t := n.cluster.terms[e.Term]
		if t == nil || t.leader != n {
			continue
		}
		if isNew && e.Type == raft.LogConfiguration {
			i.checkChange(t, entry.members)
		}
		t.synced = entry
		n.cluster.advanceCommit(t)
	}
}

// deleting checks entries that are about to be deleted. They must be covered by a durable snapshot or conflict
// with the leader's log. Entries created by that leader or committed before its term never conflict.
func (i *Checker) deleting(n *raftNode, from, to uint64) {
	needed := entryID{}
	for index := min(to, n.lastStored.index); index >= max(from, 1); index-- {
		e := n.cluster.entries[n.log[index]]
		delete(n.log, index)
		if e == nil || index <= n.snapshot.index {
			continue
		}
		if to < n.lastStored.index || e.term == n.term || e.committedIn != 0 && e.committedIn <= n.term {
			needed = e.entryID
		}
	}
	i.require(committedStays, needed == entryID{}, "%s deleted %v in term %d, with a snapshot at %d", n.name, needed, n.term, n.snapshot.index)
	if n.start == 0 && len(n.log) == 0 {
		n.lastStored = entryID{} // Raft has not read the log yet
	}
}

func (i *Checker) snapshotStored(n *raftNode, at entryID, unsynced string) {
	i.checkSynced(n, unsynced)
	i.require(stateNeverGoesBack, at.index > n.snapshot.index, "%s stored a snapshot at %v after one at %v", n.name, at, n.snapshot)
	n.snapshot = at
	n.cluster.disks[n.identity.Disk] = max(n.cluster.disks[n.identity.Disk], at.index)
}

// checkLogAtStart checks that a node's log is contiguous with its snapshot by the time it first
// contacts its peers (raftwire rule U4).
func (i *Checker) checkLogAtStart(n *raftNode) {
	same, overlaps := n.log[n.snapshot.index]
	_, follows := n.log[n.snapshot.index+1]
	continues := len(n.log) == 0 || overlaps && same == n.snapshot || !overlaps && follows
	i.require(logContinuesSnapshot, continues || i.raft.rotten[n.name],
		"%s starts with a log up to %v, which does not continue its snapshot at %v", n.name, n.lastStored, n.snapshot)
}
