package identity

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// A cluster is created in three steps:
//
//  1. On an operator's request, one node checks that all members have an empty disk and the same
//     member list. It persists the charter, an immutable list of members, addresses and disk IDs.
//  2. Each other member persists the charter once a peer reports it.
//  3. Once all members have reported the charter, each writes the initial Raft configuration
//     and joins like a restarted node.
//
// The charter names the disks, so the operator's request never applies to a disk that is wiped later.
// A disk belongs to at most one charter, and a cluster only starts once every disk in the charter has
// stored it. Two clusters therefore never share a disk, even if creation is interrupted.

// InitCluster starts creating a cluster. probed holds the handshakes that the other configured
// members have sent since the operator's request. It returns nil once the charter is persisted.
// Otherwise nothing has changed, and the code is CODE_NO_LEADER if a retry may succeed.
func (mgr *Manager) InitCluster(probed map[string]*lockstepv1.PeerHandshake) *lockstepv1.Problem {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if mgr.belongsToCluster() {
		return clusterExistsProblem(mgr.cfg.Cluster, mgr.cfg.Node)
	}
	if len(mgr.cfg.Members) == 0 {
		return notJoinedProblem("%s has no member list: set the members option on every node of the new cluster", mgr.cfg.Node)
	}
	maps.Copy(mgr.lastHandshakes, probed)
	if node := mgr.findPeerWithData(); node != "" {
		return clusterExistsProblem(mgr.cfg.Cluster, node)
	}
	charter, reason := mgr.buildInitialMembers(probed)
	if reason != nil {
		return reason
	}
	reason = mgr.persistInitialMembers(charter)
	mgr.setJoinWaitReason(reason)
	if reason.GetCode() == transientProblemCode { // the other members have yet to agree
		return nil
	}
	return reason
}

// continueBootstrap continues a cluster creation that an operator has started on any member. It returns what the
// node is waiting for, or nil once the cluster exists. mgr.mu must be held.
func (mgr *Manager) continueBootstrap() *lockstepv1.Problem {
	if len(mgr.cfg.Members) == 0 {
		return transientProblem(
			"%s has an empty disk and no member list, and is waiting to be added to cluster %q (`lockstep members add %s ADDRESS`)",
			mgr.cfg.Node, mgr.cfg.Cluster, mgr.cfg.Node)
	}
	if mgr.diskIdentity.DisabledReason != "" {
		return mgr.diskIdentity.diskDisabledProblem()
	}
	if node := mgr.findPeerWithData(); node != "" {
		if mgr.isInitStarted() {
			return mgr.abandonBootstrap(node)
		}
		return cmp.Or(mgr.checkCanJoinViaPeer(node, mgr.lastHandshakes[node]),
			transientProblem("%s will join cluster %q once it reconnects to %s", mgr.cfg.Node, mgr.cfg.Cluster, node))
	}
	if !mgr.isInitStarted() {
		return awaitingInitProblem(mgr.cfg.Node, mgr.cfg.Cluster)
	}
	charter, reason := mgr.buildInitialMembers(mgr.lastHandshakes)
	if reason != nil {
		return reason
	}
	return mgr.persistInitialMembers(charter)
}

// abandonBootstrap permanently disables the disk, because node has shown that the cluster already exists.
// Creation would otherwise resume after a restart at which that node is unreachable.
func (mgr *Manager) abandonBootstrap(node string) *lockstepv1.Problem {
	mgr.diskIdentity.DisabledReason = fmt.Sprintf("%s has abandoned `lockstep init`, because cluster %q already exists on %s: "+
		"its data directory has no data, so stop the node and delete that directory; then see `lockstep status`",
		mgr.cfg.Node, mgr.cfg.Cluster, node)
	saveJSON(mgr.deps.Raft, diskIdentityKey, mgr.diskIdentity)
	return mgr.diskIdentity.diskDisabledProblem()
}

// isInitStarted reports whether this node or another configured member has persisted a charter, and is
// waiting for the rest to agree.
func (mgr *Manager) isInitStarted() bool {
	for node := range mgr.cfg.Members {
		if node != mgr.cfg.Node && mgr.lastHandshakes[node].GetBootstrapping() {
			return true
		}
	}
	return mgr.isBootstrapping()
}

