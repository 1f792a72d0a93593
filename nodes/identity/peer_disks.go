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
// old copy and has lost votes or log entries that other nodes rely on, so the process halts. mgr.mu must be held.
func (mgr *Manager) haltIfRolledBack(node string, m *lockstepv1.PeerDiskState) {
	if lost := mgr.describeRollback(m); lost != "" {
		testprobe.Reached(testprobe.IdentityDetectedDiskRollback)
		mgr.disableStaleDisk(fmt.Sprintf("%s reports that %s", node, lost))
	}
}

// describeRollback returns what this disk has lost according to a peer's record of it, or "".
func (mgr *Manager) describeRollback(m *lockstepv1.PeerDiskState) string {
	switch term, last := mgr.deps.Raft.Term(), mgr.deps.Raft.LastIndex(); {
	case m.GetDiskId() != mgr.diskIdentity.DiskID:
		return ""
	case m.GetStartCount() > mgr.diskIdentity.StartCount ||
		m.GetStartCount() == mgr.diskIdentity.StartCount && m.GetProcessId() != mgr.processID:
		return "the node was started after this copy was made"
	case m.GetTerm() > term:
		return fmt.Sprintf("the node reached term %d, but this copy is at term %d", m.GetTerm(), term)
	case m.GetAckedIndex() > last:
		return fmt.Sprintf("the node stored log entry %d, but this copy ends at %d", m.GetAckedIndex(), last)
	}
	return ""
}

// disableStaleDisk records that this disk has lost data and halts the node. mgr.mu must be held.
func (mgr *Manager) disableStaleDisk(evidence string) {
	mgr.diskIdentity.DisabledReason = fmt.Sprintf("%s; %s", staleDiskMessage(mgr.cfg.Node), evidence)
	mgr.diskIdentity.RolledBack = true
	saveJSON(mgr.deps.Raft, diskIdentityKey, mgr.diskIdentity)
	if mgr.hasJoined {
		mgr.deps.Halt(mgr.diskIdentity.diskDisabledError())
	}
	mgr.staleDiskHaltAt = mgr.deps.Clock.Now().Add(staleDiskHaltDelay)
}

// recordPeerDiskState records the state of a peer's disk, and rejects the peer if the disk has been rolled back.
// If the peer has restarted, its new start count is persisted before it is accepted.
func (mgr *Manager) recordPeerDiskState(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	m := mgr.peerDiskStates[node]
	if m.DiskID != hs.GetDiskId() {
		m = peerDiskState{DiskID: hs.GetDiskId()}
	}
	if mgr.provesDiskRollback(node, m, hs) {
		mgr.deps.SplitBrainMonitor.RecordStaleDisk(node, hs.GetDiskId())
	}
	started := hs.GetStartCount() > m.StartCount
	// Only compare terms if the peer has restarted. Otherwise, a lower term may just mean that the
	// handshake was delayed.
	if !started && (hs.GetStartCount() < m.StartCount || hs.GetProcessId() != m.ProcessID) || started && hs.GetTerm() < m.Term {
		return diskProblem("%s", staleDiskMessage(node))
	}
	mgr.peerDiskStatesDirty = mgr.peerDiskStatesDirty || hs.GetTerm() > m.Term
	m.StartCount = hs.GetStartCount()
	m.ProcessID = hs.GetProcessId()
	m.Term = max(hs.GetTerm(), m.Term)
	mgr.peerDiskStates[node] = m
	if started {
		mgr.peerRestartTimes[node] = mgr.deps.Clock.Now()
		mgr.savePeerDiskStatesLocked()
	}
	return nil
}

// maxHandshakeDelay is how long after a peer restarts that a delayed handshake from its previous
// process may still arrive.
const maxHandshakeDelay = 30 * time.Second

// provesDiskRollback reports whether a handshake proves that the peer's disk was rolled back. mgr.mu must be held.
func (mgr *Manager) provesDiskRollback(node string, m peerDiskState, hs *lockstepv1.PeerHandshake) bool {
	switch {
	case hs.GetStartCount() > m.StartCount:
		return hs.GetTerm() < m.Term || hs.GetLastIndex() < m.AckedIndex
	case hs.GetStartCount() == m.StartCount:
		return hs.GetProcessId() != m.ProcessID
	default:
		return mgr.deps.Clock.Since(mgr.peerRestartTimes[node]) > maxHandshakeDelay
	}
}

// RecordPeerAck records that another node has reached term and has stored the committed log entry at
// index.
func (mgr *Manager) RecordPeerAck(node string, term, index uint64) {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	m, known := mgr.peerDiskStates[node]
	if !known || term <= m.Term && index <= m.AckedIndex {
		return
	}
	m.Term, m.AckedIndex = max(m.Term, term), max(m.AckedIndex, index)
	mgr.peerDiskStates[node], mgr.peerDiskStatesDirty = m, true
}

// AckedIndex returns the index of the last committed log entry that the node's disk is known to have.
func (mgr *Manager) AckedIndex(node, disk string) uint64 {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if m := mgr.peerDiskStates[node]; m.DiskID == disk {
		return m.AckedIndex
	}
	return 0
}

// SavePeerDiskStates persists this node's records of its peers. It releases mgr.mu before writing, so that a slow disk
// does not block requests or status reports.
func (mgr *Manager) SavePeerDiskStates() {
	mgr.mu.Lock()
	if !mgr.peerDiskStatesDirty {
		mgr.mu.Unlock()
		return
	}
	peerDisks := maps.Clone(mgr.peerDiskStates)
	mgr.peerDiskStatesDirty = false
	mgr.saveMu.Lock()
	defer mgr.saveMu.Unlock()
	mgr.mu.Unlock()
	saveJSON(mgr.deps.Raft, peerDiskStatesKey, peerDisks)
}

func (mgr *Manager) savePeerDiskStatesLocked() {
	mgr.saveMu.Lock()
	defer mgr.saveMu.Unlock()
	saveJSON(mgr.deps.Raft, peerDiskStatesKey, mgr.peerDiskStates)
	mgr.peerDiskStatesDirty = false
}
