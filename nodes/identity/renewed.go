package identity

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Renewed is the identity of the disk with which a cluster begins a new epoch. The other members start
// with empty disks and copy its data.
//
// If several nodes were restored, each would begin a cluster of its own. A renewed cluster therefore
// serves nobody until a majority of its members have copied the data. A disk joins one cluster only, so
// at most one of several clusters reaches a majority.
type Renewed struct {
	// Cluster and Disk are the new IDs.
	Cluster, Disk string
	// Values are to be stored as raftwire.Raft.Save does.
	Values map[string][]byte
}

// Renew returns a new identity for a disk of a cluster with this name, epoch and number of members.
func Renew(cluster string, epoch uint64, members int, r *rand.Rand) (Renewed, error) {
	disk := randomID(r)
	rec := record{Disk: disk, Cluster: clusterID(cluster, epoch, []member{{Disk: disk}}), Quorum: members/2 + 1}
	if rec.Quorum == 1 {
		rec.Quorum = 0
	}
	return rec.renewed()
}

func (r record) renewed() (Renewed, error) {
	data, err := json.Marshal(r)
	return Renewed{Cluster: r.Cluster, Disk: r.Disk, Values: map[string][]byte{recordKey: data}}, err
}

// NotReadyReason returns why the node does not take part in a cluster yet, or "" if it does.
func (k *Keeper) NotReadyReason() string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.waits == "" && k.record.Quorum > 0 {
		return k.incomplete()
	}
	if k.waits == "" && k.alone() == lockstepv1.Alone_ALONE_STARTING {
		return k.recoveryWaitReason()
	}
	if k.waits == "" {
		return k.leftOut()
	}
	return k.waits
}

// Complete reports whether this node may lead. A renewed cluster first needs votes of a majority of its
// members.
func (k *Keeper) Complete() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.record.Alone != nil && !k.record.Alone.Served {
		return k.prevails()
	}
	if k.record.Quorum == 0 {
		return true
	}
	voters := voters(listed(k.deps.Raft.Members()))
	if voters < k.record.Quorum || !k.deps.Raft.Agreed() {
		return false
	}
	k.record.Quorum = 0
	save(k.deps.Raft, recordKey, k.record)
	k.deps.Logger.Info("the renewed cluster is complete", "cluster", k.cfg.Cluster, "cluster_id", k.record.Cluster, "voters", voters)
	return true
}

// Gathered reports whether joining members may get votes. In a renewed cluster, a majority must have
// stored the committed log first.
func (k *Keeper) Gathered(committed uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	have := 1
	for _, m := range k.deps.Raft.Members() {
		if known := k.memories[m.Node]; m.Node != k.cfg.Node && m.Disk != "" && known.Disk == m.Disk && known.Index >= committed {
			have++
		}
	}
	return have >= k.record.Quorum
}

// incomplete returns why a renewed cluster does not serve yet. k.mu is held.
func (k *Keeper) incomplete() string {
	var missing []string
	for _, m := range k.deps.Raft.Members() {
		if !m.Voter {
			missing = append(missing, m.Node)
		}
	}
	return fmt.Sprintf("cluster %q has begun a new epoch on %s, and serves as soon as %d of its members have the data: "+
		"start %s with empty data directories; "+
		"if another node was restored, too, remove its data directory",
		k.cfg.Cluster, k.cfg.Node, k.record.Quorum, strings.Join(missing, " and "))
}

// settled reports whether this node follows or is a leader, and knows that its configuration is committed.
func (k *Keeper) settled() bool {
	leader, _ := k.deps.Raft.Leader()
	return leader != "" && k.deps.Raft.Agreed()
}

// invited returns why this node may not join the cluster of another node, or nil if it may. A node that has
// just joined has no data yet, and only repeats its configured list of members. A node without a leader may
// have a disk from before a restore. A disk that joined through it could never join the restored cluster.
func (k *Keeper) invited(node string, intro *lockstepv1.Introduction) *lockstepv1.Problem {
	for _, m := range intro.GetMembers() {
		if intro.GetLastIndex() == 0 && m.GetNode() == k.cfg.Node && m.GetVoter() && m.GetDisk() == "" {
			return notYet("%s has just joined cluster %q itself, and %s waits for a node that has data", node, k.cfg.Cluster, k.cfg.Node)
		}
	}
	if rejected := k.checkEmptyDisk(k.cfg.Node, k.record.Disk, intro.GetMembers()); rejected != nil || !intro.GetUnsettled() {
		return rejected
	}
	return notYet("%s does not join cluster %q yet: %s has no leader, or does not know whether the latest change of the members is committed",
		k.cfg.Node, k.cfg.Cluster, node)
}
