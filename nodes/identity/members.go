package identity

import (
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/raftwire"
)

// Only members are nodes. A node knows them from its log, which may be old: while the node was down or cut off, others
// may have taken the place of all members that it knows. It cannot know whether an unknown node that says so is right, and a
// unknown node that it trusted could replace its whole log. Therefore it asks the other voters of the configuration that
// the unknown node names. DESIGN.md says why their majority suffices.

// ahead is a configuration that is newer than this node's log.
type ahead struct {
	cluster string
	members []*lockstepv1.DiskMember
	// end has the last entry of the oldest log among the voters that confirmed the configuration. A log that ends there
	// or later contains the configuration.
	end *lockstepv1.Introduction
	// alone is set if a single voter says so. Only a disk without data trusts a single one.
	alone bool
}

// roster returns the members that this node knows. While the latest change of them is not committed, it includes those
// of before, because the cluster may need their votes. k.mu is held.
func (k *Keeper) roster() []*lockstepv1.DiskMember {
	own := k.own()
	if k.ahead != nil && compare(own, k.ahead.end) < 0 {
		return k.ahead.members
	}
	k.ahead = nil
	members := own.GetMembers()
	for _, m := range listed(k.deps.Raft.Committed()) {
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

// LeftOut returns why this node is no longer a member, or "".
func (k *Keeper) LeftOut() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	return k.leftOut()
}

// leftOut returns why a node that has no leader will not get one, or "". k.mu is held.
func (k *Keeper) leftOut() string {
	if leader, _ := k.deps.Raft.Leader(); leader != "" {
		return ""
	}
	if members := k.roster(); len(members) > 0 && find(members, k.cfg.Node) == nil {
		return expelled(k.cfg.Node, k.cfg.Cluster).GetDetail()
	}
	return k.expelled
}

// Relays reports whether this node, as leader, may accept the requests that another node relays. The other node
// says itself in whose name, so a committed configuration must name it.
func (k *Keeper) Relays(node string) bool {
	is := func(m raftwire.Server) bool { return m.Node == node }
	return slices.ContainsFunc(k.deps.Raft.Members(), is) && slices.ContainsFunc(k.deps.Raft.Committed(), is)
}

// Witnesses returns the nodes, with their addresses, that this node has to ask before it can accept what another node
// says about the members. It returns nil if that does not matter.
func (k *Keeper) Witnesses(node string, intro *lockstepv1.Introduction) map[string]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	members, known := intro.GetMembers(), k.roster()
	joins := k.record.Cluster == "" && intro.GetClusterId() != "" && !intro.GetForming()
	switch {
	case !joins && (!k.belongs() || intro.GetClusterId() != k.record.Cluster),
		compare(intro, k.own()) <= 0, find(members, node) == nil, !mayHave(members, k.cfg.Node, k.record.Disk),
		alike(members, known) && (k.ahead == nil || k.ahead.cluster == intro.GetClusterId()),
		// Raft soon tells a node that takes part.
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

// maxWitnesses bounds how many nodes an unknown node can make this one call. No cluster has as many voters.
const maxWitnesses = 32

// Confirm tells this node what the witnesses say. They agree if their own configurations name the other node, too. If
// they, the other node and this one are a majority of the voters, the other node is a member, and says who the others
// are. If this node does not know the other one, a majority of the voters that it knows is enough, too. With a disk that
// has data, it trusts no single other one.
func (k *Keeper) Confirm(node string, intro *lockstepv1.Introduction, witnesses map[string]*lockstepv1.Introduction) {
	k.mu.Lock()
	defer k.mu.Unlock()
	own, next := k.own(), ahead{cluster: intro.GetClusterId(), members: intro.GetMembers(), end: intro}
	agree := func(members []*lockstepv1.DiskMember) (others, voters int, enough bool) {
		itself := 0
		for i, m := range members {
			heard := witnesses[m.GetNode()]
			if m.GetNode() == node {
				heard = intro
			}
			switch {
			case find(members[:i], m.GetNode()) != nil:
				return 0, 0, false // no configuration names a node twice
			case !m.GetVoter():
				continue
			case m.GetNode() == k.cfg.Node:
				itself = 1
			case heard.GetClusterId() == next.cluster && mayHave(heard.GetMembers(), node, intro.GetDisk()) && compare(heard, own) > 0:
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
	if !vouched || find(own.GetMembers(), node) != nil { // it may have been removed, so it does not vouch for itself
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
			k.deps.Logger.Info("the members have changed while this node was away", "members", names(next.members))
		}
	}
}

func find(members []*lockstepv1.DiskMember, node string) *lockstepv1.DiskMember {
	if i := slices.IndexFunc(members, func(m *lockstepv1.DiskMember) bool { return m.GetNode() == node }); i >= 0 {
		return members[i]
	}
	return nil
}

// alike reports whether two configurations have the same members, disks and votes.
func alike(a, b []*lockstepv1.DiskMember) bool {
	return slices.EqualFunc(a, b, func(a, b *lockstepv1.DiskMember) bool {
		return a.GetNode() == b.GetNode() && a.GetDisk() == b.GetDisk() && a.GetVoter() == b.GetVoter()
	})
}

// mayHave reports whether a node may run on a disk, according to a configuration that is newer than
// the disk's own.
func mayHave(members []*lockstepv1.DiskMember, node, disk string) bool {
	m := find(members, node)
	return m != nil && (m.GetDisk() == "" || m.GetDisk() == disk)
}
