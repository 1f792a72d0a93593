package serving

import (
	"time"

	"github.com/hashicorp/raft"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/group/replica"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

type nodeMonitor struct {
	monitoredProcess
	appliedIndex, lastLogTerm uint64
	leaderTerms               []*leaderTerm
	readIndexes               []readIndexResult
	// hasLeaderCommitIndex is set once a leader has sent this node a commit index.
	hasLeaderCommitIndex bool
	// relayedAtByPayload holds the last time each response arrived from a leader, keyed by its encoding.
	relayedAtByPayload map[string]bootTime
	// undecidedAttemptCounts counts the received attempts of each request that have been neither proposed nor rejected.
	undecidedAttemptCounts map[requestKey]int
	// inDoubtKeyChanges is the set of forwarded ChangeKeys requests that may have been executed,
	// keyed by their secrets.
	inDoubtKeyChanges map[string]bool
}

// RegisterNode registers a new node process. Reading its clocks must never block.
func (m *Monitor) RegisterNode(name string, c clocks.Clocks) {
	m.nodes[name] = &nodeMonitor{
		monitoredProcess: monitoredProcess{m, name, c}, relayedAtByPayload: map[string]bootTime{},
		undecidedAttemptCounts: map[requestKey]int{}, inDoubtKeyChanges: map[string]bool{},
	}
}

func (n *nodeMonitor) newStreamObserver(
	kind lockstepv1.Hello_Kind, peer string, purpose transport.StreamPurpose, opener bool,
) *streamObserver {
	switch {
	case kind == lockstepv1.Hello_KIND_PEER && opener:
		return n.newPeerClientObserver(peer)
	case kind == lockstepv1.Hello_KIND_PEER:
		return n.newPeerServerObserver()
	case opener:
		return n.newLeaderRelayObserver()
	case purpose == transport.PurposeWatch:
		return n.newWatchObserver()
	default:
		return n.newRequestObserver()
	}
}

// RecordCommitReceived records that a node received an append request with a commit index.
func (m *Monitor) RecordCommitReceived(name string) {
	if n := m.nodes[name]; n != nil {
		n.hasLeaderCommitIndex = true
	}
}

// ObserveLogWrite is called before a node writes entries. The first node to write an entry in a term is that
// term's leader.
func (m *Monitor) ObserveLogWrite(name string, entries []*raft.Log) {
	n := m.nodes[name]
	for _, l := range n.leaderTerms {
		l.supersedeOldVoterSets()
	}
	for _, e := range entries {
		n.lastLogTerm = max(n.lastLogTerm, e.Term)
		if e.Type == raft.LogNoop && !m.termsWithLeader[e.Term] {
			m.termsWithLeader[e.Term] = true
			n.leaderTerms = append(n.leaderTerms, newLeaderTerm(n, e.Term))
		}
		if l := n.findLeaderTerm(e.Term); l != nil {
			l.observeEntryWrite(e)
		}
	}
}

// ObserveApplied is called before a node acts on an applied entry. name is empty if the entry is applied
// during a restore. voters returns the voters in the node's latest Raft configuration.
func (m *Monitor) ObserveApplied(name string, e *engine.Engine, a *replica.AppliedEntry, voters func() []string) {
	m.log.addEntry(e, a)
	n := m.nodes[name]
	if n == nil {
		return
	}
	n.appliedIndex = a.Entry.Index
	if l := n.findLeaderTerm(a.Entry.Term); l != nil {
		l.observeApplied(e, a, voters)
	}
}

// findLeaderTerm returns the process's leadership in a term, or nil.
func (n *nodeMonitor) findLeaderTerm(term uint64) *leaderTerm {
	for _, l := range n.leaderTerms {
		if l.term == term {
			return l
		}
	}
	return nil
}

// requestArrival records the time and log state at the moment a node reads a request.
type requestArrival struct {
	arrivedAt bootTime
	// commitIndex is the highest index applied on any node. appliedIndex and term refer to this node.
	commitIndex, appliedIndex, term uint64
	// minLogTime is a lower bound on the node's log clock when the request arrived.
	minLogTime time.Duration
}

func (n *nodeMonitor) newRequestArrival() requestArrival {
	a := requestArrival{arrivedAt: n.now(), commitIndex: n.log.appliedIndex, appliedIndex: n.appliedIndex, term: n.lastLogTerm}
	if l := n.findLeaderTerm(n.lastLogTerm); l != nil && !l.logClockStart.IsZero() {
		a.minLogTime = n.clocks.Mono.Now().Sub(l.logClockStart)
	}
	return a
}
