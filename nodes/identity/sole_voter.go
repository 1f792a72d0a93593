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
	own := ma.localLogHandshake()
	if ma.areElectionsAllowed || !isSoleVoter(own.GetMembers(), ma.cfg.Node) || findMember(own.GetMembers(), node) != nil ||
		hs.GetClusterId() != ma.diskIdentity.ClusterID || hs.GetLastIndex() == 0 || findMember(hs.GetMembers(), ma.cfg.Node) == nil {
		return
	}
	wasRemoved := ma.peerDiskStates[node].DiskID == hs.GetDiskId() &&
		compareLogs(hs, own) <= 0 && ma.describeRollback(hs.GetReceiverDiskState()) == ""
	if !wasRemoved {
		ma.soleVoterConflict = unknownMemberProblem(ma.cfg.Node, node)
		ma.setJoinWaitReason(ma.soleVoterConflict)
	}
}

// checkSoleVoterMayJoin returns the reason why a sole voter has to keep waiting, or nil. ma.mu must be held.
func (ma *Manager) checkSoleVoterMayJoin(accepted map[string]*lockstepv1.PeerHandshake) *lockstepv1.Problem {
	own := ma.localLogHandshake()
	switch {
	case ma.areElectionsAllowed, !isSoleVoter(own.GetMembers(), ma.cfg.Node):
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

// reportSeparateLeaders reports a split brain if this node and a peer in the same cluster both have a leader,
// although one of them is a sole voter that does not know the other. ma.mu must be held.
func (ma *Manager) reportSeparateLeaders(node string, hs *lockstepv1.PeerHandshake) {
	if !ma.hasLeaderAndStableConfig() || hs.GetQuorumUncertain() {
		return
	}
	own, theirs := ma.localLogHandshake().GetMembers(), hs.GetMembers()
	switch {
	case isSoleVoter(own, ma.cfg.Node) && findMember(own, node) == nil:
		ma.deps.SplitBrainMonitor.RecordSeparateLeaders(node, hs.GetProcessId(), ma.cfg.Node)
	case isSoleVoter(theirs, node) && findMember(theirs, ma.cfg.Node) == nil:
		ma.deps.SplitBrainMonitor.RecordSeparateLeaders(node, hs.GetProcessId(), node)
	}
}

func isSoleVoter(members []*lockstepv1.HandshakeMember, node string) bool {
	return countVoters(members) == 1 && findMember(members, node).GetVoter()
}
