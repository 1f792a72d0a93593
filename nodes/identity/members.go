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

// newerConfig is a cluster configuration that was learned from peers and is not in this node's log yet.
type newerConfig struct {
	cluster string
	members []*lockstepv1.HandshakeMember
	// end is the oldest log position among the voters that confirmed the configuration. Once our log
	// reaches it, our log contains the configuration too.
	end *lockstepv1.PeerHandshake
	// alone is set if only one voter confirmed the configuration. That is only sufficient if this node's disk is empty.
	alone bool
}

// roster returns the known members. While a membership change is uncommitted, it also includes the
// previous members, whose votes may still be needed. k.mu must be held.
func (k *Keeper) roster() []*lockstepv1.HandshakeMember {
	own := k.own()
	if k.ahead != nil && compare(own, k.ahead.end) < 0 {
		return k.ahead.members
	}
	k.ahead = nil
	members := own.GetMembers()
	for _, m := range listed(k.deps.Raft.CommittedMembers()) {
		if find(members, m.GetNode()) == nil {
			members = append(members, m)
		}
	}
	return members
}

// NonMember reports whether a node is known not to be a member of this node's cluster.
func (k *Keeper) NonMember(node string) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.belongs() && find(k.roster(), node) == nil
}

// LeftOut returns an error if this node is no longer a member.
func (k *Keeper) LeftOut() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.leftOut()
}

// leftOut implements LeftOut. k.mu must be held.
func (k *Keeper) leftOut() error {
	if leader, _ := k.deps.Raft.Leader(); leader != "" {
		return nil
	}
	if members := k.roster(); len(members) > 0 && find(members, k.cfg.Node) == nil {
		return errorOf(expelled(k.cfg.Node, k.cfg.Cluster))
	}
	return k.expelled
}

// Relays reports whether the leader can accept requests relayed by node. A relaying node is trusted to
// report the client's principal, so it must be in the committed configuration.
func (k *Keeper) Relays(node string) bool {
	is := func(m raftwire.Server) bool { return m.Node == node }
	return slices.ContainsFunc(k.deps.Raft.Members(), is) && slices.ContainsFunc(k.deps.Raft.CommittedMembers(), is)
}

// Witnesses returns the nodes and addresses to contact in order to verify a peer's member list. It
// returns nil if no verification is needed.
func (k *Keeper) Witnesses(node string, intro *lockstepv1.PeerHandshake) map[string]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	members, known := intro.GetMembers(), k.roster()
	joins := k.record.Cluster == "" && intro.GetClusterId() != "" && !intro.GetBootstrapping()
	switch {
	case !joins && (!k.belongs() || intro.GetClusterId() != k.record.Cluster),
		compare(intro, k.own()) <= 0, find(members, node) == nil, !mayHave(members, k.cfg.Node, k.record.Disk),
		sameMembers(members, known) && (k.ahead == nil || k.ahead.cluster == intro.GetClusterId()),
		// A node that has joined will receive the change through Raft.
		k.ready && find(known, node) != nil && (k.ahead == nil || !k.ahead.alone):
		return nil
	}
	ask := make(map[string]string)
	for _, m := range slices.Concat(k.own().GetMembers(), members) {
		if m.GetVoter() && m.GetNode() != node && m.GetNode() != k.cfg.Node && len(ask) < maxWitnesses {
			ask[m.GetNode()] = m.GetAddress()
		}
	}
	return ask
}

// maxWitnesses limits the number of connections that an unknown peer can trigger. It is larger than
// any real cluster.
const maxWitnesses = 32

// Confirm adopts a peer's member list if enough of the nodes returned by Witnesses agree that the peer
// is a member. Together with the peer and this node, they must form a majority of the voters in the
// new list. If the peer is not in our own list, a majority of the voters in that list is also
// sufficient. A node that has data never adopts a list based on the peer's claim alone.
func (k *Keeper) Confirm(node string, intro *lockstepv1.PeerHandshake, witnesses map[string]*lockstepv1.PeerHandshake) {
	k.mu.Lock()
	defer k.mu.Unlock()
	own, next := k.own(), newerConfig{cluster: intro.GetClusterId(), members: intro.GetMembers(), end: intro}
	agree := func(members []*lockstepv1.HandshakeMember) (others, voters int, enough bool) {
		itself := 0
		for i, m := range members {
			heard := witnesses[m.GetNode()]
			if m.GetNode() == node {
				heard = intro
			}
			switch {
			case find(members[:i], m.GetNode()) != nil:
				return 0, 0, false // invalid configuration: duplicate node
			case !m.GetVoter():
				continue
			case m.GetNode() == k.cfg.Node:
				itself = 1
			case heard.GetClusterId() == next.cluster && mayHave(heard.GetMembers(), node, intro.GetDiskId()) && compare(heard, own) > 0:
				others++
				if compare(heard, next.end) < 0 {
					next.end = heard
				}
			}
			voters++
		}
		return others, voters, others > 0 && 2*(others+itself) > voters
	}
	_, _, vouched := agree(own.GetMembers())
	if !vouched || find(own.GetMembers(), node) != nil { // a known peer may have been removed, so it cannot vouch for itself
		others, voters, enough := agree(intro.GetMembers())
		next.alone = others == 1
		if !enough || next.alone && (own.GetLastIndex() > 0 || voters > 1) {
			return
		}
	}
	old, joins := k.ahead, k.record.Cluster == ""
	if old == nil || old.alone && !next.alone || old.alone == next.alone && (joins || compare(next.end, old.end) > 0) {
		k.ahead = &next
		if !next.alone {
			testprobe.Reached(testprobe.IdentityLearned)
			k.deps.Logger.Info("membership changed while this node was offline", "members", names(next.members))
		}
	}
}

func find(members []*lockstepv1.HandshakeMember, node string) *lockstepv1.HandshakeMember {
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

// mayHave reports whether members allows node to use the given disk. members must be newer than the
// configuration on that disk.
func mayHave(members []*lockstepv1.HandshakeMember, node, disk string) bool {
	m := find(members, node)
	return m != nil && (m.GetDiskId() == "" || m.GetDiskId() == disk)
}
