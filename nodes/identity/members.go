package identity

import (
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/raftwire"
)

// A node only talks to members, but its member list can be stale: every member it knows may have been
// replaced while it was down or partitioned. It cannot simply trust an unknown peer that claims to be
// a member, because that peer could then overwrite its log. Instead, it confirms the claim with the
// other voters in the peer's configuration. See nodes/DESIGN.md for the safety argument.

// peerReportedConfig is a cluster configuration that was learned from peers and is not in this node's log yet.
type peerReportedConfig struct {
	clusterID string
	members   []*lockstepv1.HandshakeMember
	// oldestWitnessHandshake is the oldest log position among the voters that confirmed the
	// configuration. Once our log reaches it, our log contains the configuration too.
	oldestWitnessHandshake *lockstepv1.PeerHandshake
	// hasSingleWitness is set if only one voter confirmed the configuration. That is only
	// sufficient if this node's disk is empty.
	hasSingleWitness bool
}

// knownMembers returns the known members. While a membership change is uncommitted, it also includes the
// previous members, whose votes may still be needed. mgr.mu must be held.
func (mgr *Manager) knownMembers() []*lockstepv1.HandshakeMember {
	own := mgr.localLogHandshake()
	if mgr.peerReportedConfig != nil && compareLogs(own, mgr.peerReportedConfig.oldestWitnessHandshake) < 0 {
		return mgr.peerReportedConfig.members
	}
	mgr.peerReportedConfig = nil
	members := own.GetMembers()
	for _, m := range toHandshakeMembers(mgr.deps.Raft.CommittedMembers()) {
		if findMember(members, m.GetNode()) == nil {
			members = append(members, m)
		}
	}
	return members
}

// IsNonMember reports whether a node is known not to be a member of this node's cluster.
func (mgr *Manager) IsNonMember(node string) bool {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return mgr.belongsToCluster() && findMember(mgr.knownMembers(), node) == nil
}

// RemovalReason returns an error if this node is no longer a member.
func (mgr *Manager) RemovalReason() error {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	return mgr.removalReasonLocked()
}

// removalReasonLocked implements RemovalReason. mgr.mu must be held.
func (mgr *Manager) removalReasonLocked() error {
	if leader, _ := mgr.deps.Raft.Leader(); leader != "" {
		return nil
	}
	if members := mgr.knownMembers(); len(members) > 0 && findMember(members, mgr.cfg.Node) == nil {
		return errorFromProblem(removedMemberProblem(mgr.cfg.Node, mgr.cfg.Cluster))
	}
	return mgr.reportedRemovalReason
}

// MayRelayRequests reports whether the leader can accept requests relayed by node. A relaying node is trusted to
// report the client's principal, so it must be in the committed configuration.
func (mgr *Manager) MayRelayRequests(node string) bool {
	isNode := func(m raftwire.Server) bool { return m.Node == node }
	return slices.ContainsFunc(mgr.deps.Raft.Members(), isNode) && slices.ContainsFunc(mgr.deps.Raft.CommittedMembers(), isNode)
}

// MembershipWitnesses returns the nodes and addresses to contact in order to verify a peer's member list. It
// returns nil if no verification is needed.
func (mgr *Manager) MembershipWitnesses(node string, hs *lockstepv1.PeerHandshake) map[string]string {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	members, known := hs.GetMembers(), mgr.knownMembers()
	joins := mgr.diskIdentity.ClusterID == "" && hs.GetClusterId() != "" && !hs.GetBootstrapping()
	switch {
	case !joins && (!mgr.belongsToCluster() || hs.GetClusterId() != mgr.diskIdentity.ClusterID),
		compareLogs(hs, mgr.localLogHandshake()) <= 0, findMember(members, node) == nil,
		!isDiskAllowedByMembers(members, mgr.cfg.Node, mgr.diskIdentity.DiskID),
		sameMembers(members, known) && (mgr.peerReportedConfig == nil || mgr.peerReportedConfig.clusterID == hs.GetClusterId()),
		// A node that has joined will receive the change through Raft.
		mgr.hasJoined && findMember(known, node) != nil && (mgr.peerReportedConfig == nil || !mgr.peerReportedConfig.hasSingleWitness):
		return nil
	}
	addresses := make(map[string]string)
	for _, m := range slices.Concat(mgr.localLogHandshake().GetMembers(), members) {
		if m.GetVoter() && m.GetNode() != node && m.GetNode() != mgr.cfg.Node && len(addresses) < maxMembershipWitnesses {
			addresses[m.GetNode()] = m.GetAddress()
		}
	}
	return addresses
}

