package world

import (
	"slices"

	"lockstep/chaos/fault"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/splitbrain"
)

// Leader implements fault.View.
func (w *World) Leader() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	leader := ""
	var term uint64
	for _, n := range w.nodes {
		if n.process == nil || n.gate == nil || n.gate.Paused() {
			continue
		}
		if raft, leading := n.process.RaftStatus(); leading && raft.Term > term {
			leader, term = n.name, raft.Term
		}
	}
	return leader
}

// Nodes implements fault.View.
func (w *World) Nodes() []fault.NodeState {
	w.mu.Lock()
	defer w.mu.Unlock()
	states := make([]fault.NodeState, 0, len(w.nodes))
	for _, n := range w.nodes {
		n.refresh()
	}
	for _, n := range w.nodes {
		voter, member := w.configuration[n.name]
		n.last.Member, n.last.Voter = member, voter
		states = append(states, n.last)
	}
	return states
}

// allStates returns the state of every node in every cluster, in the same order as allNodes.
func (c *common) allStates() (all []fault.NodeState) {
	for _, w := range c.clusters {
		all = append(all, w.Nodes()...)
	}
	return all
}

// Clients implements fault.View.
func (w *World) Clients() []fault.ClientState {
	w.mu.Lock()
	defer w.mu.Unlock()
	states := make([]fault.ClientState, 0, len(w.clients))
	for _, c := range w.clients {
		states = append(states, fault.ClientState{
			Name: c.name, Running: c.gate != nil, Paused: c.gate != nil && c.gate.Paused(), Done: c.done,
		})
	}
	return states
}

// refresh updates n.last if the node's status is available. The caller holds world.mu.
func (n *node) refresh() {
	n.last.Name, n.last.Applied = n.name, n.applied // the applied index resets on restart
	n.last.Running, n.last.HasJoined = n.gate != nil, n.gate != nil && n.hasJoined
	n.last.Paused = n.gate != nil && n.gate.Paused()
	if n.process == nil || n.last.Paused || n.intruder {
		return
	}
	n.checkAlarms()
	raft, leading := n.process.RaftStatus()
	if raft.Term > 0 { // Raft has started
		n.world.deps.Monitors.InTerm(n.name, raft.Term)
	}
	if n.oldCopy {
		return // its membership may predate a restore
	}
	// Trust the newest leader's membership, or any node's before the first election. A removed node may
	// have a stale view.
	if servers := n.process.Members(); len(servers) > 0 && (leading && raft.Term >= n.world.newest || n.world.newest == 0) {
		if leading {
			n.world.newest = raft.Term
		}
		n.world.configure(servers)
	}
}

// checkAlarms checks that every split-brain report is explained by a fault. The caller holds world.mu.
func (n *node) checkAlarms() {
	w := n.world
	for _, f := range n.process.SplitBrainFindings() {
		w.deps.Monitors.SplitBrain(n.name, f, slices.Contains(w.explained, splitbrain.Finding{Kind: f.Kind, Node: f.Node}))
	}
}

// suspect marks split-brain reports about a node as expected. The caller holds world.mu.
func (w *World) suspect(kind splitbrain.Kind, node string) {
	w.explained = append(w.explained, splitbrain.Finding{Kind: kind, Node: node})
}

// configure records the current members. A voter whose disk is being replaced is recorded as a
// non-voter, because it is about to be demoted.
func (w *World) configure(servers []raftwire.Server) {
	w.configuration = make(map[string]bool, len(servers))
	w.listedAt = make(map[string]string, len(servers))
	for _, s := range servers {
		w.listedAt[s.Node] = s.Address
		w.configuration[s.Node] = s.Voter && !s.Joining
	}
}