// buildInitialMembers returns the configured members with the disk IDs from their handshakes.
func (mgr *Manager) buildInitialMembers(handshakes map[string]*lockstepv1.PeerHandshake) ([]initialMember, *lockstepv1.Problem) {
	charter := sortedMembers(mgr.cfg.Members)
	var missing []string
	for i, m := range charter {
		switch hs := handshakes[m.Node]; {
		case m.Node == mgr.cfg.Node:
			charter[i].DiskID = mgr.diskIdentity.DiskID
		case hs == nil:
			missing = append(missing, m.Node+" at "+m.Address)
		case !sameNodesAndAddresses(hs.GetMembers(), charter):
			return nil, notJoinedProblem(
				"%s and %s do not agree on the members of the new cluster %q: %s has %s, %s has %s; use the same list on all nodes",
				mgr.cfg.Node, m.Node, mgr.cfg.Cluster, mgr.cfg.Node, formatMembers(mgr.membersLocked()), m.Node, formatMembers(hs.GetMembers()))
		default:
			charter[i].DiskID = hs.GetDiskId()
		}
	}
	if len(missing) > 0 {
		return nil, transientProblem("%s cannot reach %s to form the new cluster %q; all members must be running and able to reach each other",
			mgr.cfg.Node, strings.Join(missing, " or "), mgr.cfg.Cluster)
	}
	return charter, nil
}

// findPeerWithData returns a node that has data from another cluster with the same name, or "". That node
// does not have to be in our member list, because its cluster may still list us as a member.
func (mgr *Manager) findPeerWithData() string {
	for _, node := range slices.Sorted(maps.Keys(mgr.lastHandshakes)) {
		hs := mgr.lastHandshakes[node]
		if id := hs.GetClusterId(); id != "" && id != mgr.diskIdentity.ClusterID && !hs.GetBootstrapping() {
			return node
		}
	}
	return ""
}

// persistInitialMembers persists the charter, which lists the new cluster's members and disk IDs. Once all other
// members have persisted the same charter, it writes the initial Raft configuration.
func (mgr *Manager) persistInitialMembers(charter []initialMember) *lockstepv1.Problem {
	id := deriveClusterID(mgr.cfg.Cluster, mgr.cfg.Epoch, charter)
	var undecided []string
	for _, m := range charter {
		theirs := mgr.lastHandshakes[m.Node].GetClusterId()
		if m.Node == mgr.cfg.Node {
			theirs = mgr.diskIdentity.ClusterID
		}
		switch theirs {
		case "":
			undecided = append(undecided, m.Node)
		case id:
		default:
			return notJoinedProblem("the new cluster %q cannot be formed: "+
				"a member's disk was wiped or replaced after %s started bootstrapping; "+
				"if no member has a cluster ID in `lockstep status`, restart %s with empty data directories and run `lockstep init`",
				mgr.cfg.Cluster, m.Node, formatMemberNames(mgr.membersLocked()))
		}
	}
	if mgr.diskIdentity.ClusterID == "" {
		mgr.diskIdentity.ClusterID, mgr.diskIdentity.InitialMembers = id, charter
		saveJSON(mgr.deps.Raft, diskIdentityKey, mgr.diskIdentity)
		mgr.deps.OnIdentityChange() // the other members are waiting for this
		undecided = slices.DeleteFunc(undecided, func(node string) bool { return node == mgr.cfg.Node })
	}
	if len(undecided) > 0 {
		return transientProblem("%s is forming the new cluster %q and waiting for %s to agree",
			mgr.cfg.Node, mgr.cfg.Cluster, strings.Join(undecided, ", "))
	}
	return mgr.bootstrapRaft()
}

func sameNodesAndAddresses(theirs []*lockstepv1.HandshakeMember, mine []initialMember) bool {
	return slices.EqualFunc(theirs, mine, func(a *lockstepv1.HandshakeMember, b initialMember) bool {
		return a.GetNode() == b.Node && a.GetAddress() == b.Address
	})
}

func formatMembers(members []*lockstepv1.HandshakeMember) string {
	if len(members) == 0 {
		return "none"
	}
	var all []string
	for _, m := range members {
		all = append(all, m.GetNode()+"="+m.GetAddress())
	}
	return strings.Join(all, ",")
}
