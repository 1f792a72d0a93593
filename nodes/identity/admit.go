package identity

import (
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

// AdmitPeer checks a peer's handshake and returns nil if the connection can be used.
func (mgr *Manager) AdmitPeer(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if !mgr.belongsToCluster() {
		mgr.lastHandshakes[node] = hs // needed for bootstrap
	}
	mgr.checkForSoleVoterConflict(node, hs)
	faultyNode, problem := mgr.checkPeer(node, hs)
	if problem == nil {
		faultyNode, problem = node, mgr.recordPeerDiskState(node, hs)
	}
	mgr.acceptedPeers[node] = problem == nil
	if problem == nil {
		mgr.lastHandshakes[node], mgr.reportedRemovalReason = hs, nil
		mgr.signalAddressChange(hs)
		if mgr.hasJoined {
			mgr.haltIfRolledBack(node, hs.GetReceiverDiskState())
		}
	}
	switch {
	case problem != nil && (mgr.hasJoined || faultyNode == node):
		mgr.logPeerRejection(node, problem)
	case problem != nil:
		mgr.setJoinWaitReason(problem)
	case !mgr.hasJoined:
		problem = mgr.tryRejoin()
		mgr.setJoinWaitReason(problem)
	}
	return problem
}

// checkPeer checks that the peer and this node can be members of the same cluster. If not, it returns the
// node at fault and the problem. mgr.mu must be held.
func (mgr *Manager) checkPeer(node string, hs *lockstepv1.PeerHandshake) (faultyNode string, _ *lockstepv1.Problem) {
	theirs, mine := hs.GetClusterId(), mgr.diskIdentity.ClusterID
	switch {
	case !mgr.belongsToCluster():
		return mgr.cfg.Node, mgr.tryJoinCluster(node, hs)
	case theirs == "", theirs == mine && hs.GetLastIndex() == 0:
		return node, mgr.checkPeerWithoutData(node, hs)
	case theirs == mine:
		mgr.reportSeparateLeaders(node, hs)
		return mgr.checkPeerWithData(node, hs)
	default:
		mgr.haltIfSuperseded(node, hs)
		if mgr.hasLeaderAndStableConfig() && !hs.GetQuorumUncertain() { // a node that missed a restore has no leader, so it cannot grant locks
			mgr.deps.SplitBrainMonitor.RecordRivalCluster(node, hs)
		}
		return mgr.cfg.Node, mgr.foreignClusterProblem(node, hs)
	}
}

// checkPeerWithData checks a peer that already has data from this cluster. The peer must be a member. If the
// two nodes disagree about a disk ID, the newer configuration wins.
func (mgr *Manager) checkPeerWithData(node string, hs *lockstepv1.PeerHandshake) (faultyNode string, _ *lockstepv1.Problem) {
	newer, members, recorded := compareLogs(hs, mgr.localLogHandshake()), mgr.knownMembers(), mgr.peerDiskStates[node]
	switch {
	case findMember(members, node) == nil && newer > 0 && findMember(hs.GetMembers(), node) != nil:
		return node, mgr.unconfirmedMemberProblem(node)
	case findMember(members, node) == nil:
		testprobe.Reached(testprobe.IdentityRejectedRemovedMember)
		return node, removedMemberProblem(node, mgr.cfg.Cluster)
	case newer < 0 && !isDiskAllowedByMembers(members, node, hs.GetDiskId()):
		return node, replacedDiskProblem(node, mgr.cfg.Cluster)
	case newer >= 0 && recorded.DiskID == hs.GetDiskId() && mgr.provesDiskRollback(node, recorded, hs):
		// The peer's log only looks newer, so its member list says nothing about this node.
		mgr.deps.SplitBrainMonitor.RecordStaleDisk(node, hs.GetDiskId())
		return node, diskProblem("%s", staleDiskMessage(node))
	case newer >= 0 && mgr.isRivalSoleVoter(node, hs):
		return node, diskProblem("%s", staleDiskMessage(node))
	case newer >= 0 && !hs.GetQuorumUncertain() && findMember(hs.GetMembers(), mgr.cfg.Node) == nil:
		reason := removedMemberProblem(mgr.cfg.Node, mgr.cfg.Cluster)
		mgr.reportedRemovalReason = errorFromProblem(reason)
		return mgr.cfg.Node, reason
	case findMember(hs.GetMembers(), mgr.cfg.Node) == nil: // the peer's configuration is older or uncommitted
	case newer > 0 && !isDiskAllowedByMembers(hs.GetMembers(), mgr.cfg.Node, mgr.diskIdentity.DiskID):
		if mgr.deps.Raft.LastIndex() == 0 {
			return mgr.cfg.Node, transientProblem("%s has joined cluster %q with a new disk, but %s has not seen it yet",
				mgr.cfg.Node, mgr.cfg.Cluster, node)
		}
		return mgr.cfg.Node, replacedDiskProblem(mgr.cfg.Node, mgr.cfg.Cluster)
	}
	return "", nil
}

// checkPeerWithoutData checks a peer with an empty disk, which can join only if the configuration lists it.
func (mgr *Manager) checkPeerWithoutData(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	members := mgr.knownMembers()
	if len(members) == 0 {
		return transientProblem("%s has only just joined and has not received the member list yet", mgr.cfg.Node)
	}
	if rejected := mgr.checkEmptyDiskMayJoin(node, hs.GetDiskId(), members); rejected != nil ||
		mgr.peerReportedConfig == nil && mgr.deps.Raft.IsMembershipCommitted() {
		return rejected
	}
	return transientProblem("%s is waiting for the latest membership change to commit", mgr.cfg.Node)
}

// checkEmptyDiskMayJoin returns a problem unless a node with an empty disk is allowed to join these members.
// A voter with no recorded disk ID is rejected, because it may have voted using another disk.
func (mgr *Manager) checkEmptyDiskMayJoin(node, disk string, members []*lockstepv1.HandshakeMember) *lockstepv1.Problem {
	for _, m := range members {
		switch {
		case m.GetNode() != node:
			continue
		case m.GetDiskId() == disk, m.GetDiskId() == "" && !m.GetVoter():
			return nil
		}
		testprobe.Reached(testprobe.IdentityRejectedWipedDisk)
		return wipedDiskProblem(node, mgr.cfg.Cluster)
	}
	return nonMemberProblem(node, mgr.cfg.Cluster, members)
}

// tryJoinCluster handles a handshake while this node does not belong to a cluster yet.
func (mgr *Manager) tryJoinCluster(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	if hs.GetClusterId() == "" || hs.GetBootstrapping() {
		return mgr.continueBootstrap()
	}
	if mgr.diskIdentity.ClusterID != "" {
		if hs.GetClusterId() != mgr.diskIdentity.ClusterID ||
			!slices.ContainsFunc(mgr.diskIdentity.InitialMembers, func(m initialMember) bool { return m.Node == node }) {
			return mgr.foreignClusterProblem(node, hs)
		}
		return mgr.bootstrapRaft() // the other members have finished bootstrapping
	}
	if rejected := mgr.checkCanJoinViaPeer(node, hs); rejected != nil {
		return rejected
	}
	if mgr.peerReportedConfig == nil || mgr.peerReportedConfig.clusterID != hs.GetClusterId() ||
		findMember(mgr.peerReportedConfig.members, node) == nil {
		return transientProblem("%s will join cluster %q once a majority of voters confirms the invitation from %s",
			mgr.cfg.Node, mgr.cfg.Cluster, node)
	}
	testprobe.Reached(testprobe.IdentityNewDiskJoinedCluster)
	mgr.diskIdentity.ClusterID = hs.GetClusterId()
	saveJSON(mgr.deps.Raft, diskIdentityKey, mgr.diskIdentity)
	mgr.deps.Logger.Info("joining cluster", "cluster", mgr.cfg.Cluster, "cluster_id", mgr.diskIdentity.ClusterID, "through", node)
	return nil
}
