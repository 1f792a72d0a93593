package world

import (
	"slices"

	"lockstep/chaos/fault"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/splitbrain"
)

// Leader implements fault.ClusterView.
func (w *World) Leader() string {
	w.mu.Lock()
	defer w.mu.Unlock()
	leader := ""
	var term uint64
	for _, n := range w.nodes {
		if n.process == nil || n.sandbox == nil || n.sandbox.IsPaused() {
			continue
		}
		if raft, leading := n.process.RaftStatus(); leading && raft.Term > term {
			leader, term = n.name, raft.Term
		}
	}
	return leader
}

// Nodes implements fault.ClusterView.
func (w *World) Nodes() []fault.NodeState {
	w.mu.Lock()
	defer w.mu.Unlock()
	states := make([]fault.NodeState, 0, len(w.nodes))
	for _, n := range w.nodes {
		n.refreshNodeState()
	}
	for _, n := range w.nodes {
		voter, member := w.isVoterByMember[n.name]
		n.lastNodeState.IsMember, n.lastNodeState.IsVoter = member, voter
		n.lastNodeState.HasStableMembership = w.isStableMembership(n.lastMembers)
		states = append(states, n.lastNodeState)
	}
	return states
}

// allNodeStates returns the state of every node in every cluster, in the same order as allNodes.
func (s *sharedState) allNodeStates() (all []fault.NodeState) {
	for _, w := range s.clusters {
		all = append(all, w.Nodes()...)
	}
	return all
}

// Clients implements fault.ClusterView.
func (w *World) Clients() []fault.ClientState {
	w.mu.Lock()
	defer w.mu.Unlock()
	states := make([]fault.ClientState, 0, len(w.clients))
	for _, c := range w.clients {
		states = append(states, fault.ClientState{
			Name: c.name, Running: c.sandbox != nil, Paused: c.sandbox != nil && c.sandbox.IsPaused(), Done: c.workloadDone,
			CertSerial: c.certSerial,
		})
	}
	return states
}

// refreshNodeState updates n.lastNodeState if the node's status is available. The caller holds
// world.mu.
func (n *nodeMachine) refreshNodeState() {
	n.lastNodeState.Name, n.lastNodeState.AppliedIndex = n.name, n.appliedIndex // the applied index resets on restart
	n.lastNodeState.Running, n.lastNodeState.HasJoined = n.sandbox != nil, n.sandbox != nil && n.hasJoined
	n.lastNodeState.Paused = n.sandbox != nil && n.sandbox.IsPaused()
	n.lastNodeState.IsLoading = n.sandbox != nil && n.incarnation > 1 && !n.isIntruder
	n.lastMembers = nil
	if n.process == nil || n.lastNodeState.Paused || n.isIntruder {
		return
	}
	n.checkSplitBrainReports()
	raft, leading := n.process.RaftStatus()
	if raft.Term > 0 { // Raft has started
		n.lastNodeState.IsLoading = false
		n.world.deps.Monitors.RecordReportedTerm(n.name, raft.Term)
	}
	if n.hasStaleDisk {
		return // its membership may predate a restore
	}
	n.lastMembers = n.process.Members()
	// Trust the newest leader's membership, or any node's before the first election. A removed node may
	// have a stale view.
	if len(n.lastMembers) > 0 && (leading && raft.Term >= n.world.membershipTerm || n.world.membershipTerm == 0) {
		if leading {
			n.world.membershipTerm = raft.Term
		}
		n.world.recordMembership(n.lastMembers)
	}
}

// isStableMembership implements fault.NodeState.HasStableMembership. The caller holds world.mu.
func (w *World) isStableMembership(servers []raftwire.Server) bool {
	return len(servers) > 0 && len(servers) == len(w.isVoterByMember) && !slices.ContainsFunc(servers, func(s raftwire.Server) bool {
		isVoter, isMember := w.isVoterByMember[s.Node]
		return !isMember || isVoter != s.IsVoter || s.IsJoining || s.ReplacesNode != ""
	})
}

// checkSplitBrainReports checks that every split-brain report is explained by a fault. The caller holds world.mu.
func (n *nodeMachine) checkSplitBrainReports() {
	w := n.world
	for _, f := range n.process.SplitBrainFindings() {
		w.deps.Monitors.CheckSplitBrainReport(n.name, f, slices.Contains(w.expectedSplitBrains, splitbrain.Finding{Kind: f.Kind, Node: f.Node}))
	}
}

// expectSplitBrain marks split-brain reports about a node as expected. The caller holds world.mu.
func (w *World) expectSplitBrain(kind splitbrain.Kind, node string) {
	w.expectedSplitBrains = append(w.expectedSplitBrains, splitbrain.Finding{Kind: kind, Node: node})
}

// recordMembership records the current members. A voter whose disk is being replaced is recorded as a
// non-voter, because it is about to be demoted.
func (w *World) recordMembership(servers []raftwire.Server) {
	w.isVoterByMember = make(map[string]bool, len(servers))
	w.addressByMember = make(map[string]string, len(servers))
	for _, s := range servers {
		w.addressByMember[s.Node] = s.Address
		w.isVoterByMember[s.Node] = s.IsVoter && !s.IsJoining
	}
}
