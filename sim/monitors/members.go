package monitors

import (
	"slices"

	"github.com/hashicorp/raft"

	"lockstep/engine"
)

// Rules for membership and cluster version changes.
var (
	ruleVoterDiskIDsAreStable          = newRule("VoterDiskIDsAreStable")
	rulePromotionRequiresCatchUp       = newRule("PromotionRequiresCatchUp")
	ruleRoleChangesAreRequested        = newRule("RoleChangesAreRequested")
	ruleReplacementKeepsFaultTolerance = newRule("ReplacementKeepsFaultTolerance")
	ruleReplacedNodeIsNotReadded       = newRule("ReplacedNodeIsNotReadded")
	ruleQuorumRemainsAvailable         = newRule("QuorumRemainsAvailable")
	ruleMembersSupportClusterVersion   = newRule("MembersSupportClusterVersion")
	ruleRestoreRequiresMajority        = newRule("RestoreRequiresMajority")
)

func (c *raftCluster) recordConfiguration(e *raftEntry, members raft.Configuration) {
	e.config = &raftConfig{logIndex: e.index, servers: parseMembers(members), previous: e.config}
	for _, m := range e.config.servers {
		c.lastConfigIndexByDisk[m.memberDisk] = max(c.lastConfigIndexByDisk[m.memberDisk], e.index)
		c.lastConfigIndexByNode[m.node] = max(c.lastConfigIndexByNode[m.node], e.index)
		c.lastConfigIndexByAddress[m.address] = max(c.lastConfigIndexByAddress[m.address], e.index)
	}
}

// RecordRemovalRequest records that an operator is about to remove or demote a voter. Earlier requests may
// still be in flight.
func (chk *Checker) RecordRemovalRequest(node string) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	if _, ok := chk.raft.removalRequestSeqs[node]; !ok {
		chk.raft.removalRequestSeqs[node] = chk.raft.peerResponseSeq
	}
}

func (chk *Checker) checkConfigChange(t *leaderTerm, next *raftConfig) {
	next.storedAtResponseSeq = chk.raft.peerResponseSeq
	for _, m := range next.servers {
		prev := next.previous.findMember(m.node)
		if m.role() != prev.role() {
			chk.require(ruleRoleChangesAreRequested, chk.raft.requestedMemberChanges[MemberChange{Node: m.node, Role: m.role()}],
				"entry %d makes %s %s without an operator request", next.logIndex, m.node, m.role())
		}
		if prev.replacedNode != "" {
			chk.checkMemberReplacement(t.leader, prev, next)
		}
		if m.isVoter && m.node != t.leader.name {
			losesVote := prev.isVoter && m.awaitsPromotion && m.disk == ""
			chk.require(ruleVoterDiskIDsAreStable, losesVote || m.disk != "" && m.disk == prev.disk,
				"entry %d makes %s a voter with disk %q, but its previous disk was %q", next.logIndex, m.node, m.disk, prev.disk)
		}
		if m.isVoter && !prev.isVoter {
			stored := t.leader.cluster.lastIndexByDisk[m.disk]
			chk.require(rulePromotionRequiresCatchUp, stored >= max(t.minPromotionIndex, 1),
				"entry %d promotes %s, whose log ends at %d", next.logIndex, m.node, stored)
		}
		if prev.disk == "" && m.disk != "" {
			t.minPromotionIndex = t.sentCommitIndex
		}
	}
	for _, prev := range next.previous.servers {
		if next.findMember(prev.node).node == "" && !chk.raft.requestedMemberChanges[MemberChange{Node: prev.node, Role: RoleNone}] {
			isSuccessor := func(m raftMember) bool {
				return m.replacedNode == prev.node && t.leader.cluster.lastIndexByDisk[m.disk] > 0
			}
			chk.require(ruleRoleChangesAreRequested, slices.ContainsFunc(next.servers, isSuccessor),
				"entry %d removes %s without a request or a caught-up replacement", next.logIndex, prev.node)
		}
		if prev.isVoter && !next.findMember(prev.node).isVoter {
			chk.checkVoterRemoval(t.leader, prev, next)
		}
	}
}

