package identity

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/raftwire"
)

// Two empty nodes are waiting for a restored node. The first to join only has its configured member
// list, which the second must not mistake for a disk ID conflict.
func TestNodeWaitsForPeerWithData(t *testing.T) {
	n2, n3 := start(t, "n2", nil), start(t, "n3", nil)
	intro := n2.Introduce("n3")
	intro.ClusterId = "restored" // pretend that it has already joined the restored node
	rejected := n3.Admit("n2", intro)
	require.NotNil(t, rejected)
	assert.Equal(t, pending, rejected.GetCode(), rejected.GetDetail())
	assert.ErrorContains(t, n3.NotReadyReason(), "waiting for a node that has data")
}

// After a restore, one member is started with its old disk. A node that had just been added to the old
// cluster still has an empty disk, and may connect to that member first.
func TestEmptyDiskDoesNotJoinOldCluster(t *testing.T) {
	old, restored, _ := formed(t)
	old.disk.append(1, raftwire.Server{Node: "n1", Address: "n1:1", Voter: true}, raftwire.Server{Node: "n3", Address: "n3:1", Joining: true})
	old.disk.leaderless = true
	restored.record.Cluster = "restored"
	restored.disk.append(1, raftwire.Server{Node: "n2", Address: "n2:1", Voter: true},
		raftwire.Server{Node: "n3", Address: "n3:1", Joining: true})

	n3 := start(t, "n3", nil)
	introducePair(old, n3)
	assert.ErrorContains(t, n3.NotReadyReason(), "n1 has no leader")
	introducePair(restored, n3)
	assert.Equal(t, "restored", n3.ClusterID())
}

func TestRenewedClusterNeedsAMajority(t *testing.T) {
	d := &disk{kept: make(map[string][]byte)}
	id, err := Renew("orders", 5, 3, random)
	require.NoError(t, err)
	for key, value := range id.Values {
		d.kept[key] = value
	}
	d.append(1, raftwire.Server{Node: "n1", Address: "n1:1", DiskID: id.Disk, Voter: true},
		raftwire.Server{Node: "n2", Joining: true}, raftwire.Server{Node: "n3", Joining: true})
	n1 := start(t, "n1", d)
	assert.False(t, n1.Complete())
	assert.False(t, n1.Gathered(1))
	assert.ErrorContains(t, n1.NotReadyReason(), "start n2 and n3 with empty data directories")
	d.members[1].Voter = true
	assert.True(t, n1.Complete())
	assert.NoError(t, n1.NotReadyReason())
	d.members[1].Voter = false
	assert.True(t, n1.Complete(), "once is enough")
	assert.True(t, start(t, "n1", d).Complete(), "after a restart, too")
}

// alone returns n1 after a single-node recovery from a cluster that also included n2.
func alone(t *testing.T) *process {
	d := &disk{kept: make(map[string][]byte)}
	id, err := RecoverAlone("orders", Recovery{OldEpoch: 1, Epoch: 5, FormerMembers: map[string]string{"n2": "n2:1"}}, random)
	require.NoError(t, err)
	for key, value := range id.Values {
		d.kept[key] = value
	}
	d.append(1, raftwire.Server{Node: "n1", Address: "n1:1", DiskID: id.Disk, Voter: true})
	n1 := start(t, "n1", d)
	n1.clock.Advance(quorumWait)
	require.True(t, n1.Complete())
	return n1
}

func later(voters ...string) *lockstepv1.PeerHandshake {
	intro := &lockstepv1.PeerHandshake{
		DiskId: "another", ClusterId: "another", Epoch: 9, LastIndex: 7, LastTerm: 3,
		RecoveryStage: lockstepv1.RecoveryStage_RECOVERY_STAGE_SERVING,
	}
	for _, node := range voters {
		intro.Members = append(intro.Members, &lockstepv1.HandshakeMember{Node: node, Voter: true})
	}
	return intro
}

// Another cluster with the same name, such as a test restore, may connect to this node by mistake.
func TestOnlyMembersOfTheOldClusterHaltARecoveredNode(t *testing.T) {
	n1 := alone(t)
	assert.NotNil(t, n1.Admit("n7", later("n7", "n8")))
	assert.Empty(t, n1.halted)
	n1.Admit("n2", later("n2"))
	assert.Contains(t, n1.halted, "running in epoch 9 on n2")
}

// Once a recovered cluster has had multiple voters, another recovered cluster must not make it halt,
// even if it shrinks back to one voter.
func TestRebuiltClusterNeverYields(t *testing.T) {
	n1 := alone(t)
	n1.disk.members = append(n1.disk.members, raftwire.Server{Node: "n3", DiskID: "d3", Voter: true})
	n1.Proceed()
	n1.disk.members = n1.disk.members[:1]
	assert.NotNil(t, n1.Admit("n2", later("n2")))
	assert.Empty(t, n1.halted)
	assert.Equal(t, lockstepv1.RecoveryStage_RECOVERY_STAGE_REBUILT, n1.Introduce("n2").GetRecoveryStage())
	other := alone(t)
	other.Admit("n2",
		&lockstepv1.PeerHandshake{
			DiskId: "x", ClusterId: "x", Epoch: 3, LastIndex: 7, LastTerm: 3, RecoveryStage: lockstepv1.RecoveryStage_RECOVERY_STAGE_REBUILT,
		})
	assert.NotEmpty(t, other.halted, "a node that goes on alone yields to a rebuilt cluster")
}
