package identity

import (
	"fmt"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/raftwire"
)

const transientProblemCode = lockstepv1.Code_CODE_NO_LEADER

func transientProblem(format string, args ...any) *lockstepv1.Problem {
	return &lockstepv1.Problem{Code: transientProblemCode, Detail: fmt.Sprintf(format, args...)}
}

func notJoinedProblem(format string, args ...any) *lockstepv1.Problem {
	return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NOT_JOINED, Detail: fmt.Sprintf(format, args...)}
}

// diskProblem is a problem that requires the node's latest disk or a member replacement.
func diskProblem(format string, args ...any) *lockstepv1.Problem {
	p := notJoinedProblem(format, args...)
	p.DiskRejected = true
	return p
}

// diskDisabledProblem reports why this disk has been disabled.
func (i diskIdentity) diskDisabledProblem() *lockstepv1.Problem {
	if i.RolledBack {
		return diskProblem("%s", i.DisabledReason)
	}
	return notJoinedProblem("%s", i.DisabledReason)
}

// awaitingInitProblem reports that the node has no data and has not heard from any cluster.
func awaitingInitProblem(node, cluster string) *lockstepv1.Problem {
	return transientProblem("%s has an empty data directory and is waiting for cluster %q: if the cluster is new, run `lockstep init` once; "+
		"otherwise mount the data volume, start the other nodes, or restore a backup", node, cluster)
}

func clusterExistsProblem(cluster, node string) *lockstepv1.Problem {
	return notJoinedProblem("cluster %q already exists on %s; see `lockstep status`", cluster, node)
}

// wipedDiskProblem reports that the cluster has a different disk ID on record for the node.
func wipedDiskProblem(node, cluster string) *lockstepv1.Problem {
	return diskProblem("%s has an empty disk, but cluster %q expects its previous disk, "+
		"which is not mounted or was lost, wiped or replaced: "+
		"restart the node with that disk; if the disk is lost and the other nodes have a quorum, run `lockstep members replace %s`; "+
		"if a majority of the disks are lost, see `lockstepd recover --help`; "+
		"if %s is running on another machine, give this machine its own configuration",
		node, cluster, node, node)
}

func staleDiskMessage(node string) string {
	return fmt.Sprintf("the disk on %[1]s is missing data that the node has acknowledged: "+
		"either it is an old copy, or a clone of the node has been started: %[2]s", node, raftwire.ReplaceDiskAdvice(node))
}

// unknownMemberProblem reports that a peer contradicts a sole voter's member list.
func unknownMemberProblem(node, peer string) *lockstepv1.Problem {
	return diskProblem("%[1]s is the only voter in its log, but %[2]s has data from the same cluster and lists other members, "+
		"so the disk on %[1]s may be an old copy: if %[2]s was removed from the cluster, stop it and restart %[1]s; otherwise, %[3]s",
		node, peer, raftwire.ReplaceDiskAdvice(node))
}

// replacedDiskProblem reports that the node is using a disk that has since been replaced.
func replacedDiskProblem(node, cluster string) *lockstepv1.Problem {
	testprobe.Reached(testprobe.IdentityRejectedReplacedDisk)
	return diskProblem("%s is using a disk that has been replaced in cluster %q: restart it with its most recent data directory; "+
		"if that directory is lost, and %s", node, cluster, raftwire.ReplaceDiskAdvice(node))
}

// removedMemberProblem reports that the node has data from the cluster but is not a member.
func removedMemberProblem(node, cluster string) *lockstepv1.Problem {
	return notJoinedProblem(
		"%s is not a member of cluster %q: if it was removed, stop it, or run `lockstep members add %s ADDRESS` to add it again",
		node, cluster, node)
}

func (mgr *Manager) unconfirmedMemberProblem(node string) *lockstepv1.Problem {
	testprobe.Reached(testprobe.IdentityMemberNotYetConfirmed)
	return transientProblem("%s does not recognize %s yet, and will accept it once a majority of voters confirms its membership",
		mgr.cfg.Node, node)
}

// nonMemberProblem reports that the cluster is running and does not list the node as a member.
func nonMemberProblem(node, cluster string, members []*lockstepv1.HandshakeMember) *lockstepv1.Problem {
	testprobe.Reached(testprobe.IdentityRejectedNonMember)
	return notJoinedProblem(
		"%s is not a member of cluster %q, which is already running with %s: run `lockstep members add %s ADDRESS` to add it; "+
			"to form a separate cluster, use a different cluster name and different nodes", node, cluster, formatMemberNames(members), node)
}

func formatMemberNames(members []*lockstepv1.HandshakeMember) string {
	var all []string
	for _, m := range members {
		all = append(all, m.GetNode())
	}
	return strings.Join(all, ", ")
}

func (mgr *Manager) foreignClusterProblem(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	testprobe.Reached(testprobe.IdentityRejectedForeignCluster)
	return notJoinedProblem("%s and %s belong to two clusters that are both called %q (%s and %s): "+
		"check the member lists, the addresses and the data directories; "+
		"after a restore, all nodes except the restored one must start with empty data directories",
		mgr.cfg.Node, node, mgr.cfg.Cluster, mgr.diskIdentity.ClusterID, hs.GetClusterId())
}