// checkMemberReplacement checks that a configuration change is valid while successor is replacing another node.
func (chk *Checker) checkMemberReplacement(leader *raftNode, successor raftMember, next *raftConfig) {
	updated, old := next.findMember(successor.node), next.findMember(successor.replacedNode)
	if old.node == "" {
		return
	}
	chk.require(ruleReplacedNodeIsNotReadded, next.previous.findMember(old.node).node != "", "entry %d adds %s, which is being replaced by %s",
		next.logIndex, old.node, successor.node)
	chk.require(ruleRoleChangesAreRequested, updated.role() != RoleVoter || updated.replacedNode != "",
		"entry %d no longer marks %s as the replacement for %s", next.logIndex, updated.node, old.node)
	if successor.isVoter || !updated.isVoter || !old.isVoter || old.node == leader.name {
		return
	}
	first := next.previous
	for first.previous != nil && first.previous.findMember(updated.node).replacedNode == old.node {
		first = first.previous
	}
	chk.require(ruleReplacementKeepsFaultTolerance, leader.lastResponseSeqByPeer[old.node] > first.storedAtResponseSeq,
		"entry %d promotes %s alongside %s, which has not responded since entry %d", next.logIndex, updated.node, old.node, first.logIndex)
}

func (chk *Checker) checkVoterRemoval(leader *raftNode, removed raftMember, next *raftConfig) {
	chk.require(ruleQuorumRemainsAvailable, removed.node != leader.name, "%s demoted itself in entry %d", leader.name, next.logIndex)
	if removed.awaitsPromotion {
		return // the member has lost its disk
	}
	hasResponded := func(node string) bool {
		return node == leader.name || leader.lastResponseSeqByPeer[node] > chk.raft.removalRequestSeqs[removed.node]
	}
	chk.require(ruleQuorumRemainsAvailable, next.majoritySatisfies(hasResponded),
		"%s removed %s in entry %d, but no majority of the remaining voters has responded since the request",
		leader.name, removed.node, next.logIndex)
}

// CheckVersionUpgrade is called when applier is the first node to apply a cluster version upgrade. old
// lists the members that do not support the version and would halt. The leader must have queried every
// node that was a member throughout its term.
func (chk *Checker) CheckVersionUpgrade(applier string, applied engine.Entry, version engine.ClusterVersion, old []string) {
	chk.mu.Lock()
	defer chk.mu.Unlock()
	id := entryID{applied.Index, applied.Term}
	chk.require(ruleMembersSupportClusterVersion, len(old) == 0, "%v raises the cluster version, although %v run an earlier version", id, old)
	n := chk.raft.nodes[applier]
	if n == nil || !raisesClusterVersion(applied) { // the version may come from a restore
		return
	}
	t, e := n.cluster.leaderTerms[id.term], n.cluster.allEntries[id]
	if t == nil || e == nil {
		return
	}
	for _, m := range t.configAtElection.servers {
		if m.node != t.leader.name && e.config.hasMemberSince(t.configAtElection, m.node) {
			chk.require(ruleMembersSupportClusterVersion, t.leader.maxVersionByPeer[m.node] >= uint32(version),
				"%v raises the cluster version before %s reported support for it to %s", id, m.node, t.leader.name)
		}
	}
}

func raisesClusterVersion(e engine.Entry) bool {
	return slices.ContainsFunc(e.Commands, func(c engine.Command) bool { return c.Kind() == engine.KindRaiseClusterVersion })
}

// hasMemberSince reports whether node has been a member continuously between the earlier configuration and c.
func (c *raftConfig) hasMemberSince(earlier *raftConfig, node string) bool {
	return c == nil || c == earlier || c.findMember(node).node == node && c.previous.hasMemberSince(earlier, node)
}

// checkRestoreHasMajority checks that a majority joined a restored cluster before it started serving.
// This prevents two clusters restored from one backup from both serving.
func (chk *Checker) checkRestoreHasMajority(c *raftCluster, leader string) {
	if c.restoredConfig != nil {
		chk.require(ruleRestoreRequiresMajority, 2*len(c.lastIndexByDisk) > len(c.restoredConfig.servers),
			"%s serves a restored cluster that %d of %d members have joined", leader, len(c.lastIndexByDisk), len(c.restoredConfig.servers))
	}
}
