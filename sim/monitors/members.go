package monitors

import (
	"slices"

	"github.com/hashicorp/raft"

	"lockstep/engine"
)

// The rules for changes of the members and of the cluster version.
var (
	votersKeepTheirDisks        = newRule("VotersKeepTheirDisks")
	newVotersHaveCaughtUp       = newRule("NewVotersHaveCaughtUp")
	changesAreRequested         = newRule("ChangesAreRequested")
	replacementsDoNotWeaken     = newRule("ReplacementsDoNotWeaken")
	newcomersStay               = newRule("NewcomersStay")
	somebodyCanLead             = newRule("SomebodyCanLead")
	allMembersSupportTheVersion = newRule("AllMembersSupportTheVersion")
	restoreNeedsAMajority       = newRule("RestoreNeedsAMajority")
)

// configure records that an entry has a new configuration.
func (c *raftCluster) configure(e *raftEntry, members raft.Configuration) {
	e.members = &memberList{index: e.index, servers: parseMembers(members), previous: e.members}
	for _, m := range e.members.servers {
		c.listed[m.memberDisk] = max(c.listed[m.memberDisk], e.index)
		c.named[m.node] = max(c.named[m.node], e.index)
		c.addresses[m.address] = max(c.addresses[m.address], e.index)
	}
}

// RemovalRequested records that an operator is about to have a node lose its vote. Earlier requests may still be under way.
func (i *Checker) RemovalRequested(node string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	if _, asked := i.raft.removals[node]; !asked {
		i.raft.removals[node] = i.raft.replies
	}
}

// checkChange checks a configuration that a leader has appended.
func (i *Checker) checkChange(t *raftTerm, next *memberList) {
	next.replies = i.raft.replies
	for _, m := range next.servers {
		was := next.previous.find(m.node)
		if m.role() != was.role() {
			i.require(changesAreRequested, i.raft.requested[Change{Node: m.node, Role: m.role()}],
				"entry %d makes %s %s, for which nobody has asked", next.index, m.node, m.role())
		}
		if was.replaces != "" {
			i.checkReplacement(t.leader, was, next)
		}
		if m.voter && m.node != t.leader.name {
			losesVote := was.voter && m.joining && m.disk == ""
			i.require(votersKeepTheirDisks, losesVote || m.disk != "" && m.disk == was.disk,
				"entry %d lets %s vote with the disk %q, and it had %q before", next.index, m.node, m.disk, was.disk)
		}
		if m.voter && !was.voter {
			stored := t.leader.cluster.disks[m.disk]
			i.require(newVotersHaveCaughtUp, stored >= max(t.reconciled, 1),
				"entry %d gives %s a vote, whose log ends at %d", next.index, m.node, stored)
		}
		if was.disk == "" && m.disk != "" {
			t.reconciled = t.announced
		}
	}
	for _, was := range next.previous.servers {
		if next.find(was.node).node == "" && !i.raft.requested[Change{Node: was.node, Role: RoleNone}] {
			succeeds := func(m raftMember) bool { return m.replaces == was.node && t.leader.cluster.disks[m.disk] > 0 }
			i.require(changesAreRequested, slices.ContainsFunc(next.servers, succeeds),
				"entry %d removes %s without a request, or a successor that has the log", next.index, was.node)
		}
		if was.voter && !next.find(was.node).voter {
			i.checkLossOfVote(t.leader, was, next)
		}
	}
}

// checkReplacement checks the configuration after one in which a successor was taking the place of another node.
func (i *Checker) checkReplacement(leader *raftNode, successor raftMember, next *memberList) {
	is, old := next.find(successor.node), next.find(successor.replaces)
	if old.node == "" {
		return
	}
	i.require(newcomersStay, next.previous.find(old.node).node != "", "entry %d adds %s, whose place %s is taking",
		next.index, old.node, successor.node)
	i.require(changesAreRequested, is.role() != RoleVoter || is.replaces != "",
		"entry %d forgets that %s takes the place of %s", next.index, is.node, old.node)
	if successor.voter || !is.voter || !old.voter || old.node == leader.name {
		return
	}
	began := next.previous
	for began.previous != nil && began.previous.find(is.node).replaces == old.node {
		began = began.previous
	}
	i.require(replacementsDoNotWeaken, leader.responded[old.node] > began.replies,
		"entry %d gives %s a vote beside %s, which has not answered since entry %d", next.index, is.node, old.node, began.index)
}

func (i *Checker) checkLossOfVote(leader *raftNode, loser raftMember, next *memberList) {
	i.require(somebodyCanLead, loser.node != leader.name, "%s takes its own vote away in entry %d", leader.name, next.index)
	if loser.joining {
		return // its disk is lost
	}
	responses := func(node string) bool {
		return node == leader.name || leader.responded[node] > i.raft.removals[loser.node]
	}
	i.require(somebodyCanLead, next.majority(responses),
		"%s removes %s in entry %d, although no majority of the others has answered since the request", leader.name, loser.node, next.index)
}

// ClusterVersionRose records that the first node, witness, has applied an entry that raises the cluster version. old lists the members of
// an earlier version, which would stop there. The leader must have asked at least those who were members throughout its term.
func (i *Checker) ClusterVersionRose(witness string, applied engine.Entry, to engine.ClusterVersion, old []string) {
	i.mu.Lock()
	defer i.mu.Unlock()
	at := place{applied.Index, applied.Term}
	i.require(allMembersSupportTheVersion, len(old) == 0, "%v raises the cluster version, although %v run an earlier version", at, old)
	n := i.raft.nodes[witness]
	if n == nil || !raisesVersion(applied) { // a restored state may bring the version along
		return
	}
	t, e := n.cluster.terms[at.term], n.cluster.entries[at]
	if t == nil || e == nil {
		return
	}
	for _, m := range t.elected.servers {
		if m.node != t.leader.name && e.members.hasHadSince(t.elected, m.node) {
			i.require(allMembersSupportTheVersion, t.leader.versions[m.node] >= uint32(to),
				"%v raises the cluster version, although %s has not told %s that it supports it", at, m.node, t.leader.name)
		}
	}
}

func raisesVersion(e engine.Entry) bool {
	return slices.ContainsFunc(e.Commands, func(c engine.Command) bool { return c.Kind() == engine.KindRaiseClusterVersion })
}

// hasHadSince reports whether all configurations after an earlier one, up to l, have a member.
func (l *memberList) hasHadSince(earlier *memberList, node string) bool {
	return l == nil || l == earlier || l.find(node).node == node && l.previous.hasHadSince(earlier, node)
}

// checkRestoredMajority checks a cluster that serves. Of several clusters from one backup, only one can have most of the disks.
func (i *Checker) checkRestoredMajority(c *raftCluster, leader string) {
	if c.restored != nil {
		i.require(restoreNeedsAMajority, 2*len(c.disks) > len(c.restored.servers),
			"%s serves a restored cluster that %d of %d members have joined", leader, len(c.disks), len(c.restored.servers))
	}
}
