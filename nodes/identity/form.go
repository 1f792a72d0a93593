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
//  3. Once all members have reported the charter, each writes the initial Raft configuration.
//
// The charter names the disks, so the operator's request never applies to a disk that is wiped later.
// A disk belongs to at most one charter, and a cluster only starts once every disk in the charter has
// stored it. Two clusters therefore never share a disk, even if creation is interrupted.

// InitCluster starts creating a cluster. probed holds the introductions that the other configured
// members have sent since the operator's request. It returns nil once the charter is persisted.
// Otherwise nothing has changed, and the code is CODE_NO_LEADER if a retry may succeed.
func (k *Keeper) InitCluster(probed map[string]*lockstepv1.PeerHandshake) *lockstepv1.Problem {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.belongs() {
		return clusterExists(k.cfg.Cluster, k.cfg.Node)
	}
	if len(k.cfg.Members) == 0 {
		return problem("%s has no member list: set the members option on every node of the new cluster", k.cfg.Node)
	}
	maps.Copy(k.heard, probed)
	if node := k.peerWithData(); node != "" {
		return clusterExists(k.cfg.Cluster, node)
	}
	charter, why := k.buildCharter(probed)
	if why != nil {
		return why
	}
	why = k.agree(charter)
	k.wait(why)
	if why.GetCode() == pending { // the other members have yet to agree
		return nil
	}
	return why
}

// form continues a cluster creation that an operator has started on any member. It returns what the
// node is waiting for, or nil once the cluster exists. k.mu must be held.
func (k *Keeper) form() *lockstepv1.Problem {
	if len(k.cfg.Members) == 0 {
		return notYet("%s has an empty disk and no member list, and is waiting to be added to cluster %q (`lockstep members add %s ADDRESS`)",
			k.cfg.Node, k.cfg.Cluster, k.cfg.Node)
	}
	if k.record.DisabledReason != "" {
		return k.record.outdatedProblem()
	}
	if node := k.peerWithData(); node != "" {
		if k.isInitStarted() {
			return k.abandonCreation(node)
		}
		return cmp.Or(k.checkInvitation(node, k.heard[node]),
			notYet("%s will join cluster %q once it reconnects to %s", k.cfg.Node, k.cfg.Cluster, node))
	}
	if !k.isInitStarted() {
		return awaitingInit(k.cfg.Node, k.cfg.Cluster)
	}
	charter, why := k.buildCharter(k.heard)
	if why != nil {
		return why
	}
	return k.agree(charter)
}

// abandonCreation permanently disables the disk, because node has shown that the cluster already exists.
// Creation would otherwise resume after a restart at which that node is unreachable.
func (k *Keeper) abandonCreation(node string) *lockstepv1.Problem {
	k.record.DisabledReason = fmt.Sprintf("%s has abandoned `lockstep init`, because cluster %q already exists on %s: "+
		"its data directory has no data, so stop the node and delete that directory; then see `lockstep status`",
		k.cfg.Node, k.cfg.Cluster, node)
	save(k.deps.Raft, recordKey, k.record)
	return k.record.outdatedProblem()
}

// isInitStarted reports whether this node or another configured member has persisted a charter, and is
// waiting for the rest to agree.
func (k *Keeper) isInitStarted() bool {
	for node := range k.cfg.Members {
		if node != k.cfg.Node && k.heard[node].GetBootstrapping() {
			return true
		}
	}
	return k.forming()
}

// buildCharter returns the configured members with the disk IDs from their introductions.
func (k *Keeper) buildCharter(intros map[string]*lockstepv1.PeerHandshake) ([]member, *lockstepv1.Problem) {
	charter := sortedMembers(k.cfg.Members)
	var missing []string
	for i, m := range charter {
		switch intro := intros[m.Node]; {
		case m.Node == k.cfg.Node:
			charter[i].Disk = k.record.Disk
		case intro == nil:
			missing = append(missing, m.Node+" at "+m.Address)
		case !sameList(intro.GetMembers(), charter):
			return nil, problem("%s and %s do not agree on the members of the new cluster %q: %s has %s, %s has %s; use the same list on all nodes",
				k.cfg.Node, m.Node, k.cfg.Cluster, k.cfg.Node, formatMembers(k.members()), m.Node, formatMembers(intro.GetMembers()))
		default:
			charter[i].Disk = intro.GetDiskId()
		}
	}
	if len(missing) > 0 {
		return nil, notYet("%s cannot reach %s to form the new cluster %q; all members must be running and able to reach each other",
			k.cfg.Node, strings.Join(missing, " or "), k.cfg.Cluster)
	}
	return charter, nil
}

// peerWithData returns a node that has data from another cluster with the same name, or "". That node
// does not have to be in our member list, because its cluster may still list us as a member.
func (k *Keeper) peerWithData() string {
	for _, node := range slices.Sorted(maps.Keys(k.heard)) {
		intro := k.heard[node]
		if id := intro.GetClusterId(); id != "" && id != k.record.Cluster && !intro.GetBootstrapping() {
			return node
		}
	}
	return ""
}

// agree persists the charter, which lists the new cluster's members and disk IDs. Once all other
// members have persisted the same charter, it writes the initial Raft configuration.
func (k *Keeper) agree(charter []member) *lockstepv1.Problem {
	id := clusterID(k.cfg.Cluster, k.cfg.Epoch, charter)
	var undecided []string
	for _, m := range charter {
		theirs := k.heard[m.Node].GetClusterId()
		if m.Node == k.cfg.Node {
			theirs = k.record.Cluster
		}
		switch theirs {
		case "":
			undecided = append(undecided, m.Node)
		case id:
		default:
			return problem("the new cluster %q cannot be formed: "+
				"a member's disk was wiped or replaced after %s started bootstrapping; "+
				"if no member has a cluster ID in `lockstep status`, restart %s with empty data directories and run `lockstep init`",
				k.cfg.Cluster, m.Node, names(k.members()))
		}
	}
	if k.record.Cluster == "" {
		k.record.Cluster, k.record.InitialMembers = id, charter
		save(k.deps.Raft, recordKey, k.record)
		k.deps.Changed() // the other members are waiting for this
		undecided = slices.DeleteFunc(undecided, func(node string) bool { return node == k.cfg.Node })
	}
	if len(undecided) > 0 {
		return notYet("%s is forming the new cluster %q and waiting for %s to agree", k.cfg.Node, k.cfg.Cluster, strings.Join(undecided, ", "))
	}
	return k.bootstrap()
}

func sameList(theirs []*lockstepv1.HandshakeMember, mine []member) bool {
	return slices.EqualFunc(theirs, mine, func(a *lockstepv1.HandshakeMember, b member) bool {
		return a.GetNode() == b.Node && a.GetAddress() == b.Address
	})
}

// formatMembers formats a member list as in a configuration file.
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
