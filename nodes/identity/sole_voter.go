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
func (ma *Manager) ObserveHandshake(node string, hs *lockstepv1.PeerHandshake) {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	ma.checkForSoleVoterConflict(node, hs)
}

// checkForSoleVoterConflict implements ObserveHandshake. ma.mu must be held.
func (ma *Manager) checkForSoleVoterConflict(node string, hs *lockstepv1.PeerHandshake) {
	if ma.hasSoleVoterWaitEnded || hs.GetClusterId() != ma.diskIdentity.ClusterID || hs.GetLastIndex() == 0 {
		return
	}
	own := ma.localLogHandshake()
	if !isSoleVoter(own.GetMembers(), ma.cfg.Node, ma.diskIdentity.DiskID) {
		return
	}
	isNewer := compareLogs(hs, own) > 0
	isUnknown := findMember(own.GetMembers(), node) == nil && findMember(hs.GetMembers(), ma.cfg.Node) != nil
	wasRemoved := ma.peerDiskStates[node].DiskID == hs.GetDiskId() && ma.describeRollback(hs.GetReceiverDiskState()) == ""
	if isNewer || isUnknown && !wasRemoved {
		ma.soleVoterConflict = unknownMemberProblem(ma.cfg.Node, node)
		ma.setJoinWaitReason(ma.soleVoterConflict)
	}
}

// checkSoleVoterMayJoin returns the reason why a sole voter has to keep waiting, or nil. ma.mu must be held.
func (ma *Manager) checkSoleVoterMayJoin(accepted map[string]*lockstepv1.PeerHandshake) *lockstepv1.Problem {
	own := ma.localLogHandshake()
	switch {
	case ma.hasSoleVoterWaitEnded, !isSoleVoter(own.GetMembers(), ma.cfg.Node, ma.diskIdentity.DiskID):
		return nil
	case compareLogs(ma.newestLogHandshake(accepted), own) > 0: // no other node can have written those entries
		ma.disableStaleDisk("it is the only voter in its log, but another member has a newer log")
		return ma.diskIdentity.diskDisabledProblem()
	case ma.soleVoterConflict != nil:
		return ma.soleVoterConflict
	case ma.deps.Clock.Now().Before(ma.soleVoterJoinAt):
		return transientProblem("%s is the only voter, and waits %v after a start so that other nodes can reach it",
			ma.cfg.Node, ma.cfg.SoleVoterDelay)
	}
	return nil
}

// reportSeparateLeaders reports a split brain if this node and a peer in the same cluster have different leaders,
// and one of them is a sole voter. ma.mu must be held.
func (ma *Manager) reportSeparateLeaders(node string, hs *lockstepv1.PeerHandshake) {
	if !ma.hasLeaderAndStableConfig() || hs.GetQuorumUncertain() {
		return
	}
	switch {
	case ma.isRivalSoleVoter(node, hs):
		ma.deps.SplitBrainMonitor.RecordSeparateLeaders(node, hs.GetProcessId(), node)
	case isSoleVoter(ma.localLogHandshake().GetMembers(), ma.cfg.Node, ma.diskIdentity.DiskID) &&
		findMember(ma.localLogHandshake().GetMembers(), node) == nil:
		ma.deps.SplitBrainMonitor.RecordSeparateLeaders(node, hs.GetProcessId(), ma.cfg.Node)
	}
}

// isRivalSoleVoter reports whether the peer claims to be the only voter although this node has another leader. Its log
// may look newer, but following it would discard committed entries. ma.mu must be held.
func (ma *Manager) isRivalSoleVoter(node string, hs *lockstepv1.PeerHandshake) bool {
	leader, _ := ma.deps.Raft.Leader()
	return leader != node && ma.hasLeaderAndStableConfig() && isSoleVoter(hs.GetMembers(), node, hs.GetDiskId())
}

// isSoleVoter reports whether members has no other voter than node with this disk. A node that is catching up on a
// new disk can have an old configuration that names only its previous disk.
func isSoleVoter(members []*lockstepv1.HandshakeMember, node, disk string) bool {
	return countVoters(members) == 1 && findMember(members, node).GetVoter() && isDiskAllowedByMembers(members, node, disk)
}
