package identity

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// RestoredIdentity is the identity of the disk that starts a new epoch after a restore. The other members start
// with empty disks and replicate from it.
//
// If several nodes were restored, each would start a separate cluster. A restored cluster therefore
// does not serve clients until a majority of its members have the data. Because a disk can only join
// one cluster, at most one of them reaches a majority.
type RestoredIdentity struct {
	// ClusterID and DiskID are the new IDs.
	ClusterID, DiskID string
	// StableStoreValues holds the entries to write to the stable store. They must be written in the format used by
	// raftwire.Raft.SaveLocalValue.
	StableStoreValues map[string][]byte
}

// NewRestoredIdentity returns a new disk identity for a restored cluster.
func NewRestoredIdentity(cluster string, epoch uint64, members int, r *rand.Rand) (RestoredIdentity, error) {
	disk := randomID(r)
	rec := diskIdentity{
		DiskID: disk, ClusterID: deriveClusterID(cluster, epoch, []initialMember{{DiskID: disk}}), RestoreQuorum: members/2 + 1,
	}
	if rec.RestoreQuorum == 1 {
		rec.RestoreQuorum = 0
	}
	return rec.toRestoredIdentity()
}

func (i diskIdentity) toRestoredIdentity() (RestoredIdentity, error) {
	data, err := json.Marshal(i)
	return RestoredIdentity{ClusterID: i.ClusterID, DiskID: i.DiskID, StableStoreValues: map[string][]byte{diskIdentityKey: data}}, err
}

// NotReadyReason explains why the node has not joined a cluster. It returns nil if the node has joined.
func (ma *Manager) NotReadyReason() error {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	if ma.joinWaitReason == nil && ma.diskIdentity.RestoreQuorum > 0 {
		return ma.restoreWaitReason()
	}
	if ma.joinWaitReason == nil && ma.recoveryStage() == lockstepv1.RecoveryStage_RECOVERY_STAGE_STARTING {
		return ma.recoveryWaitReason()
	}
	if ma.joinWaitReason == nil {
		return ma.removalReasonLocked()
	}
	return ma.joinWaitReason
}

// MayServeAsLeader reports whether this node can act as leader. In a restored cluster, a majority of the
// members must be voters first.
func (ma *Manager) MayServeAsLeader() bool {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	if ma.diskIdentity.Recovery != nil && !ma.diskIdentity.Recovery.HasServedClients {
		return ma.tryServeAfterRecovery()
	}
	if ma.diskIdentity.RestoreQuorum == 0 {
		return true
	}
	voters := countVoters(toHandshakeMembers(ma.deps.Raft.Members()))
	if voters < ma.diskIdentity.RestoreQuorum || !ma.deps.Raft.IsMembershipCommitted() {
		return false
	}
	ma.diskIdentity.RestoreQuorum = 0
	saveJSON(ma.deps.Raft, diskIdentityKey, ma.diskIdentity)
	ma.deps.Logger.Info("restored cluster has reached quorum", "cluster", ma.cfg.Cluster, "cluster_id",
		ma.diskIdentity.ClusterID, "voters", voters)
	return true
}

// MayPromoteMembers reports whether joining members can be promoted. In a restored cluster, a majority must
// have stored the committed log first.
func (ma *Manager) MayPromoteMembers(committed uint64) bool {
	ma.mu.Lock()
	defer ma.mu.Unlock()
	have := 1
	for _, m := range ma.deps.Raft.Members() {
		if known := ma.peerDiskStates[m.Node]; m.Node != ma.cfg.Node && m.DiskID != "" &&
			known.DiskID == m.DiskID && known.AckedIndex >= committed {
			have++
		}
	}
	return have >= ma.diskIdentity.RestoreQuorum
}

// restoreWaitReason explains why a restored cluster is not serving yet. ma.mu must be held.
func (ma *Manager) restoreWaitReason() error {
	var missing []string
	for _, m := range ma.deps.Raft.Members() {
		if !m.IsVoter {
			missing = append(missing, m.Node)
		}
	}
	return fmt.Errorf("cluster %q started a new epoch on %s and will begin serving once %d of its members have the data: "+
		"start %s with empty data directories; "+
		"if another node was also restored, remove its data directory",
		ma.cfg.Cluster, ma.cfg.Node, ma.diskIdentity.RestoreQuorum, strings.Join(missing, " and "))
}

func (ma *Manager) hasLeaderAndStableConfig() bool {
	leader, _ := ma.deps.Raft.Leader()
	return leader != "" && ma.deps.Raft.IsMembershipCommitted()
}

// checkCanJoinViaPeer returns nil if this node can join the peer's cluster. The peer must have data, because
// otherwise its member list only reflects its configuration file. The peer must also have a leader. If it has
// none, its disk may predate a restore, and joining it would lock this node out of the restored cluster.
func (ma *Manager) checkCanJoinViaPeer(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	for _, m := range hs.GetMembers() {
		if hs.GetLastIndex() == 0 && m.GetNode() == ma.cfg.Node && m.GetVoter() && m.GetDiskId() == "" {
			return transientProblem("%s has only just joined cluster %q, so %s is waiting for a node that has data",
				node, ma.cfg.Cluster, ma.cfg.Node)
		}
	}
	if rejected := ma.checkEmptyDiskMayJoin(ma.cfg.Node, ma.diskIdentity.DiskID, hs.GetMembers()); rejected != nil ||
		!hs.GetQuorumUncertain() {
		return rejected
	}
	return transientProblem("%s cannot join cluster %q yet: %s has no leader or is waiting for a membership change to commit",
		ma.cfg.Node, ma.cfg.Cluster, node)
}
