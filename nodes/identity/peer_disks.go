package identity

import (
	"fmt"
	"maps"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

func (s peerDiskState) toProto() *lockstepv1.PeerDiskState {
	return &lockstepv1.PeerDiskState{
		DiskId: s.DiskID, StartCount: s.StartCount, ProcessId: s.ProcessID, Term: s.Term, AckedIndex: s.AckedIndex,
	}
}

// staleDiskHaltDelay is how long a node that has not joined keeps running after finding that its disk is stale.
// It rejects all connections during this time. The delay lets its handshake reach the peer, so that
// the peer can report the stale copy.
const staleDiskHaltDelay = 100 * time.Millisecond

// haltIfRolledBack compares this disk with a peer's record of it. If the disk is behind, it was restored from an
// old copy and has lost votes or log entries that other nodes rely on, so the process halts. ma.mu must be held.
func (ma *Manager) haltIfRolledBack(node string, m *lockstepv1.PeerDiskState) {
	if lost := ma.describeRollback(m); lost != "" {
		testprobe.Reached(testprobe.IdentityDetectedDiskRollback)
		ma.disableStaleDisk(fmt.Sprintf("%s reports that %s", node, lost))
	}
}

// describeRollback returns what this disk has lost according to a peer's record of it, or "".
func (ma *Manager) describeRollback(m *lockstepv1.PeerDiskState) string {
	switch term, last := ma.deps.Raft.Term(), ma.deps.Raft.LastIndex(); {
	case m.GetDiskId() != ma.diskIdentity.DiskID:
		return ""
	case m.GetStartCount() > ma.diskIdentity.StartCount || m.GetStartCount() == ma.diskIdentity.StartCount && m.GetProcessId() != ma.processID:
		return "the node was started after this copy was made"
	case m.GetTerm() > term:
		return fmt.Sprintf("the node reached term %d, but this copy is at term %d", m.GetTerm(), term)
	case m.GetAckedIndex() > last:
		return fmt.Sprintf("the node stored log entry %d, but this copy ends at %d", m.GetAckedIndex(), last)
	}
	return ""
}

// disableStaleDisk records that this disk has lost data and halts the node. ma.mu must be held.
func (ma *Manager) disableStaleDisk(evidence string) {
	ma.diskIdentity.DisabledReason = fmt.Sprintf("%s; %s", staleDiskMessage(ma.cfg.Node), evidence)
	ma.diskIdentity.RolledBack = true
	saveJSON(ma.deps.Raft, diskIdentityKey, ma.diskIdentity)
	if ma.hasJoined {
		ma.deps.Halt(ma.diskIdentity.diskDisabledError())
	}
	ma.staleDiskHaltAt = ma.deps.Clock.Now().Add(staleDiskHaltDelay)
}

// recordPeerDiskState records the state of a peer's disk, and rejects the peer if the disk has been rolled back.
// If the peer has restarted, its new start count is persisted before it is accepted.
func (ma *Manager) recordPeerDiskState(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	m := ma.peerDiskStates[node]
	if m.DiskID != hs.GetDiskId() {
		m = peerDiskState{DiskID: hs.GetDiskId()}
	}
	if ma.provesDiskRollback(node, m, hs) {
		ma.deps.SplitBrainMonitor.RecordStaleDisk(node, hs.GetDiskId())
	}
	started := hs.GetStartCount() > m.StartCount
	// Only compare terms if the peer has restarted. Otherwise, a lower term may just mean that the
	// handshake was delayed.
	if !started && (hs.GetStartCount() < m.StartCount || hs.GetProcessId() != m.ProcessID) || started && hs.GetTerm() < m.Term {
		return diskProblem("%s", staleDiskMessage(node))
	}
	ma.peerDiskStatesDirty = ma.peerDiskStatesDirty || hs.GetTerm() > m.Term
	m.StartCount = hs.GetStartCount()
	m.ProcessID = hs.GetProcessId()
	m.Term = max(hs.GetTerm(), m.Term)
	ma.peerDiskStates[node] = m
	if started {
		ma.peerRestartTimes[node] = ma.deps.Clock.Now()
		ma.savePeerDiskStatesLocked()
	}
	return nil
}

// maxHandshakeDelay is how long after a peer restarts that a delayed handshake from its previous
// process may still arrive.
const maxHandshakeDelay = 30 * time.Second

// provesDiskRollback reports whether a handshake proves that the peer's disk was rolled back. ma.mu must be held.
func (ma *Manager) provesDiskRollback(node string, m peerDiskState, hs *lockstepv1.PeerHandshake) bool {
	switch {
	case hs.GetStartCount() > m.StartCount:
		return hs.GetTerm() < m.Term || hs.GetLastIndex() < m.AckedIndex
	case hs.GetStartCount() == m.StartCount:
		return hs.GetProcessId() != m.ProcessID
	default:
		return ma.deps.Clock.Since(ma.peerRestartTimes[node]) > maxHandshakeDelay
	}
}

// RecordPeerAck records that another node has reached term and has stored the committed log entry at
// index.
func (ma *Manager) RecordPeerAck(node string, term, index uint64) {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	m, known := ma.peerDiskStates[node]
	if !known || term <= m.Term && index <= m.AckedIndex {
		return
	}
	m.Term, m.AckedIndex = max(m.Term, term), max(m.AckedIndex, index)
	ma.peerDiskStates[node], ma.peerDiskStatesDirty = m, true
}

// AckedIndex returns the index of the last committed log entry that the node's disk is known to have.
func (ma *Manager) AckedIndex(node, disk string) uint64 {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	if m := ma.peerDiskStates[node]; m.DiskID == disk {
		return m.AckedIndex
	}
	return 0
}

// SavePeerDiskStates persists this node's records of its peers. It releases ma.mu before writing, so that a slow disk
// does not block requests or status reports.
func (ma *Manager) SavePeerDiskStates() {
	ma.mu.Lock()
	if !ma.peerDiskStatesDirty {
		ma.mu.Unlock()
		return
	}
	peerDisks := maps.Clone(ma.peerDiskStates)
	ma.peerDiskStatesDirty = false
	ma.saveMu.Lock()
	defer ma.saveMu.Unlock()
	ma.mu.Unlock()
	saveJSON(ma.deps.Raft, peerDiskStatesKey, peerDisks)
}

func (ma *Manager) savePeerDiskStatesLocked() {
	ma.saveMu.Lock()
	defer ma.saveMu.Unlock()
	saveJSON(ma.deps.Raft, peerDiskStatesKey, ma.peerDiskStates)
	ma.peerDiskStatesDirty = false
}
