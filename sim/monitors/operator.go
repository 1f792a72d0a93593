package monitors

import (
	"bytes"
	"slices"
	"time"

	"lockstep/nodes/backup"
)

var (
	// A membership change is committed before its request succeeds.
	ruleMemberChangeIsCommitted = newRule("MemberChangeIsCommitted")
	// A node on a healthy machine stops within its timeout, and without an error.
	ruleShutdownIsClean = newRule("ShutdownIsClean")
	// A requested snapshot includes every entry applied before the request.
	ruleRequestedSnapshotIsCurrent = newRule("RequestedSnapshotIsCurrent")
	// A backup is readable, matches the state at its index, and includes every entry committed before it started.
	ruleBackupIsComplete = newRule("BackupIsComplete")
	// A cluster has the federation's permissions, quotas, revocations, passwords and rules when it is activated.
	ruleActivationCopiesSettings = newRule("ActivationCopiesSettings")
)

// CheckShutdown checks the result of a graceful shutdown on a healthy machine. A node whose disk was
// corrupted may find the damage while it is stopping, and must then report it.
func (chk *Checker) CheckShutdown(node string, elapsed time.Duration, err error) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	isExpected := err == nil || chk.isCausedByCorruption(node, err)
	chk.require(ruleShutdownIsClean, isExpected, "%s was asked to stop %v ago: %v", node, elapsed, err)
}

// CheckActivation checks one setting of a cluster that has just been activated. peerValues lists the values
// that active clusters have had while this one was inactive.
func (chk *Checker) CheckActivation(cluster, setting, value string, peerValues []string) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	chk.require(ruleActivationCopiesSettings, slices.Contains(peerValues, value),
		"cluster %s was activated with the %s %q, but the active clusters had %q", cluster, setting, value, peerValues)
}

// CheckBackup checks a successful backup. committed is an index that was committed before the request.
func (chk *Checker) CheckBackup(file []byte, committed uint64) {
	header, state, err := backup.Read(bytes.NewReader(file))
	chk.mu.Lock()
	defer chk.mu.Unlock()
	if !chk.require(ruleBackupIsComplete, err == nil, "failed to read %d-byte backup: %v", len(file), err) {
		return
	}
	chk.require(ruleBackupIsComplete, state.Index() >= committed,
		"the backup from %s ends at index %d, but %d was committed before it began", header.Node, state.Index(), committed)
	// Raft's own entries advance the index, but no digest is recorded for them.
	if seen, known := chk.replicaStates.digestsByIndex[epochIndex{header.Epoch, header.Index}]; known {
		chk.require(ruleBackupIsComplete, state.Digest() == seen.digest,
			"the backup from %s does not match the state at index %d", header.Node, header.Index)
	}
}

// RecordSnapshotRequest records an upcoming snapshot request. Call onSuccess if the node takes a
// snapshot or reports that none is needed.
func (chk *Checker) RecordSnapshotRequest(node string) (onSuccess func()) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	n := chk.raft.nodes[node]
	if n == nil {
		return func() {} // the process has just lost its disk
	}
	applied := n.appliedIndex
	return func() {
		chk.mu.Lock()
		defer chk.mu.Unlock()
		chk.require(ruleRequestedSnapshotIsCurrent, n.snapshotLastEntry.index >= applied,
			"%s received a snapshot request at %d, but its latest snapshot is at %v", node, applied, n.snapshotLastEntry)
	}
}

// MemberChange is a requested role change, address change or leadership transfer.
type MemberChange struct {
	Node             string
	Role             MemberRole
	Address          string
	IsLeaderTransfer bool
}

func (c MemberChange) isReflectedIn(members *raftConfig) bool {
	m := members.findMember(c.Node)
	return (c.Role == "" || c.Role == m.role()) && (c.Address == "" || c.Address == m.address)
}

// MemberRole is the role requested for a node.
type MemberRole string

// Member roles. A node awaiting automatic promotion is treated as a voter.
const (
	RoleNone    MemberRole = "no member"
	RoleReplica MemberRole = "a replica"
	RoleVoter   MemberRole = "a voter"
)

func (m raftMember) role() MemberRole {
	switch {
	case m.node == "":
		return RoleNone
	case m.isVoter || m.awaitsPromotion:
		return RoleVoter
	}
	return RoleReplica
}

// RecordMemberChangeRequest records an upcoming membership request. If it succeeds, call onSuccess with
// the node that handled it.
func (chk *Checker) RecordMemberChangeRequest(change MemberChange) (onSuccess func(leader string)) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	chk.raft.requestedMemberChanges[change] = true
	commitAtRequest := map[*raftCluster]uint64{}
	for _, c := range chk.raft.clustersByID {
		commitAtRequest[c] = c.commitIndex
	}
	return func(leader string) {
		chk.mu.Lock()
		defer chk.mu.Unlock()
		n := chk.raft.nodes[leader]
		if n == nil || commitAtRequest[n.cluster] == 0 {
			return // the leader's disk has since been replaced
		}
		if change.IsLeaderTransfer {
			chk.require(ruleMemberChangeIsCommitted, leader == change.Node, "%s confirmed a transfer to %s but is still the leader",
				leader, change.Node)
			return
		}
		found := false
		for index := commitAtRequest[n.cluster]; index <= n.cluster.commitIndex && !found; index++ {
			e := n.cluster.committedEntries[index]
			found = e != nil && change.isReflectedIn(e.config)
		}
		chk.require(ruleMemberChangeIsCommitted, found, "%s confirmed %+v, but no configuration committed since the request reflects it",
			leader, change)
	}
}
