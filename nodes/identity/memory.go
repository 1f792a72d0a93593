package identity

import (
	"fmt"
	"maps"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

func (m memory) message() *lockstepv1.PeerDiskState {
	return &lockstepv1.PeerDiskState{DiskId: m.Disk, StartCount: m.StartCount, ProcessId: m.ProcessID, Term: m.Term, AckedIndex: m.AckedIndex}
}

// haltDelay is how long a node that has not joined keeps running after finding that its disk is stale.
// It rejects all connections during this time. The delay lets its introduction reach the peer, so that
// the peer can report the stale copy.
const haltDelay = 100 * time.Millisecond

// checkRollback compares this disk with a peer's record of it. If the disk is behind, it was restored from an
// old copy and has lost votes or log entries that other nodes rely on, so the process halts. k.mu must be held.
func (k *Keeper) checkRollback(node string, m *lockstepv1.PeerDiskState) {
	if m.GetDiskId() != k.record.Disk {
		return
	}
	var lost string
	switch term, last := k.deps.Raft.Term(), k.deps.Raft.LastIndex(); {
	case m.GetStartCount() > k.record.StartCount || m.GetStartCount() == k.record.StartCount && m.GetProcessId() != k.process:
		lost = "the node was started after this copy was made"
	case m.GetTerm() > term:
		lost = fmt.Sprintf("the node reached term %d, but this copy is at term %d", m.GetTerm(), term)
	case m.GetAckedIndex() > last:
		lost = fmt.Sprintf("the node stored log entry %d, but this copy ends at %d", m.GetAckedIndex(), last)
	default:
		return
	}
	testprobe.Reached(testprobe.IdentityRolledBack)
	k.record.DisabledReason = fmt.Sprintf("%s; %s reports that %s", copied(k.cfg.Node), node, lost)
	k.record.RolledBack = true
	save(k.deps.Raft, recordKey, k.record)
	if k.ready {
		k.deps.Halt(k.record.outdatedError())
	}
	k.haltAt = k.deps.Clock.Now().Add(haltDelay)
}

// remember records the state of a peer's disk, and rejects the peer if the disk has been rolled back.
// If the peer has restarted, its new start count is persisted before it is accepted.
func (k *Keeper) remember(node string, intro *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	m := k.memories[node]
	if m.Disk != intro.GetDiskId() {
		m = memory{Disk: intro.GetDiskId()}
	}
	if k.provesOldCopy(node, m, intro) {
		k.deps.SplitBrain.OldCopy(node, intro.GetDiskId())
	}
	started := intro.GetStartCount() > m.StartCount
	// Only compare terms if the peer has restarted. Otherwise, a lower term may just mean that the
	// introduction was delayed.
	if !started && (intro.GetStartCount() < m.StartCount || intro.GetProcessId() != m.ProcessID) || started && intro.GetTerm() < m.Term {
		return diskProblem("%s", copied(node))
	}
	k.unsaved = k.unsaved || intro.GetTerm() > m.Term
	m.StartCount = intro.GetStartCount()
	m.ProcessID = intro.GetProcessId()
	m.Term = max(intro.GetTerm(), m.Term)
	k.memories[node] = m
	if started {
		k.restarted[node] = k.deps.Clock.Now()
		k.save()
	}
	return nil
}

// lateIntroductions is how long after a peer restarts that a delayed introduction from its previous
// process may still arrive.
const lateIntroductions = 30 * time.Second

// provesOldCopy reports whether an introduction proves that the peer's disk was rolled back. k.mu must be held.
func (k *Keeper) provesOldCopy(node string, m memory, intro *lockstepv1.PeerHandshake) bool {
	switch {
	case intro.GetStartCount() > m.StartCount:
		return intro.GetTerm() < m.Term || intro.GetLastIndex() < m.AckedIndex
	case intro.GetStartCount() == m.StartCount:
		return intro.GetProcessId() != m.ProcessID
	default:
		return k.deps.Clock.Since(k.restarted[node]) > lateIntroductions
	}
}

// Acknowledged records that another node has reached term and has stored the committed log entry at
// index.
func (k *Keeper) Acknowledged(node string, term, index uint64) {
	k.mu.Lock()
	defer k.mu.Unlock()
	m, known := k.memories[node]
	if !known || term <= m.Term && index <= m.AckedIndex {
		return
	}
	m.Term, m.AckedIndex = max(m.Term, term), max(m.AckedIndex, index)
	k.memories[node], k.unsaved = m, true
}

// Stored returns the index of the last committed log entry that the node's disk is known to have.
func (k *Keeper) Stored(node, disk string) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if m := k.memories[node]; m.Disk == disk {
		return m.AckedIndex
	}
	return 0
}

// Save persists this node's records of its peers. It releases k.mu before writing, so that a slow disk
// does not block requests or status reports.
func (k *Keeper) Save() {
	k.mu.Lock()
	if !k.unsaved {
		k.mu.Unlock()
		return
	}
	memories := maps.Clone(k.memories)
	k.unsaved = false
	k.saving.Lock()
	defer k.saving.Unlock()
	k.mu.Unlock()
	save(k.deps.Raft, memoriesKey, memories)
}

func (k *Keeper) save() {
	k.saving.Lock()
	defer k.saving.Unlock()
	save(k.deps.Raft, memoriesKey, k.memories)
	k.unsaved = false
}
