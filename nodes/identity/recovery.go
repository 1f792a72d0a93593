package identity

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// SingleNodeRecovery describes a cluster that was recovered from a single node after a majority of
// the disks were lost.
//
// If an operator recovers several nodes by mistake, each becomes a separate cluster. To detect this, a recovered
// node contacts the old members before it starts serving, and keeps doing so while it is the only voter.
// Conflicts are resolved in favor of the cluster that has had multiple voters, then the one that has served
// clients, and finally the one with the later epoch. The losing node halts permanently. If it served in a later
// epoch, its error explains how to raise the surviving cluster's epoch.
type SingleNodeRecovery struct {
	// OldEpoch and Epoch are the epochs before and after the recovery.
	OldEpoch uint64 `json:"old_epoch"`
	Epoch    uint64 `json:"epoch"`
	// FormerMembers maps the other members of the old cluster to their addresses.
	FormerMembers map[string]string `json:"former_members"`
	// FormerAddresses maps the old cluster's voters to their addresses, if it was recovered elsewhere.
	FormerAddresses map[string]string `json:"former_addresses,omitempty"`
	// HasServedClients is set once the cluster has started serving clients.
	HasServedClients bool `json:"served,omitempty"`
	// HadMultipleVoters is set once the cluster has had multiple voters. From then on, it does not halt when it
	// finds another recovered cluster.
	HadMultipleVoters bool `json:"rebuilt,omitempty"`
}

// NewRecoveredIdentity returns a new disk identity for a single-node recovery.
func NewRecoveredIdentity(cluster string, recovery SingleNodeRecovery, r *rand.Rand) (RestoredIdentity, error) {
	disk := randomID(r)
	recovery.HasServedClients = len(recovery.FormerMembers) == 0 // there is no competing recovery to wait for
	return diskIdentity{
		DiskID: disk, ClusterID: deriveClusterID(cluster, recovery.Epoch, []initialMember{{DiskID: disk}}), Recovery: &recovery,
	}.toRestoredIdentity()
}

// FormerMembers returns the addresses of the old cluster's other members, which may also have been recovered.
// It returns nil unless this node is the only voter in a recovered cluster.
func (mgr *Manager) FormerMembers() map[string]string {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if mgr.recoveryStage() == lockstepv1.RecoveryStage_RECOVERY_STAGE_UNSPECIFIED {
		return nil
	}
	return mgr.diskIdentity.Recovery.FormerMembers
}

// oldAddressCheckPeriod is how long after a recovery at new addresses the node checks the old ones.
const oldAddressCheckPeriod = 7 * 24 * time.Hour

// OldClusterAddresses returns the addresses at which the cluster ran before a recent recovery moved it,
// or nil. If the old nodes come back, they do not know this node's address and cannot report the conflict.
func (mgr *Manager) OldClusterAddresses(now time.Time) map[string]string {
	mgr.mu.Lock()
	defer mgr.mu.Unlock()
	if r := mgr.diskIdentity.Recovery; r != nil && now.Sub(time.Unix(int64(r.Epoch), 0)) < oldAddressCheckPeriod {
		return r.FormerAddresses
	}
	return nil
}

// recoveryStage returns the recovery state to advertise in handshakes. mgr.mu must be held.
func (mgr *Manager) recoveryStage() lockstepv1.RecoveryStage {
	switch {
	case mgr.diskIdentity.Recovery == nil, countVoters(toHandshakeMembers(mgr.deps.Raft.Members())) > 1:
		return lockstepv1.RecoveryStage_RECOVERY_STAGE_UNSPECIFIED
	case mgr.diskIdentity.Recovery.HadMultipleVoters:
		return lockstepv1.RecoveryStage_RECOVERY_STAGE_REBUILT
	case mgr.diskIdentity.Recovery.HasServedClients:
		return lockstepv1.RecoveryStage_RECOVERY_STAGE_SERVING
	}
	return lockstepv1.RecoveryStage_RECOVERY_STAGE_STARTING
}

