package identity

import (
	"fmt"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
	"lockstep/nodes/group/raftwire"
)

// pending is the code of problems that resolve themselves.
const pending = lockstepv1.Code_CODE_NO_LEADER

func notYet(format string, args ...any) *lockstepv1.Problem {
	return &lockstepv1.Problem{Code: pending, Detail: fmt.Sprintf(format, args...)}
}

func problem(format string, args ...any) *lockstepv1.Problem {
	return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NO_MEMBER, Detail: fmt.Sprintf(format, args...)}
}

// wiped reports that the cluster knows the node with a different disk.
func wiped(node, cluster string) *lockstepv1.Problem {
	return problem("%s has an empty disk, but cluster %q knows it by another one, "+
		"which is not mounted here, or was lost, wiped or exchanged: "+
		"start it with that disk; if that is lost and the other nodes have a quorum, run `lockstep members replace %s`; "+
		"if a majority of the disks is lost, see `lockstepd recover --help`; "+
		"if %s runs on another machine, this one has its configuration: give it its own",
		node, cluster, node, node)
}

// copied reports that the disk was restored from an old copy, and has forgotten what the node
// acknowledged since.
func copied(node string) string {
	return fmt.Sprintf("the disk of %[1]s lacks what %[1]s has acknowledged: "+
		"it is an old copy of itself, or a process on a copy has taken its place: %[2]s", node, raftwire.ReplaceDiskAdvice(node))
}

// replaced reports that this disk has data of the cluster, but that another disk has replaced it.
func replaced(node, cluster string) *lockstepv1.Problem {
	testprobe.Reached(testprobe.IdentityReplaced)
	return problem("%s runs on a disk that another one has replaced in cluster %q: start it with the data directory that it had last; "+
		"if that one is lost, and %s", node, cluster, raftwire.ReplaceDiskAdvice(node))
}

// expelled reports that the node is not a member, although it says that its disk has data of the cluster.
func expelled(node, cluster string) *lockstepv1.Problem {
	return problem("%s is not a member of cluster %q: if it was removed, stop it, or run `lockstep members add %s ADDRESS` to add it again",
		node, cluster, node)
}

// unknown reports that a node says that it became a member while this one was away.
func (k *Keeper) unknown(node string) *lockstepv1.Problem {
	testprobe.Reached(testprobe.IdentityUnknown)
	return notYet("%s does not know %s, and accepts it as soon as a majority of the voters says that it has become a member", k.cfg.Node, node)
}

// notAMember reports that the cluster is running and does not list the node as a member.
func notAMember(node, cluster string, members []*lockstepv1.DiskMember) *lockstepv1.Problem {
	testprobe.Reached(testprobe.IdentityNonMember)
	return problem("%s is not a member of cluster %q, which is already running with %s: run `lockstep members add %s ADDRESS` to add it; "+
		"to form another cluster, give it another name, and members that belong to none", node, cluster, names(members), node)
}

func names(members []*lockstepv1.DiskMember) string {
	var all []string
	for _, m := range members {
		all = append(all, m.GetNode())
	}
	return strings.Join(all, ", ")
}

// foreign reports that the two disks belong to different clusters.
func (k *Keeper) foreign(node string, intro *lockstepv1.Introduction) *lockstepv1.Problem {
	testprobe.Reached(testprobe.IdentityForeign)
	return problem("%s and %s belong to two clusters that are both called %q (%s and %s): "+
		"check the member lists, the addresses and the data directories; "+
		"after a restore, all nodes except the restored one start with empty data directories",
		k.cfg.Node, node, k.cfg.Cluster, k.record.Cluster, intro.GetClusterId())
}
