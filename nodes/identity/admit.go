package identity

import (
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

// AdmitPeer checks a peer's handshake and returns nil if the connection can be used.
func (k *Manager) AdmitPeer(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.belongsToCluster() {
		k.lastHandshakes[node] = hs // needed for bootstrap
	}
	faultyNode, problem := k.checkPeer(node, hs)
	if problem == nil {
		faultyNode, problem = node, k.recordPeer(node, hs)
	}
	k.acceptedPeers[node] = problem == nil
	if problem == nil {
		k.lastHandshakes[node], k.reportedRemovalReason = hs, nil
		k.signalAddressRequest(hs)
		if k.hasJoined {
			k.haltIfRolledBack(node, hs.GetReceiverDiskState())
		}
	}
	switch {
	case problem != nil && (k.hasJoined || faultyNode == node):
		k.logPeerRejection(node, problem)
	case problem != nil:
		k.setJoinWaitReason(problem)
	case !k.hasJoined:
		problem = k.tryRejoin()
		k.setJoinWaitReason(problem)
	}
	return problem
}

// checkPeer checks that the peer and this node can be members of the same cluster. If not, it returns the
// node at fault and the problem. k.mu must be held.
func (k *Manager) checkPeer(node string, hs *lockstepv1.PeerHandshake) (faultyNode string, _ *lockstepv1.Problem) {
	theirs, mine := hs.GetClusterId(), k.diskIdentity.ClusterID
	switch {
	case !k.belongsToCluster():
		return k.cfg.Node, k.tryJoinCluster(node, hs)
	case theirs == "", theirs == mine && hs.GetLastIndex() == 0:
		return node, k.checkEmptyPeer(node, hs)
	case theirs == mine:
		return k.checkPeerWithData(node, hs)
	default:
		k.haltIfSuperseded(node, hs)
		if k.hasLeaderAndStableConfig() && !hs.GetQuorumUncertain() { // a node that missed a restore has no leader, so it cannot grant locks
			k.deps.SplitBrainMonitor.RecordRivalCluster(node, hs)
		}
		return k.cfg.Node, k.foreignClusterProblem(node, hs)
	}
}

// checkPeerWithData checks a peer that already has data from this cluster. The peer must be a member. If the
// two nodes disagree about a disk ID, the newer configuration wins.
func (k *Manager) checkPeerWithData(node string, hs *lockstepv1.PeerHandshake) (faultyNode string, _ *lockstepv1.Problem) {
	newer, members := compareLogs(hs, k.localLogInfo()), k.knownMembers()
	switch {
	case findMember(members, node) == nil && newer > 0 && findMember(hs.GetMembers(), node) != nil:
		return node, k.unconfirmedPeerProblem(node)
	case findMember(members, node) == nil:
		testprobe.Reached(testprobe.IdentityRejectedRemovedMember)
		return node, removedMemberProblem(node, k.cfg.Cluster)
	case newer < 0 && !isDiskAllowedByMembers(members, node, hs.GetDiskId()):
		return node, replacedDiskProblem(node, k.cfg.Cluster)
	case newer >= 0 && !hs.GetQuorumUncertain() && findMember(hs.GetMembers(), k.cfg.Node) == nil:
		reason := removedMemberProblem(k.cfg.Node, k.cfg.Cluster)
		k.reportedRemovalReason = errorFromProblem(reason)
		return k.cfg.Node, reason
	case findMember(hs.GetMembers(), k.cfg.Node) == nil: // the peer's configuration is older or uncommitted
	case newer > 0 && !isDiskAllowedByMembers(hs.GetMembers(), k.cfg.Node, k.diskIdentity.DiskID):
		if k.deps.Raft.LastIndex() == 0 {
			return k.cfg.Node, transientProblem("%s has joined cluster %q with a new disk, but %s has not seen it yet", k.cfg.Node, k.cfg.Cluster, node)
		}
		return k.cfg.Node, replacedDiskProblem(k.cfg.Node, k.cfg.Cluster)
	}
	return "", nil
}

// checkEmptyPeer checks a peer with an empty disk, which can join only if the configuration lists it.
func (k *Manager) checkEmptyPeer(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	members := k.knownMembers()
	if len(members) == 0 {
		return transientProblem("%s has only just joined and has not received the member list yet", k.cfg.Node)
	}
	if rejected := k.checkEmptyDisk(node, hs.GetDiskId(), members); rejected != nil || k.peerReportedConfig == nil && k.deps.Raft.IsMembershipCommitted() {
		return rejected
	}
	return transientProblem("%s is waiting for the latest membership change to commit", k.cfg.Node)
}

// checkEmptyDisk returns a problem unless a node with an empty disk is allowed to join these members.
// A voter with no recorded disk ID is rejected, because it may have voted using another disk.
func (k *Manager) checkEmptyDisk(node, disk string, members []*lockstepv1.HandshakeMember) *lockstepv1.Problem {
	for _, m := range members {
		switch {
		case m.GetNode() != node:
			continue
		case m.GetDiskId() == disk, m.GetDiskId() == "" && !m.GetVoter():
			return nil
		}
		testprobe.Reached(testprobe.IdentityRejectedWipedDisk)
		return wipedDiskProblem(node, k.cfg.Cluster)
	}
	return nonMemberProblem(node, k.cfg.Cluster, members)
}

// tryJoinCluster handles a handshake while this node does not belong to a cluster yet.
func (k *Manager) tryJoinCluster(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	if hs.GetClusterId() == "" || hs.GetBootstrapping() {
		return k.continueBootstrap()
	}
	if k.diskIdentity.ClusterID != "" {
		if hs.GetClusterId() != k.diskIdentity.ClusterID ||
			!slices.ContainsFunc(k.diskIdentity.InitialMembers, func(m initialMember) bool { return m.Node == node }) {
			return k.foreignClusterProblem(node, hs)
		}
		return k.bootstrapRaft() // the other members have finished bootstrapping
	}
	if rejected := k.checkCanJoinVia(node, hs); rejected != nil {
		return rejected
	}
	if k.peerReportedConfig == nil || k.peerReportedConfig.clusterID != hs.GetClusterId() || findMember(k.peerReportedConfig.members, node) == nil {
		return transientProblem("%s will join cluster %q once a majority of voters confirms the invitation from %s", k.cfg.Node, k.cfg.Cluster, node)
	}
	testprobe.Reached(testprobe.IdentityNewDiskJoinedCluster)
	k.diskIdentity.ClusterID = hs.GetClusterId()
	saveJSON(k.deps.Raft, diskIdentityKey, k.diskIdentity)
	k.deps.Logger.Info("joining cluster", "cluster", k.cfg.Cluster, "cluster_id", k.diskIdentity.ClusterID, "through", node)
	return nil
}
