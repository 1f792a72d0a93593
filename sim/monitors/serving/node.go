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

// node tracks one node process.
type node struct {
	process
	// applied is the last applied index, and term is the highest term in the node's log.
	applied, term uint64
	leaderships   []*leadership
	readIndexes   []readIndex
	// receivedCommit is set once a leader has sent this node a commit index.
	receivedCommit bool
	// relayed holds the last time each response arrived from a leader, keyed by its encoding.
	relayed map[string]instant
	// unspent counts the received attempts of each request that have been neither proposed nor rejected.
	unspent map[requestKey]int
	// inDoubt is the set of forwarded ChangeKeys requests that may have been executed, keyed by their secrets.
	inDoubt map[string]bool
}

// NodeStarted registers a new node process. Reading its clocks must never block.
func (m *Monitor) NodeStarted(name string, c clocks.Clocks) {
	m.nodes[name] = &node{
		process: process{m, name, c}, relayed: map[string]instant{}, unspent: map[requestKey]int{}, inDoubt: map[string]bool{},
	}
}

func (n *node) decoderOf(kind lockstepv1.Hello_Kind, peer string, purpose transport.Purpose, opener bool) *decoder {
	switch {
	case kind == lockstepv1.Hello_KIND_PEER && opener:
		return n.askingPeer(peer)
	case kind == lockstepv1.Hello_KIND_PEER:
		return n.answeringPeer()
	case opener:
		return n.relaying()
	case purpose == transport.PurposeWatch:
		return n.servingWatches()
	default:
		return n.servingRequests()
	}
}

// ReceivedCommit records that a node received an append request with a commit index.
func (m *Monitor) ReceivedCommit(name string) {
	if n := m.nodes[name]; n != nil {
		n.receivedCommit = true
	}
}

// Storing is called before a node writes entries. The first node to write an entry in a term is that
// term's leader.
func (m *Monitor) Storing(name string, entries []*raft.Log) {
	n := m.nodes[name]
	for _, l := range n.leaderships {
		l.adoptConfiguration()
	}
	for _, e := range entries {
		n.term = max(n.term, e.Term)
		if e.Type == raft.LogNoop && !m.elected[e.Term] {
			m.elected[e.Term] = true
			n.leaderships = append(n.leaderships, newLeadership(n, e.Term))
		}
		if l := n.leadership(e.Term); l != nil {
			l.storing(e)
		}
	}
}

// Applied is called before a node acts on an applied entry. name is empty if the entry is applied
// during a restore. voters returns the voters in the node's latest Raft configuration.
func (m *Monitor) Applied(name string, e *engine.Engine, a *replica.AppliedEntry, voters func() []string) {
	m.log.add(e, a)
	n := m.nodes[name]
	if n == nil {
		return
	}
	n.applied = a.Entry.Index
	if l := n.leadership(a.Entry.Term); l != nil {
		l.apply(e, a, voters)
	}
}

// leadership returns the process's leadership in a term, or nil.
func (n *node) leadership(term uint64) *leadership {
	for _, l := range n.leaderships {
		if l.term == term {
			return l
		}
	}
	return nil
}

// arrival records the time and log state at the moment a node reads a request.
type arrival struct {
	at instant
	// committed is the highest index applied on any node. applied and term refer to this node.
	committed, applied, term uint64
	// logTime is a lower bound on the node's log clock when the request arrived.
	logTime time.Duration
}

func (n *node) arrival() arrival {
	a := arrival{at: n.now(), committed: n.log.index, applied: n.applied, term: n.term}
	if l := n.leadership(n.term); l != nil && !l.logOrigin.IsZero() {
		a.logTime = n.clocks.Mono.Now().Sub(l.logOrigin)
	}
	return a
}
