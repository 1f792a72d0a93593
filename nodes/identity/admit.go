package identity

import (
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

// AdmitPeer checks a peer's handshake and returns nil if the connection can be used.
func (ma *Manager) AdmitPeer(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	if !ma.belongsToCluster() {
		ma.lastHandshakes[node] = hs // needed for bootstrap
	}
	ma.checkForSoleVoterConflict(node, hs)
	faultyNode, problem := ma.checkPeer(node, hs)
	if problem == nil {
		faultyNode, problem = node, ma.recordPeerDiskState(node, hs)
	}
	ma.acceptedPeers[node] = problem == nil
	if problem == nil {
		ma.lastHandshakes[node], ma.reportedRemovalReason = hs, nil
		ma.signalAddressChange(hs)
		if ma.hasJoined {
			ma.haltIfRolledBack(node, hs.GetReceiverDiskState())
		}
	}
	switch {
	case problem != nil && (ma.hasJoined || faultyNode == node):
		ma.logPeerRejection(node, problem)
	case problem != nil:
		ma.setJoinWaitReason(problem)
	case !ma.hasJoined:
		problem = ma.tryRejoin()
		ma.setJoinWaitReason(problem)
	}
	return problem
}

// checkPeer checks that the peer and this node can be members of the same cluster. If not, it returns the
// node at fault and the problem. ma.mu must be held.
func (ma *Manager) checkPeer(node string, hs *lockstepv1.PeerHandshake) (faultyNode string, _ *lockstepv1.Problem) {
	theirs, mine := hs.GetClusterId(), ma.diskIdentity.ClusterID
	switch {
	case !ma.belongsToCluster():
		return ma.cfg.Node, ma.tryJoinCluster(node, hs)
	case theirs == "", theirs == mine && hs.GetLastIndex() == 0:
		return node, ma.checkPeerWithoutData(node, hs)
	case theirs == mine:
		ma.reportSeparateLeaders(node, hs)
		return ma.checkPeerWithData(node, hs)
	default:
		ma.haltIfSuperseded(node, hs)
		if ma.hasLeaderAndStableConfig() && !hs.GetQuorumUncertain() { // a node that missed a restore has no leader, so it cannot grant locks
			ma.deps.SplitBrainMonitor.RecordRivalCluster(node, hs)
		}
		return ma.cfg.Node, ma.foreignClusterProblem(node, hs)
	}
}

// checkPeerWithData checks a peer that already has data from this cluster. The peer must be a member. If the
// two nodes disagree about a disk ID, the newer configuration wins.
func (ma *Manager) checkPeerWithData(node string, hs *lockstepv1.PeerHandshake) (faultyNode string, _ *lockstepv1.Problem) {
	newer, members, recorded := compareLogs(hs, ma.localLogHandshake()), ma.knownMembers(), ma.peerDiskStates[node]
	switch {
	case findMember(members, node) == nil && newer > 0 && findMember(hs.GetMembers(), node) != nil:
		return node, ma.unconfirmedMemberProblem(node)
	case findMember(members, node) == nil:
		testprobe.Reached(testprobe.IdentityRejectedRemovedMember)
		return node, removedMemberProblem(node, ma.cfg.Cluster)
	case newer < 0 && !isDiskAllowedByMembers(members, node, hs.GetDiskId()):
		return node, replacedDiskProblem(node, ma.cfg.Cluster)
	case newer >= 0 && recorded.DiskID == hs.GetDiskId() && ma.provesDiskRollback(node, recorded, hs):
		// The peer's log only looks newer, so its member list says nothing about this node.
		ma.deps.SplitBrainMonitor.RecordStaleDisk(node, hs.GetDiskId())
		return node, diskProblem("%s", staleDiskMessage(node))
	case newer >= 0 && ma.isRivalSoleVoter(node, hs):
		return node, diskProblem("%s", staleDiskMessage(node))
	case newer >= 0 && !hs.GetQuorumUncertain() && findMember(hs.GetMembers(), ma.cfg.Node) == nil:
		reason := removedMemberProblem(ma.cfg.Node, ma.cfg.Cluster)
		ma.reportedRemovalReason = errorFromProblem(reason)
		return ma.cfg.Node, reason
	case findMember(hs.GetMembers(), ma.cfg.Node) == nil: // the peer's configuration is older or uncommitted
	case newer > 0 && !isDiskAllowedByMembers(hs.GetMembers(), ma.cfg.Node, ma.diskIdentity.DiskID):
		if ma.deps.Raft.LastIndex() == 0 {
			return ma.cfg.Node, transientProblem("%s has joined cluster %q with a new disk, but %s has not seen it yet",
				ma.cfg.Node, ma.cfg.Cluster, node)
		}
		return ma.cfg.Node, replacedDiskProblem(ma.cfg.Node, ma.cfg.Cluster)
	}
	return "", nil
}

// checkPeerWithoutData checks a peer with an empty disk, which can join only if the configuration lists it.
func (ma *Manager) checkPeerWithoutData(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	members := ma.knownMembers()
	if len(members) == 0 {
		return transientProblem("%s has only just joined and has not received the member list yet", ma.cfg.Node)
	}
	if rejected := ma.checkEmptyDiskMayJoin(node, hs.GetDiskId(), members); rejected != nil ||
		ma.peerReportedConfig == nil && ma.deps.Raft.IsMembershipCommitted() {
		return rejected
	}
	return transientProblem("%s is waiting for the latest membership change to commit", ma.cfg.Node)
}

// checkEmptyDiskMayJoin returns a problem unless a node with an empty disk is allowed to join these members.
// A voter with no recorded disk ID is rejected, because it may have voted using another disk.
func (ma *Manager) checkEmptyDiskMayJoin(node, disk string, members []*lockstepv1.HandshakeMember) *lockstepv1.Problem {
	for _, m := range members {
		switch {
		case m.GetNode() != node:
			continue
		case m.GetDiskId() == disk, m.GetDiskId() == "" && !m.GetVoter():
			return nil
		}
		testprobe.Reached(testprobe.IdentityRejectedWipedDisk)
		return wipedDiskProblem(node, ma.cfg.Cluster)
	}
	return nonMemberProblem(node, ma.cfg.Cluster, members)
}

// tryJoinCluster handles a handshake while this node does not belong to a cluster yet.
func (ma *Manager) tryJoinCluster(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	if hs.GetClusterId() == "" || hs.GetBootstrapping() {
		return ma.continueBootstrap()
	}
	if ma.diskIdentity.ClusterID != "" {
		if hs.GetClusterId() != ma.diskIdentity.ClusterID ||
			!slices.ContainsFunc(ma.diskIdentity.InitialMembers, func(m initialMember) bool { return m.Node == node }) {
			return ma.foreignClusterProblem(node, hs)
		}
		return ma.bootstrapRaft() // the other members have finished bootstrapping
	}
	if rejected := ma.checkCanJoinViaPeer(node, hs); rejected != nil {
		return rejected
	}
	if ma.peerReportedConfig == nil || ma.peerReportedConfig.clusterID != hs.GetClusterId() ||
		findMember(ma.peerReportedConfig.members, node) == nil {
		return transientProblem("%s will join cluster %q once a majority of voters confirms the invitation from %s",
			ma.cfg.Node, ma.cfg.Cluster, node)
	}
	testprobe.Reached(testprobe.IdentityNewDiskJoinedCluster)
	ma.diskIdentity.ClusterID = hs.GetClusterId()
	saveJSON(ma.deps.Raft, diskIdentityKey, ma.diskIdentity)
	ma.deps.Logger.Info("joining cluster", "cluster", ma.cfg.Cluster, "cluster_id", ma.diskIdentity.ClusterID, "through", node)
	return nil
}
