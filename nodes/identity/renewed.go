package identity

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Renewed is the identity of the disk that starts a new epoch after a restore. The other members start
// with empty disks and replicate from it.
//
// If several nodes were restored, each would start a separate cluster. A restored cluster therefore
// does not serve clients until a majority of its members have the data. Because a disk can only join
// one cluster, at most one of them reaches a majority.
type Renewed struct {
	// Cluster and Disk are the new IDs.
	Cluster, Disk string
	// Values holds the entries to write to the stable store. They must be written in the format used by
	// raftwire.Raft.SaveLocal.
	Values map[string][]byte
}

// Renew returns a new disk identity for a restored cluster.
func Renew(cluster string, epoch uint64, members int, r *rand.Rand) (Renewed, error) {
	disk := randomID(r)
	rec := record{Disk: disk, Cluster: clusterID(cluster, epoch, []member{{Disk: disk}}), RestoreQuorum: members/2 + 1}
	if rec.RestoreQuorum == 1 {
		rec.RestoreQuorum = 0
	}
	return rec.renewed()
}

func (r record) renewed() (Renewed, error) {
	data, err := json.Marshal(r)
	return Renewed{Cluster: r.Cluster, Disk: r.Disk, Values: map[string][]byte{recordKey: data}}, err
}

// NotReadyReason explains why the node has not joined a cluster. It returns nil if the node has joined.
func (k *Keeper) NotReadyReason() error {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.waits == nil && k.record.RestoreQuorum > 0 {
		return k.incomplete()
	}
	if k.waits == nil && k.alone() == lockstepv1.RecoveryStage_RECOVERY_STAGE_STARTING {
		return k.recoveryWaitReason()
	}
	if k.waits == nil {
		return k.leftOut()
	}
	return k.waits
}

// Complete reports whether this node can act as leader. In a restored cluster, a majority of the
// members must be voters first.
func (k *Keeper) Complete() bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.record.Recovery != nil && !k.record.Recovery.Served {
		return k.takesPrecedence()
	}
	if k.record.RestoreQuorum == 0 {
		return true
	}
	voters := voters(listed(k.deps.Raft.Members()))
	if voters < k.record.RestoreQuorum || !k.deps.Raft.IsMembershipCommitted() {
		return false
	}
	k.record.RestoreQuorum = 0
	save(k.deps.Raft, recordKey, k.record)
	k.deps.Logger.Info("restored cluster has reached quorum", "cluster", k.cfg.Cluster, "cluster_id", k.record.Cluster, "voters", voters)
	return true
}

// Gathered reports whether joining members can be promoted. In a restored cluster, a majority must
// have stored the committed log first.
func (k *Keeper) Gathered(committed uint64) bool {
	k.mu.Lock()
	defer k.mu.Unlock()
	have := 1
	for _, m := range k.deps.Raft.Members() {
		if known := k.memories[m.Node]; m.Node != k.cfg.Node && m.DiskID != "" && known.Disk == m.DiskID && known.AckedIndex >= committed {
			have++
		}
	}
	return have >= k.record.RestoreQuorum
}

// incomplete explains why a restored cluster is not serving yet. k.mu must be held.
func (k *Keeper) incomplete() error {
	var missing []string
	for _, m := range k.deps.Raft.Members() {
		if !m.Voter {
			missing = append(missing, m.Node)
		}
	}
	return fmt.Errorf("cluster %q started a new epoch on %s and will begin serving once %d of its members have the data: "+
		"start %s with empty data directories; "+
		"if another node was also restored, remove its data directory",
		k.cfg.Cluster, k.cfg.Node, k.record.RestoreQuorum, strings.Join(missing, " and "))
}

// settled reports whether this node has a leader and a committed configuration.
func (k *Keeper) settled() bool {
	leader, _ := k.deps.Raft.Leader()
	return leader != "" && k.deps.Raft.IsMembershipCommitted()
}

// checkInvitation returns nil if this node can join the peer's cluster. The peer must have data, because
// otherwise its member list only reflects its configuration file. The peer must also have a leader. If it has
// none, its disk may predate a restore, and joining it would lock this node out of the restored cluster.
func (k *Keeper) checkInvitation(node string, intro *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	for _, m := range intro.GetMembers() {
		if intro.GetLastIndex() == 0 && m.GetNode() == k.cfg.Node && m.GetVoter() && m.GetDiskId() == "" {
			return notYet("%s has only just joined cluster %q, so %s is waiting for a node that has data", node, k.cfg.Cluster, k.cfg.Node)
		}
	}
	if rejected := k.checkEmptyDisk(k.cfg.Node, k.record.Disk, intro.GetMembers()); rejected != nil || !intro.GetQuorumUncertain() {
		return rejected
	}
	return notYet("%s cannot join cluster %q yet: %s has no leader or is waiting for a membership change to commit",
		k.cfg.Node, k.cfg.Cluster, node)
}
