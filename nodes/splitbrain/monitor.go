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
	// DivergedReplica means that two members have different states at the same log index.
	DivergedReplica Kind = "diverged_replica"
	// CopiedDisk means that two processes are using copies of the same disk, or that a member restarted
	// from an old copy.
	CopiedDisk Kind = "copied_disk"
	// RivalCluster means that two clusters share a name and CA, and both have a leader.
	RivalCluster Kind = "rival_cluster"
)

// Kinds returns all kinds.
func Kinds() []Kind { return []Kind{DivergedReplica, CopiedDisk, RivalCluster} }

const (
	// Interval is the time between calls to Monitor.NextRound.
	Interval = 5 * time.Second
	// confirmRounds is the number of rounds over which a process must be seen before it is reported. A single
	// introduction could be a delayed message from before a restart. Rejected processes retry about once a second.
	confirmRounds = 2
	// keepRounds is the number of rounds after which evidence expires unless it is seen again.
	keepRounds = 3
	// maxPerNode limits the number of entries of each kind for one node, because a node could keep sending
	// new process IDs.
	maxPerNode = 4
)

// Finding describes a detected split brain.
type Finding struct {
	Kind Kind
	// Node is the ID of the node that the finding is about.
	Node string
	// Detail is a human-readable description. It never includes lock data.
	Detail string
}

// evidence is a finding that may not be confirmed yet.
type evidence struct {
	Finding
	// process is the peer's process ID, or 0 if the evidence needs no confirmation.
	process uint64
	// oldDisk is the ID of a stale disk. This evidence does not expire, because the process halts
	// immediately and is not seen again.
	oldDisk string
	// first and last are the earliest and latest rounds in which the evidence was seen.
	first, last int
}

func (e *evidence) confirmed() bool { return e.process == 0 || e.last-e.first >= confirmRounds }

// Monitor tracks evidence of split brain on one node. It is safe for concurrent use. Callers must only
// report authenticated peers.
type Monitor struct {
	node   string
	logger *slog.Logger

	mu       sync.Mutex
	round    int
	own      *lockstepv1.Digests
	evidence []evidence
}

// New returns a Monitor for the given node.
func New(node string, logger *slog.Logger) *Monitor { return &Monitor{node: node, logger: logger} }

// NextRound updates this node's digests and expires old evidence. disks maps members to disk IDs.
func (m *Monitor) NextRound(own *lockstepv1.Digests, disks map[string]string) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.round++
	m.own = own
	m.evidence = slices.DeleteFunc(m.evidence, func(e evidence) bool {
		if e.oldDisk != "" {
			return disks[e.Node] != e.oldDisk
		}
		return m.round-e.last >= keepRounds
	})
}

// Digests returns this node's digests, or nil before the first round. They must not be modified.
func (m *Monitor) Digests() *lockstepv1.Digests {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.own
}

// Responded records a response from a member and compares its digests, which may be nil, with the local ones.
func (m *Monitor) Responded(node string, theirs *lockstepv1.Digests) {
	index, equal := compare(m.Digests(), theirs)
	if index != 0 && !equal {
		detail := fmt.Sprintf("%s and %s have different states at log index %d", min(m.node, node), max(m.node, node), index)
		m.note(evidence{Finding: Finding{DivergedReplica, node, detail}})
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.evidence = slices.DeleteFunc(m.evidence, func(e evidence) bool {
		return e.Node == node && (e.oldDisk != "" || equal && e.Kind == DivergedReplica)
	})
}

// compare finds the highest index for which both nodes have a digest, and reports whether those
// digests are equal. The index is 0 if there is nothing to compare.
func compare(own, theirs *lockstepv1.Digests) (index uint64, equal bool) {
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

// SecondProcess records that a process on host is using a member's disk ID while another process is
// running at the member's address.
func (m *Monitor) SecondProcess(node string, process uint64, host string) {
	detail := fmt.Sprintf("a second process on %s is using a copy of the disk of %s", host, node)
	m.note(evidence{Finding: Finding{CopiedDisk, node, detail}, process: process})
}

// OldCopy records that a member's disk is missing acknowledged data. The finding is cleared when the
// member rejoins or the disk is removed from the configuration.
func (m *Monitor) OldCopy(node, disk string) {
	m.note(evidence{Finding: Finding{CopiedDisk, node, node + " was started on an old copy of its disk"}, oldDisk: disk})
}

// Rival records that a process belongs to another cluster of the same name, and that both clusters have a leader.
func (m *Monitor) Rival(node string, intro *lockstepv1.PeerHandshake) {
	detail := fmt.Sprintf("%s belongs to another cluster with the same name and its own leader (ID %.32q, epoch %d)",
		node, intro.GetClusterId(), max(1, intro.GetEpoch()))
	m.note(evidence{Finding: Finding{RivalCluster, node, detail}, process: intro.GetProcessId()})
}

func (m *Monitor) note(e evidence) {
	if m.add(e) {
		m.logger.Error("split brain detected; see docs/troubleshoot/disaster-recovery.md", "kind", e.Kind, "peer", e.Node, "reason", e.Detail)
	}
}

// add records or refreshes evidence, and reports whether this call confirmed it.
func (m *Monitor) add(e evidence) bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	e.first, e.last = m.round, m.round
	similar := 0
	for i, known := range m.evidence {
		if known.Kind != e.Kind || known.Node != e.Node {
			continue
		}
		if known.process == e.process {
			e.first = known.first
			m.evidence[i] = e
			return e.confirmed() && !known.confirmed()
		}
		similar++
	}
	if similar == maxPerNode {
		return false
	}
	m.evidence = append(m.evidence, e)
	return e.confirmed()
}

// Findings returns the confirmed findings, sorted by kind and node.
func (m *Monitor) Findings() []Finding {
	m.mu.Lock()
	defer m.mu.Unlock()
	var all []Finding
	for _, e := range m.evidence {
		if e.confirmed() {
			all = append(all, e.Finding)
		}
	}
	slices.SortFunc(all, func(a, b Finding) int {
		return cmp.Or(cmp.Compare(a.Kind, b.Kind), cmp.Compare(a.Node, b.Node), cmp.Compare(a.Detail, b.Detail))
	})
	return slices.Compact(all)
}
