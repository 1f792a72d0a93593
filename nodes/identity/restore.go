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
func (mgr *Manager) NotReadyReason() error {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if mgr.joinWaitReason == nil && mgr.diskIdentity.RestoreQuorum > 0 {
		return mgr.restoreWaitReason()
	}
	if mgr.joinWaitReason == nil && mgr.recoveryStage() == lockstepv1.RecoveryStage_RECOVERY_STAGE_STARTING {
		return mgr.recoveryWaitReason()
	}
	if mgr.joinWaitReason == nil {
		return mgr.removalReasonLocked()
	}
	return mgr.joinWaitReason
}

// MayServeAsLeader reports whether this node can act as leader. In a restored cluster, a majority of the
// members must be voters first.
func (mgr *Manager) MayServeAsLeader() bool {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if mgr.diskIdentity.Recovery != nil && !mgr.diskIdentity.Recovery.HasServedClients {
		return mgr.tryServeAfterRecovery()
	}
	if mgr.diskIdentity.RestoreQuorum == 0 {
		return true
	}
	voters := countVoters(toHandshakeMembers(mgr.deps.Raft.Members()))
	if voters < mgr.diskIdentity.RestoreQuorum || !mgr.deps.Raft.IsMembershipCommitted() {
		return false
	}
	mgr.diskIdentity.RestoreQuorum = 0
	saveJSON(mgr.deps.Raft, diskIdentityKey, mgr.diskIdentity)
	mgr.deps.Logger.Info("restored cluster has reached quorum", "cluster", mgr.cfg.Cluster, "cluster_id",
		mgr.diskIdentity.ClusterID, "voters", voters)
	return true
}

// MayPromoteMembers reports whether joining members can be promoted. In a restored cluster, a majority must
// have stored the committed log first.
func (mgr *Manager) MayPromoteMembers(committed uint64) bool {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	have := 1
	for _, m := range mgr.deps.Raft.Members() {
		if known := mgr.peerDiskStates[m.Node]; m.Node != mgr.cfg.Node && m.DiskID != "" &&
			known.DiskID == m.DiskID && known.AckedIndex >= committed {
			have++
		}
	}
	return have >= mgr.diskIdentity.RestoreQuorum
}

// restoreWaitReason explains why a restored cluster is not serving yet. mgr.mu must be held.
func (mgr *Manager) restoreWaitReason() error {
	var missing []string
	for _, m := range mgr.deps.Raft.Members() {
		if !m.IsVoter {
			missing = append(missing, m.Node)
		}
	}
	return fmt.Errorf("cluster %q started a new epoch on %s and will begin serving once %d of its members have the data: "+
		"start %s with empty data directories; "+
		"if another node was also restored, remove its data directory",
		mgr.cfg.Cluster, mgr.cfg.Node, mgr.diskIdentity.RestoreQuorum, strings.Join(missing, " and "))
}

func (mgr *Manager) hasLeaderAndStableConfig() bool {
	leader, _ := mgr.deps.Raft.Leader()
	return leader != "" && mgr.deps.Raft.IsMembershipCommitted()
}

// checkCanJoinViaPeer returns nil if this node can join the peer's cluster. The peer must have data, because
// otherwise its member list only reflects its configuration file. The peer must also have a leader. If it has
// none, its disk may predate a restore, and joining it would lock this node out of the restored cluster.
func (mgr *Manager) checkCanJoinViaPeer(node string, hs *lockstepv1.PeerHandshake) *lockstepv1.Problem {
	for _, m := range hs.GetMembers() {
		if hs.GetLastIndex() == 0 && m.GetNode() == mgr.cfg.Node && m.GetVoter() && m.GetDiskId() == "" {
			return transientProblem("%s has only just joined cluster %q, so %s is waiting for a node that has data",
				node, mgr.cfg.Cluster, mgr.cfg.Node)
		}
	}
	if rejected := mgr.checkEmptyDiskMayJoin(mgr.cfg.Node, mgr.diskIdentity.DiskID, hs.GetMembers()); rejected != nil ||
		!hs.GetQuorumUncertain() {
		return rejected
	}
	return transientProblem("%s cannot join cluster %q yet: %s has no leader or is waiting for a membership change to commit",
		mgr.cfg.Node, mgr.cfg.Cluster, node)
}
