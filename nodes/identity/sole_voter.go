package identity

import lockstepv1 "lockstep/api/lockstep/v1"

// A node whose log names it as the only voter needs no peers to serve. If its disk was reverted to a time
// before the cluster grew, it does not even know which nodes to ask. It therefore waits for
// Config.SoleVoterDelay after each start, without holding an election, so that they can dial it.

// ObserveHandshake is called with each incoming handshake before anything else is done with it. It keeps a
// waiting sole voter from serving if the peer shows that its disk may be an old copy.
//
// The peer may be a non-member with a stolen key, so this only lasts until the next restart. The disk is
// disabled once a member or a majority of the new voters confirms it.
func (mgr *Manager) ObserveHandshake(node string, hs *lockstepv1.PeerHandshake) {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	mgr.checkForSoleVoterConflict(node, hs)
}

// checkForSoleVoterConflict implements ObserveHandshake. mgr.mu must be held.
func (mgr *Manager) checkForSoleVoterConflict(node string, hs *lockstepv1.PeerHandshake) {
	if mgr.hasSoleVoterWaitEnded || hs.GetClusterId() != mgr.diskIdentity.ClusterID || hs.GetLastIndex() == 0 {
		return
	}
	own := mgr.localLogHandshake()
	if !isSoleVoter(own.GetMembers(), mgr.cfg.Node, mgr.diskIdentity.DiskID) {
		return
	}
	isNewer := compareLogs(hs, own) > 0
	isUnknown := findMember(own.GetMembers(), node) == nil && findMember(hs.GetMembers(), mgr.cfg.Node) != nil
	wasRemoved := mgr.peerDiskStates[node].DiskID == hs.GetDiskId() && mgr.describeRollback(hs.GetReceiverDiskState()) == ""
	if isNewer || isUnknown && !wasRemoved {
		mgr.soleVoterConflict = unknownMemberProblem(mgr.cfg.Node, node)
		mgr.setJoinWaitReason(mgr.soleVoterConflict)
	}
}

// checkSoleVoterMayJoin returns the reason why a sole voter has to keep waiting, or nil. mgr.mu must be held.
func (mgr *Manager) checkSoleVoterMayJoin(accepted map[string]*lockstepv1.PeerHandshake) *lockstepv1.Problem {
	own := mgr.localLogHandshake()
	switch {
	case mgr.hasSoleVoterWaitEnded, !isSoleVoter(own.GetMembers(), mgr.cfg.Node, mgr.diskIdentity.DiskID):
		return nil
	case compareLogs(mgr.newestLogHandshake(accepted), own) > 0: // no other node can have written those entries
		mgr.disableStaleDisk("it is the only voter in its log, but another member has a newer log")
		return mgr.diskIdentity.diskDisabledProblem()
	case mgr.soleVoterConflict != nil:
		return mgr.soleVoterConflict
	case mgr.deps.Clock.Now().Before(mgr.soleVoterJoinAt):
		return transientProblem("%s is the only voter, and waits %v after a start so that other nodes can reach it",
			mgr.cfg.Node, mgr.cfg.SoleVoterDelay)
	}
	return nil
}

// reportSeparateLeaders reports a split brain if this node and a peer in the same cluster have different leaders,
// and one of them is a sole voter. mgr.mu must be held.
func (mgr *Manager) reportSeparateLeaders(node string, hs *lockstepv1.PeerHandshake) {
	if !mgr.hasLeaderAndStableConfig() || hs.GetQuorumUncertain() {
		return
	}
	switch {
	case mgr.isRivalSoleVoter(node, hs):
		mgr.deps.SplitBrainMonitor.RecordSeparateLeaders(node, hs.GetProcessId(), node)
	case isSoleVoter(mgr.localLogHandshake().GetMembers(), mgr.cfg.Node, mgr.diskIdentity.DiskID) &&
		findMember(mgr.localLogHandshake().GetMembers(), node) == nil:
		mgr.deps.SplitBrainMonitor.RecordSeparateLeaders(node, hs.GetProcessId(), mgr.cfg.Node)
	}
}

// isRivalSoleVoter reports whether the peer claims to be the only voter although this node has another leader. Its log
// may look newer, but following it would discard committed entries. mgr.mu must be held.
func (mgr *Manager) isRivalSoleVoter(node string, hs *lockstepv1.PeerHandshake) bool {
	leader, _ := mgr.deps.Raft.Leader()
	return leader != node && mgr.hasLeaderAndStableConfig() && isSoleVoter(hs.GetMembers(), node, hs.GetDiskId())
}

// isSoleVoter reports whether members has no other voter than node with this disk. A node that is catching up on a
// new disk can have an old configuration that names only its previous disk.
func isSoleVoter(members []*lockstepv1.HandshakeMember, node, disk string) bool {
	return countVoters(members) == 1 && findMember(members, node).GetVoter() && isDiskAllowedByMembers(members, node, disk)
}
