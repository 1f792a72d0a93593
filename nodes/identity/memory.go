package identity

import (
	"fmt"
	"maps"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

func (m memory) message() *lockstepv1.DiskMemory {
	return &lockstepv1.DiskMemory{Disk: m.Disk, Start: m.Start, Process: m.Process, Term: m.Term, Index: m.Index}
}

// haltDelay is how long a process on an old copy lives on, if it does not take part yet. It rejects all connections meanwhile. Its
// introduction must still reach the node that knows better, which then reports the copy.
const haltDelay = 100 * time.Millisecond

// checkRollback compares this disk with what another node remembers about it. If the disk has less, it was
// restored from an old copy and has forgotten votes or log entries on which other nodes rely. The
// process then halts before it acts on that state. k.mu is held.
func (k *Keeper) checkRollback(node string, m *lockstepv1.DiskMemory) {
	if m.GetDisk() != k.record.Disk {
		return
	}
	var lost string
	switch term, last := k.deps.Raft.Term(), k.deps.Raft.LastIndex(); {
	case m.GetStart() > k.record.Start || m.GetStart() == k.record.Start && m.GetProcess() != k.process:
		lost = "a process has run on the disk that the copy does not know of"
	case m.GetTerm() > term:
		lost = fmt.Sprintf("the disk was in term %d, and the copy is in term %d", m.GetTerm(), term)
	case m.GetIndex() > last:
		lost = fmt.Sprintf("the disk had log entry %d, and the copy ends at %d", m.GetIndex(), last)
	default:
		return
	}
	testprobe.Reached(testprobe.IdentityRolledBack)
	k.record.Outdated = fmt.Sprintf("%s; %s remembers that %s", copied(k.cfg.Node), node, lost)
	save(k.deps.Raft, recordKey, k.record)
	if k.ready {
		k.deps.Halt(outdatedError(k.record.Outdated))
	}
	k.haltAt = k.deps.Clock.Now().Add(haltDelay)
}

// remember records what another node says about its disk. It rejects a disk that was further ahead
// when this node last heard of it. A new process is recorded durably before its node is accepted.
func (k *Keeper) remember(node string, intro *lockstepv1.Introduction) *lockstepv1.Problem {
	m := k.memories[node]
	if m.Disk != intro.GetDisk() {
		m = memory{Disk: intro.GetDisk()}
	}
	if k.provesOldCopy(node, m, intro) {
		k.deps.SplitBrain.OldCopy(node, intro.GetDisk())
	}
	started := intro.GetStart() > m.Start
	// A delayed introduction of the same process may be older than its latest acknowledgement.
	if !started && (intro.GetStart() < m.Start || intro.GetProcess() != m.Process) || started && intro.GetTerm() < m.Term {
		return problem("%s", copied(node))
	}
	k.unsaved = k.unsaved || intro.GetTerm() > m.Term
	m.Start = intro.GetStart()
	m.Process = intro.GetProcess()
	m.Term = max(intro.GetTerm(), m.Term)
	k.memories[node] = m
	if started {
		k.restarted[node] = k.deps.Clock.Now()
		k.save()
	}
	return nil
}

// lateIntroductions is for how long after a node's restart an introduction of its previous process may still be judged.
const lateIntroductions = 30 * time.Second

// provesOldCopy reports whether an introduction shows that a disk has less than this node remembers. k.mu is held.
func (k *Keeper) provesOldCopy(node string, m memory, intro *lockstepv1.Introduction) bool {
	switch {
	case intro.GetStart() > m.Start:
		return intro.GetTerm() < m.Term || intro.GetLastIndex() < m.Index
	case intro.GetStart() == m.Start:
		return intro.GetProcess() != m.Process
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
	if !known || term <= m.Term && index <= m.Index {
		return
	}
	m.Term, m.Index = max(m.Term, term), max(m.Index, index)
	k.memories[node], k.unsaved = m, true
}

// Stored returns the index of the last committed log entry that the node's disk is known to have.
func (k *Keeper) Stored(node, disk string) uint64 {
	k.mu.Lock()
	defer k.mu.Unlock()
	if m := k.memories[node]; m.Disk == disk {
		return m.Index
	}
	return 0
}

// Save makes changes to this node's memories of other nodes durable. It writes without k.mu, which requests and the status need
// even while the disk is slow.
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
