package identity

import (
	"cmp"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// Recovery describes a cluster that continues from the disk of one node, after a majority of the disks was lost. It
// serves without a majority.
//
// An operator may recover several nodes by mistake, and each is a cluster of its own then. Such a node therefore asks
// the other members of the old cluster before it serves for the first time, and keeps asking as long as it has the
// only vote. Of two clusters, the one that has or had several voters continues, then the one that has served, and
// then the one with the later epoch, which clients prefer, too. The other node halts for good. If it has served in
// the later epoch, it says how the operator raises the epoch of the cluster that continues.
type Recovery struct {
	// From is the epoch of the old cluster, and Epoch that of the recovered one.
	From  uint64 `json:"from"`
	Epoch uint64 `json:"epoch"`
	// Others maps the other members of the old cluster to their addresses.
	Others map[string]string `json:"others"`
	// Served reports whether the cluster has served.
	Served bool `json:"served,omitempty"`
	// Rebuilt reports whether the cluster has had several voters. Then it never yields.
	Rebuilt bool `json:"rebuilt,omitempty"`
}

// RecoverAlone returns a new identity for the disk with which a cluster continues alone.
func RecoverAlone(cluster string, alone Recovery, r *rand.Rand) (Renewed, error) {
	disk := randomID(r)
	return record{Disk: disk, Cluster: clusterID(cluster, alone.Epoch, []member{{Disk: disk}}), Alone: &alone}.renewed()
}

// Rivals returns the members of the old cluster, with their addresses, if this node continues alone.
func (k *Keeper) Rivals() map[string]string {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.alone() == lockstepv1.Alone_ALONE_UNSPECIFIED {
		return nil
	}
	return k.record.Alone.Others
}

// alone returns what this node says about itself. k.mu is held.
func (k *Keeper) alone() lockstepv1.Alone {
	switch {
	case k.record.Alone == nil, voters(listed(k.deps.Raft.Members())) > 1:
		return lockstepv1.Alone_ALONE_UNSPECIFIED
	case k.record.Alone.Rebuilt:
		return lockstepv1.Alone_ALONE_REBUILT
	case k.record.Alone.Served:
		return lockstepv1.Alone_ALONE_SERVING
	}
	return lockstepv1.Alone_ALONE_STARTING
}

// rebuilt notes when the recovered cluster has several voters again. k.mu is held.
func (k *Keeper) rebuilt() {
	if a := k.record.Alone; a != nil && !a.Rebuilt && voters(listed(k.deps.Raft.Members())) > 1 && k.deps.Raft.Agreed() {
		a.Rebuilt = true
		save(k.deps.Raft, recordKey, k.record)
	}
}

// epoch returns the epoch of this node's data, or 0 if it is the first one.
func (k *Keeper) epoch() uint64 {
	if epoch := k.deps.Epoch(); epoch > 1 {
		return epoch
	}
	return 0
}

func voters(members []*lockstepv1.DiskMember) (n int) {
	for _, m := range members {
		if m.GetVoter() {
			n++
		}
	}
	return n
}

// prevails reports whether this node may serve, because no other one has turned up in time. k.mu is held.
func (k *Keeper) prevails() bool {
	if k.record.Outdated != "" || k.deps.Clock.Since(k.opened) < quorumWait {
		return false
	}
	k.record.Alone.Served = true
	save(k.deps.Raft, recordKey, k.record)
	k.deps.Logger.Info("the recovered cluster serves", "cluster", k.cfg.Cluster, "cluster_id", k.record.Cluster)
	return true
}

// recoveryWaitReason returns why a recovered node does not serve yet. k.mu is held.
func (k *Keeper) recoveryWaitReason() string {
	return fmt.Sprintf("%s will continue alone in a moment, unless %s has been recovered, too",
		k.cfg.Node, strings.Join(slices.Sorted(maps.Keys(k.record.Alone.Others)), " or "))
}

// yield halts this node if another cluster continues from the same one, and has more right to. Nodes
// with data of the old cluster have no such right, and neither have nodes that were not members of it: they may
// belong to a cluster of the same name that was restored for a test. k.mu is held.
func (k *Keeper) yield(node string, intro *lockstepv1.Introduction) {
	mine := k.alone()
	theirs := intro.GetAlone()
	epoch := intro.GetEpoch()
	if mine == lockstepv1.Alone_ALONE_UNSPECIFIED || mine == lockstepv1.Alone_ALONE_REBUILT || epoch <= k.record.Alone.From {
		return
	}
	if _, member := k.record.Alone.Others[node]; !member {
		return
	}
	if voters(intro.GetMembers()) < 2 && (theirs == lockstepv1.Alone_ALONE_UNSPECIFIED ||
		cmp.Or(cmp.Compare(theirs, mine), cmp.Compare(epoch, k.record.Alone.Epoch), cmp.Compare(intro.GetClusterId(), k.record.Cluster)) < 0) {
		return
	}
	k.record.Outdated = fmt.Sprintf("cluster %[1]q continues in epoch %[2]d with %[3]s, and the disk of %[4]s was recovered, too: "+
		"remove the data directory of %[4]s, run `lockstep members add %[4]s ADDRESS`, and start it again",
		k.cfg.Cluster, epoch, node, k.cfg.Node)
	if own := k.record.Alone; own.Served && epoch < own.Epoch {
		k.record.Outdated += fmt.Sprintf("; %s has served in epoch %d, which is later, "+
			"so its clients reject the surviving cluster, and fenced resources reject that cluster's tokens: "+
			"save a snapshot of that cluster, and restore it, which begins an epoch above both", k.cfg.Node, own.Epoch)
	}
	save(k.deps.Raft, recordKey, k.record)
	k.deps.Halt(outdatedError(k.record.Outdated))
}
