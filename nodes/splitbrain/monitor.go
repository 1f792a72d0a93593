package splitbrain

import (
	"cmp"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Kind is the type of split brain, as shown in metrics and status.
type Kind string

const (
	// KindDivergedReplica means that two members have different states at the same log index.
	KindDivergedReplica Kind = "diverged_replica"
	// KindCopiedDisk means that two processes are using copies of the same disk, or that a member restarted
	// from an old copy.
	KindCopiedDisk Kind = "copied_disk"
	// KindRivalCluster means that two clusters share a name and CA, and both have a leader.
	KindRivalCluster Kind = "rival_cluster"
)

// AllKinds returns all kinds.
func AllKinds() []Kind { return []Kind{KindDivergedReplica, KindCopiedDisk, KindRivalCluster} }

const (
	// DetectionRoundInterval is the time between calls to Monitor.AdvanceRound.
	DetectionRoundInterval = 5 * time.Second
	// roundsToConfirmFinding is the number of rounds over which a process must be seen before it is reported. A single
	// handshake could be a delayed message from before a restart. Rejected processes retry about once a second.
	roundsToConfirmFinding = 2
	// evidenceExpiryRounds is the number of rounds after which evidence expires unless it is seen again.
	evidenceExpiryRounds = 3
	// maxEvidencePerNode limits the number of entries of each kind for one node, because a node could keep sending
	// new process IDs.
	maxEvidencePerNode = 4
)

// Finding describes a detected split brain.
type Finding struct {
	Kind Kind
	// Node is the ID of the node that the finding is about.
	Node string
	// Detail is a human-readable description. It never includes lock data.
	Detail string
}

// candidateFinding is a finding that may not be confirmed yet.
type candidateFinding struct {
	Finding
	// processID is the peer's process ID, or 0 if the evidence needs no confirmation.
	processID uint64
	// staleDiskID is the ID of a stale disk. This evidence does not expire, because the process halts
	// immediately and is not seen again.
	staleDiskID                   string
	firstSeenRound, lastSeenRound int
}

func (f *candidateFinding) isConfirmed() bool {
	return f.processID == 0 || f.lastSeenRound-f.firstSeenRound >= roundsToConfirmFinding
}

// Monitor tracks evidence of split brain on one node. It is safe for concurrent use. Callers must only
// report authenticated peers.
type Monitor struct {
	node   string
	logger *slog.Logger

	mu                sync.Mutex
	currentRound      int
	localDigests      *lockstepv1.Digests
	candidateFindings []candidateFinding
}

// New returns a Monitor for the given node.
func New(node string, logger *slog.Logger) *Monitor { return &Monitor{node: node, logger: logger} }

// AdvanceRound updates this node's digests and expires old evidence. disks maps members to disk IDs.
func (m *Monitor) AdvanceRound(own *lockstepv1.Digests, disks map[string]string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.currentRound++
	m.localDigests = own
	m.candidateFindings = slices.DeleteFunc(m.candidateFindings, func(e candidateFinding) bool {
		if e.staleDiskID != "" {
			return disks[e.Node] != e.staleDiskID
		}
		return m.currentRound-e.lastSeenRound >= evidenceExpiryRounds
	})
}

// Digests returns this node's digests, or nil before the first round. They must not be modified.
func (m *Monitor) Digests() *lockstepv1.Digests {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.localDigests
}

// RecordPeerDigests records a response from a member and compares its digests, which may be nil,
// with the local ones.
func (m *Monitor) RecordPeerDigests(node string, theirs *lockstepv1.Digests) {
	index, equal := compareDigests(m.Digests(), theirs)
	if index != 0 && !equal {
		detail := fmt.Sprintf("%s and %s have different states at log index %d", min(m.node, node), max(m.node, node), index)
		m.addEvidenceAndLog(candidateFinding{Finding: Finding{KindDivergedReplica, node, detail}})
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.candidateFindings = slices.DeleteFunc(m.candidateFindings, func(e candidateFinding) bool {
		return e.Node == node && (e.staleDiskID != "" || equal && e.Kind == KindDivergedReplica)
	})
}

// compareDigests finds the highest index for which both nodes have a digest, and reports whether those
// digests are equal. The index is 0 if there is nothing to compare.
func compareDigests(own, theirs *lockstepv1.Digests) (index uint64, equal bool) {
	if own.GetFormat() != theirs.GetFormat() {
		return 0, false
	}
	for _, a := range own.GetDigests() {
		for _, b := range theirs.GetDigests() {
			if a.GetIndex() == b.GetIndex() && a.GetIndex() > index {
				index = a.GetIndex()
				equal = a.GetSum() == b.GetSum()
			}
		}
	}
	return index, equal
}

// RecordDuplicateProcess records that a process on host is using a member's disk ID while another process is
// running at the member's address.
func (m *Monitor) RecordDuplicateProcess(node string, process uint64, host string) {
	detail := fmt.Sprintf("a second process on %s is using a copy of the disk of %s", host, node)
	m.addEvidenceAndLog(candidateFinding{Finding: Finding{KindCopiedDisk, node, detail}, processID: process})
}

// RecordStaleDisk records that a member's disk is missing acknowledged data. The finding is cleared when the
// member rejoins or the disk is removed from the configuration.
func (m *Monitor) RecordStaleDisk(node, disk string) {
	m.addEvidenceAndLog(candidateFinding{
		Finding: Finding{KindCopiedDisk, node, node + " was started on an old copy of its disk"}, staleDiskID: disk,
	})
}

// RecordSeparateLeaders records that a peer's process and this node have separate leaders within one cluster,
// because soleVoter, which is one of them, does not know the other.
func (m *Monitor) RecordSeparateLeaders(node string, process uint64, soleVoter string) {
	detail := soleVoter + " is serving as the only voter while other members have their own leader; its disk may be an old copy"
	m.addEvidenceAndLog(candidateFinding{Finding: Finding{KindCopiedDisk, node, detail}, processID: process})
}

// RecordRivalCluster records that a process belongs to another cluster of the same name, and that
// both clusters have a leader.
func (m *Monitor) RecordRivalCluster(node string, hs *lockstepv1.PeerHandshake) {
	detail := fmt.Sprintf("%s belongs to another cluster with the same name and its own leader (ID %.32q, epoch %d)",
		node, hs.GetClusterId(), max(1, hs.GetEpoch()))
	m.addEvidenceAndLog(candidateFinding{Finding: Finding{KindRivalCluster, node, detail}, processID: hs.GetProcessId()})
}

func (m *Monitor) addEvidenceAndLog(e candidateFinding) {
	if m.addEvidence(e) {
		m.logger.Error("split brain detected; see docs/troubleshoot/disaster-recovery.md", "kind", e.Kind, "peer", e.Node, "reason", e.Detail)
	}
}

// addEvidence records or refreshes evidence, and reports whether this call confirmed it.
func (m *Monitor) addEvidence(e candidateFinding) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	e.firstSeenRound, e.lastSeenRound = m.currentRound, m.currentRound
	similar := 0
	for i, known := range m.candidateFindings {
		if known.Kind != e.Kind || known.Node != e.Node {
			continue
		}
		if known.processID == e.processID {
			e.firstSeenRound = known.firstSeenRound
			m.candidateFindings[i] = e
			return e.isConfirmed() && !known.isConfirmed()
		}
		similar++
	}
	if similar == maxEvidencePerNode {
		return false
	}
	m.candidateFindings = append(m.candidateFindings, e)
	return e.isConfirmed()
}

// Findings returns the confirmed findings, sorted by kind and node.
func (m *Monitor) Findings() []Finding {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []Finding
	for _, e := range m.candidateFindings {
		if e.isConfirmed() {
			all = append(all, e.Finding)
		}
	}
	slices.SortFunc(all, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Detail, b.Detail))
	})
	return slices.Compact(all)
}
