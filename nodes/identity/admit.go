package identity

import (
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

// Admit checks a peer's introduction and returns nil if the connection can be used.
func (k *Keeper) Admit(node string, intro *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	k.mu.Lock()
	defer k.mu.Unlock()
	if !k.belongs() {
		k.heard[node] = intro // needed for bootstrap
	}
	about, problem := k.judge(node, intro)
	if problem == nil {
		about, problem = node, k.remember(node, intro)
	}
	k.agreed[node] = problem == nil
	if problem == nil {
		k.heard[node], k.expelled = intro, nil
		k.noteAddressRequest(intro)
		if k.ready {
			k.checkRollback(node, intro.GetReceiverDiskState())
		}
	}
	switch {
	case problem != nil && (k.ready || about == node):
		k.rejected(node, problem)
	case problem != nil:
		k.wait(problem)
	case !k.ready:
		problem = k.returned()
		k.wait(problem)
	}
	return problem
}

// judge checks that the peer and this node can be members of the same cluster. If not, it returns the
// node at fault and the problem. k.mu must be held.
func (k *Keeper) judge(node string, intro *lockstepv1.PeerHandshake) (about string, _ *lockstepv1.Problem) {
	theirs, mine := intro.GetClusterId(), k.record.Cluster
	switch {
	case !k.belongs():
		return k.cfg.Node, k.join(node, intro)
	case theirs == "", theirs == mine && intro.GetLastIndex() == 0:
		return node, k.checkEmptyPeer(node, intro)
	case theirs == mine:
		return k.returning(node, intro)
	default:
		k.yield(node, intro)
		if k.settled() && !intro.GetQuorumUncertain() { // a node that missed a restore has no leader, so it cannot grant locks
			k.deps.SplitBrain.Rival(node, intro)
		}
		return k.cfg.Node, k.foreign(node, intro)
	}
}

// returning checks a peer that already has data from this cluster. The peer must be a member. If the
// two nodes disagree about a disk ID, the newer configuration wins.
func (k *Keeper) returning(node string, intro *lockstepv1.PeerHandshake) (about string, _ *lockstepv1.Problem) {
	newer, members := compare(intro, k.own()), k.roster()
	switch {
	case find(members, node) == nil && newer > 0 && find(intro.GetMembers(), node) != nil:
		return node, k.unknown(node)
	case find(members, node) == nil:
		testprobe.Reached(testprobe.IdentityExpelled)
		return node, expelled(node, k.cfg.Cluster)
	case newer < 0 && !mayHave(members, node, intro.GetDiskId()):
		return node, replaced(node, k.cfg.Cluster)
	case newer >= 0 && !intro.GetQuorumUncertain() && find(intro.GetMembers(), k.cfg.Node) == nil:
		why := expelled(k.cfg.Node, k.cfg.Cluster)
		k.expelled = errorOf(why)
		return k.cfg.Node, why
	case find(intro.GetMembers(), k.cfg.Node) == nil: // the peer's configuration is older or uncommitted
	case newer > 0 && !mayHave(intro.GetMembers(), k.cfg.Node, k.record.Disk):
		if k.deps.Raft.LastIndex() == 0 {
			return k.cfg.Node, notYet("%s has joined cluster %q with a new disk, but %s has not seen it yet", k.cfg.Node, k.cfg.Cluster, node)
		}
		return k.cfg.Node, replaced(k.cfg.Node, k.cfg.Cluster)
	}
	return "", nil
}

// checkEmptyPeer checks a peer with an empty disk, which can join only if the configuration lists it.
func (k *Keeper) checkEmptyPeer(node string, intro *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	members := k.roster()
	if len(members) == 0 {
		return notYet("%s has only just joined and has not received the member list yet", k.cfg.Node)
	}
	if rejected := k.checkEmptyDisk(node, intro.GetDiskId(), members); rejected != nil || k.ahead == nil && k.deps.Raft.IsMembershipCommitted() {
		return rejected
	}
	return notYet("%s is waiting for the latest membership change to commit", k.cfg.Node)
}

// checkEmptyDisk returns a problem unless a node with an empty disk is allowed to join these members.
// A voter with no recorded disk ID is rejected, because it may have voted using another disk.
func (k *Keeper) checkEmptyDisk(node, disk string, members []*lockstepv1.HandshakeMember) *lockstepv1.Problem {
	for _, m := range members {
		switch {
		case m.GetNode() != node:
			continue
		case m.GetDiskId() == disk, m.GetDiskId() == "" && !m.GetVoter():
			return nil
		}
		testprobe.Reached(testprobe.IdentityWiped)
		return wiped(node, k.cfg.Cluster)
	}
	return notAMember(node, k.cfg.Cluster, members)
}

// join handles an introduction while this node does not belong to a cluster yet.
func (k *Keeper) join(node string, intro *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	if intro.GetClusterId() == "" || intro.GetBootstrapping() {
		return k.form()
	}
	if k.record.Cluster != "" {
		if intro.GetClusterId() != k.record.Cluster ||
			!slices.ContainsFunc(k.record.InitialMembers, func(m member) bool { return m.Node == node }) {
			return k.foreign(node, intro)
		}
		return k.bootstrap() // the other members have finished bootstrapping
	}
	if rejected := k.checkInvitation(node, intro); rejected != nil {
		return rejected
	}
	if k.ahead == nil || k.ahead.cluster != intro.GetClusterId() || find(k.ahead.members, node) == nil {
		return notYet("%s will join cluster %q once a majority of voters confirms the invitation from %s", k.cfg.Node, k.cfg.Cluster, node)
	}
	testprobe.Reached(testprobe.IdentityJoined)
	k.record.Cluster = intro.GetClusterId()
	save(k.deps.Raft, recordKey, k.record)
	k.deps.Logger.Info("joining cluster", "cluster", k.cfg.Cluster, "cluster_id", k.record.Cluster, "through", node)
	return nil
}
