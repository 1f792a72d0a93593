package monitors

import (
	"bytes"
	"time"

	"lockstep/nodes/backup"
)

var (
	// A change of members is committed before its request succeeds.
	changeIsCommitted = newRule("ChangeIsCommitted")
	// A node on a healthy machine stops within its timeout, and without an error.
	stopIsClean = newRule("StopIsClean")
	// After a request for a snapshot, the disk has one with all that was applied before.
	snapshotIsTaken = newRule("SnapshotIsTaken")
	// A backup can be read, and has the state at its index. It has all that was committed before it began.
	backupIsWhole = newRule("BackupIsWhole")
)

// Stopped checks the result of a clean stop during which the node's machine had no fault.
func (i *Checker) Stopped(node string, took time.Duration, err error) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.require(stopIsClean, err == nil, "%s was asked to stop %v ago: %v", node, took, err)
}

// BackedUp checks a backup that an operator has got without an error. committed is an index that was committed before the request.
func (i *Checker) BackedUp(file []byte, committed uint64) {
	header, state, err := backup.Read(bytes.NewReader(file))
	i.mu.Lock()
	defer i.mu.Unlock()
	if !i.require(backupIsWhole, err == nil, "a backup of %d bytes cannot be read: %v", len(file), err) {
		return
	}
	i.require(backupIsWhole, state.Index() >= committed,
		"the backup from %s ends at index %d, but %d was committed before it began", header.Node, state.Index(), committed)
	// Raft's own entries advance the index, but no digest is recorded for them.
	if seen, known := i.hash.digests[moment{header.Epoch, header.Index}]; known {
		i.require(backupIsWhole, state.Digest() == seen.sum, "the backup from %s is not the state at its index %d", header.Node, header.Index)
	}
}

// SnapshotRequested records that a node is about to be asked for a snapshot. The caller must call succeeded if the node answers that it
// has taken one, or needs none.
func (i *Checker) SnapshotRequested(node string) (succeeded func()) {
	i.mu.Lock()
	defer i.mu.Unlock()
	n := i.raft.nodes[node]
	if n == nil {
		return func() {} // the process has just lost its disk
	}
	applied := n.state
	return func() {
		i.mu.Lock()
		defer i.mu.Unlock()
		i.require(snapshotIsTaken, n.snapshot.index >= applied, "%s was asked for a snapshot at %d, and has one at %v", node, applied, n.snapshot)
	}
}

// Change is what an operator wants for a node: a role, an address, or the leadership.
type Change struct {
	Node    string
	Role    MemberRole
	Address string
	Leads   bool
}

func (c Change) isIn(members *memberList) bool {
	m := members.find(c.Node)
	return (c.Role == "" || c.Role == m.role()) && (c.Address == "" || c.Address == m.address)
}

// MemberRole is what an operator wants a node to be.
type MemberRole string

// The roles. A node that gets its vote as soon as it has caught up counts as a voter.
const (
	RoleNone    MemberRole = "no member"
	RoleReplica MemberRole = "a replica"
	RoleVoter   MemberRole = "a voter"
)

func (m raftMember) role() MemberRole {
	switch {
	case m.node == "":
		return RoleNone
	case m.voter || m.joining:
		return RoleVoter
	}
	return RoleReplica
}

// ChangeRequested records that an operator is about to ask for a change of members. If the request succeeds, the caller must call
// succeeded with the node that has answered it.
func (i *Checker) ChangeRequested(change Change) (succeeded func(leader string)) {
	i.mu.Lock()
	defer i.mu.Unlock()
	i.raft.requested[change] = true
	before := map[*raftCluster]uint64{}
	for _, c := range i.raft.clusters {
		before[c] = c.commit
	}
	return func(leader string) {
		i.mu.Lock()
		defer i.mu.Unlock()
		n := i.raft.nodes[leader]
		if n == nil || before[n.cluster] == 0 {
			return // the leader has got another disk since
		}
		if change.Leads {
			i.require(changeIsCommitted, leader == change.Node, "%s still leads, and confirms a transfer to %s", leader, change.Node)
			return
		}
		found := false
		for index := before[n.cluster]; index <= n.cluster.commit && !found; index++ {
			e := n.cluster.committed[index]
			found = e != nil && change.isIn(e.members)
		}
		i.require(changeIsCommitted, found, "%s confirms %+v, which no committed configuration has had since the request", leader, change)
	}
}