// recordIfMultipleVoters sets SingleNodeRecovery.HadMultipleVoters once the recovered cluster has
// multiple voters again. mgr.mu must be held.
func (mgr *Manager) recordIfMultipleVoters() {
	if a := mgr.diskIdentity.Recovery; a != nil && !a.HadMultipleVoters &&
		countVoters(toHandshakeMembers(mgr.deps.Raft.Members())) > 1 && mgr.deps.Raft.IsMembershipCommitted() {
		a.HadMultipleVoters = true
		saveJSON(mgr.deps.Raft, diskIdentityKey, mgr.diskIdentity)
	}
}

// restoredEpoch returns the epoch of this node's data, or 0 if the cluster is still in its initial epoch.
func (mgr *Manager) restoredEpoch() uint64 {
	if epoch := mgr.deps.Epoch(); epoch > 1 {
		return epoch
	}
	return 0
}

func countVoters(members []*lockstepv1.HandshakeMember) (n int) {
	for _, m := range members {
		if m.GetVoter() {
			n++
		}
	}
	return n
}

// tryServeAfterRecovery reports whether this recovered node can start serving, and persists the decision.
// The node must first wait for awaitAllVotersTimeout in case another node was also recovered. mgr.mu must be held.
func (mgr *Manager) tryServeAfterRecovery() bool {
	if mgr.diskIdentity.DisabledReason != "" || mgr.deps.Clock.Since(mgr.startedAt) < awaitAllVotersTimeout {
		return false
	}
	mgr.diskIdentity.Recovery.HasServedClients = true
	saveJSON(mgr.deps.Raft, diskIdentityKey, mgr.diskIdentity)
	mgr.deps.Logger.Info("recovered cluster is now serving", "cluster", mgr.cfg.Cluster, "cluster_id", mgr.diskIdentity.ClusterID)
	return true
}

// recoveryWaitReason explains why a recovered node is not serving yet. mgr.mu must be held.
func (mgr *Manager) recoveryWaitReason() error {
	return fmt.Errorf("%s will start serving as a single node shortly, unless %s was also recovered",
		mgr.cfg.Node, strings.Join(slices.Sorted(maps.Keys(mgr.diskIdentity.Recovery.FormerMembers)), " or "))
}

// haltIfSuperseded halts this node if the peer was recovered separately and its cluster takes precedence (see
// SingleNodeRecovery). It ignores peers that are still in the old epoch. It also ignores peers that were not
// members of the old cluster, because they may be part of a test restore. mgr.mu must be held.
func (mgr *Manager) haltIfSuperseded(node string, hs *lockstepv1.PeerHandshake) {
	mine := mgr.recoveryStage()
	theirs := hs.GetRecoveryStage()
	epoch := hs.GetEpoch()
	if mine == lockstepv1.RecoveryStage_RECOVERY_STAGE_UNSPECIFIED || mine == lockstepv1.RecoveryStage_RECOVERY_STAGE_REBUILT ||
		epoch <= mgr.diskIdentity.Recovery.OldEpoch {
		return
	}
	if _, member := mgr.diskIdentity.Recovery.FormerMembers[node]; !member {
		return
	}
	if countVoters(hs.GetMembers()) < 2 && (theirs == lockstepv1.RecoveryStage_RECOVERY_STAGE_UNSPECIFIED ||
		cmp.Or(cmp.Compare(theirs, mine), cmp.Compare(epoch, mgr.diskIdentity.Recovery.Epoch),
			cmp.Compare(hs.GetClusterId(), mgr.diskIdentity.ClusterID)) < 0) {
		return
	}
	mgr.diskIdentity.DisabledReason = fmt.Sprintf("cluster %[1]q is already running in epoch %[2]d on %[3]s, but %[4]s was also recovered: "+
		"remove the data directory of %[4]s, run `lockstep members add %[4]s ADDRESS`, and start it again",
		mgr.cfg.Cluster, epoch, node, mgr.cfg.Node)
	if own := mgr.diskIdentity.Recovery; own.HasServedClients && epoch < own.Epoch {
		mgr.diskIdentity.DisabledReason += fmt.Sprintf("; %s has served in a later epoch (%d), "+
			"so its clients reject the surviving cluster, and fenced resources reject that cluster's tokens: "+
			"back up and restore the surviving cluster to move it to a higher epoch", mgr.cfg.Node, own.Epoch)
	}
	saveJSON(mgr.deps.Raft, diskIdentityKey, mgr.diskIdentity)
	mgr.deps.Halt(mgr.diskIdentity.diskDisabledError())
}