// maxMembershipWitnesses limits the number of connections that an unknown peer can trigger. It is larger than
// any real cluster.
const maxMembershipWitnesses = 32

// ConfirmMembership adopts a peer's member list if enough of the nodes returned by
// MembershipWitnesses agree that the peer is a member. Together with the peer and this node, they
// must form a majority of the voters in the new list. If the peer is not in our own list, a
// majority of the voters in that list is also sufficient. A node that has data never adopts a list
// based on the peer's claim alone.
func (mgr *Manager) ConfirmMembership(node string, hs *lockstepv1.PeerHandshake, witnesses map[string]*lockstepv1.PeerHandshake) {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	own := mgr.localLogHandshake()
	next := peerReportedConfig{clusterID: hs.GetClusterId(), members: hs.GetMembers(), oldestWitnessHandshake: hs}
	countConfirmations := func(members []*lockstepv1.HandshakeMember) (others, voters int, enough bool) {
		itself := 0
		for i, m := range members {
			response := witnesses[m.GetNode()]
			if m.GetNode() == node {
				response = hs
			}
			switch {
			case findMember(members[:i], m.GetNode()) != nil:
				return 0, 0, false // invalid configuration: duplicate node
			case !m.GetVoter():
				continue
			case m.GetNode() == mgr.cfg.Node:
				itself = 1
			case response.GetClusterId() == next.clusterID && isDiskAllowedByMembers(response.GetMembers(), node, hs.GetDiskId()) &&
				compareLogs(response, own) > 0:
				others++
				if compareLogs(response, next.oldestWitnessHandshake) < 0 {
					next.oldestWitnessHandshake = response
				}
			}
			voters++
		}
		return others, voters, others > 0 && 2*(others+itself) > voters
	}
	_, _, confirmedByOwnVoters := countConfirmations(own.GetMembers())
	// a known peer may have been removed, so it cannot vouch for itself
	if !confirmedByOwnVoters || findMember(own.GetMembers(), node) != nil {
		others, voters, enough := countConfirmations(hs.GetMembers())
		next.hasSingleWitness = others == 1
		if !enough || next.hasSingleWitness && (own.GetLastIndex() > 0 || voters > 1) {
			return
		}
	}
	old, joins := mgr.peerReportedConfig, mgr.diskIdentity.ClusterID == ""
	if old == nil || old.hasSingleWitness && !next.hasSingleWitness ||
		old.hasSingleWitness == next.hasSingleWitness && (joins || compareLogs(next.oldestWitnessHandshake, old.oldestWitnessHandshake) > 0) {
		mgr.peerReportedConfig = &next
		if !next.hasSingleWitness {
			testprobe.Reached(testprobe.IdentityLearnedMembershipChange)
			mgr.deps.Logger.Info("membership changed while this node was offline", "members", formatMemberNames(next.members))
		}
	}
}

func findMember(members []*lockstepv1.HandshakeMember, node string) *lockstepv1.HandshakeMember {
	if i := slices.IndexFunc(members, func(m *lockstepv1.HandshakeMember) bool { return m.GetNode() == node }); i >= 0 {
		return members[i]
	}
	return nil
}

// sameMembers reports whether two configurations have the same members, with the same disk IDs and
// voting status.
func sameMembers(a, b []*lockstepv1.HandshakeMember) bool {
	return slices.EqualFunc(a, b, func(a, b *lockstepv1.HandshakeMember) bool {
		return a.GetNode() == b.GetNode() && a.GetDiskId() == b.GetDiskId() && a.GetVoter() == b.GetVoter()
	})
}

// isDiskAllowedByMembers reports whether members allows node to use the given disk. members must be newer than the
// configuration on that disk.
func isDiskAllowedByMembers(members []*lockstepv1.HandshakeMember, node, disk string) bool {
	m := findMember(members, node)
	return m != nil && (m.GetDiskId() == "" || m.GetDiskId() == disk)
}
