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
	n2, n3 := mustStartNode(t, "n2", nil), mustStartNode(t, "n3", nil)
	hs := n2.NewHandshake("n3")
	hs.ClusterId = "restored" // pretend that it has already joined the restored node
	rejected := n3.AdmitPeer("n2", hs)
	require.NotNil(t, rejected)
	assert.Equal(t, transientProblemCode, rejected.GetCode(), rejected.GetDetail())
	assert.ErrorContains(t, n3.NotReadyReason(), "waiting for a node that has data")
}

// After a restore, one member is started with its old disk. A node that had just been added to the old
// cluster still has an empty disk, and may connect to that member first.
func TestEmptyDiskDoesNotJoinOldCluster(t *testing.T) {
	old, restored, _ := startCluster(t)
	old.disk.appendConfig(1, raftwire.Server{Node: "n1", Address: "n1:1", IsVoter: true},
		raftwire.Server{Node: "n3", Address: "n3:1", IsJoining: true})
	old.disk.leaderless = true
	restored.diskIdentity.ClusterID = "restored"
	restored.disk.appendConfig(1, raftwire.Server{Node: "n2", Address: "n2:1", IsVoter: true},
		raftwire.Server{Node: "n3", Address: "n3:1", IsJoining: true})

	n3 := mustStartNode(t, "n3", nil)
	exchangeHandshakes(old, n3)
	assert.ErrorContains(t, n3.NotReadyReason(), "n1 has no leader")
	exchangeHandshakes(restored, n3)
	assert.Equal(t, "restored", n3.ClusterID())
}

func TestRestoredClusterNeedsMajorityToServe(t *testing.T) {
	d := &fakeDisk{stableStore: make(map[string][]byte)}
	id, err := NewRestoredIdentity("orders", 5, 3, testRand)
	require.NoError(t, err)
	for key, value := range id.StableStoreValues {
		d.stableStore[key] = value
	}
	d.appendConfig(1, raftwire.Server{Node: "n1", Address: "n1:1", DiskID: id.DiskID, IsVoter: true},
		raftwire.Server{Node: "n2", IsJoining: true}, raftwire.Server{Node: "n3", IsJoining: true})
	n1 := mustStartNode(t, "n1", d)
	assert.False(t, n1.MayServeAsLeader())
	assert.False(t, n1.MayPromoteMembers(1))
	assert.ErrorContains(t, n1.NotReadyReason(), "start n2 and n3 with empty data directories")
	d.members[1].IsVoter = true
	assert.True(t, n1.MayServeAsLeader())
	assert.NoError(t, n1.NotReadyReason())
	d.members[1].IsVoter = false
	assert.True(t, n1.MayServeAsLeader(), "once is enough")
	assert.True(t, mustStartNode(t, "n1", d).MayServeAsLeader(), "after a restart, too")
}

// startRecoveredNode returns n1 after a single-node recovery from a cluster that also included n2.
func startRecoveredNode(t *testing.T) *testNode {
	d := &fakeDisk{stableStore: make(map[string][]byte)}
	id, err := NewRecoveredIdentity("orders",
		SingleNodeRecovery{OldEpoch: 1, Epoch: 5, FormerMembers: map[string]string{"n2": "n2:1"}}, testRand)
	require.NoError(t, err)
	for key, value := range id.StableStoreValues {
		d.stableStore[key] = value
	}
	d.appendConfig(1, raftwire.Server{Node: "n1", Address: "n1:1", DiskID: id.DiskID, IsVoter: true})
	n1 := mustStartNode(t, "n1", d)
	n1.clock.Advance(awaitAllVotersTimeout)
	require.True(t, n1.MayServeAsLeader())
	return n1
}

func laterEpochHandshake(voters ...string) *lockstepv1.PeerHandshake {
	hs := &lockstepv1.PeerHandshake{
		DiskId: "another", ClusterId: "another", Epoch: 9, LastIndex: 7, LastTerm: 3,
		RecoveryStage: lockstepv1.RecoveryStage_RECOVERY_STAGE_SERVING,
	}
	for _, node := range voters {
		hs.Members = append(hs.Members, &lockstepv1.HandshakeMember{Node: node, Voter: true})
	}
	return hs
}

// Another cluster with the same name, such as a test restore, may connect to this node by mistake.
func TestOnlyFormerMembersHaltRecoveredNode(t *testing.T) {
	n1 := startRecoveredNode(t)
	assert.NotNil(t, n1.AdmitPeer("n7", laterEpochHandshake("n7", "n8")))
	assert.Empty(t, n1.haltReason)
	n1.AdmitPeer("n2", laterEpochHandshake("n2"))
	assert.Contains(t, n1.haltReason, "running in epoch 9 on n2")
}

// Once a recovered cluster has had multiple voters, another recovered cluster must not make it halt,
// even if it shrinks back to one voter.
func TestRebuiltClusterIgnoresCompetingRecovery(t *testing.T) {
	n1 := startRecoveredNode(t)
	n1.disk.members = append(n1.disk.members, raftwire.Server{Node: "n3", DiskID: "d3", IsVoter: true})
	n1.Tick()
	n1.disk.members = n1.disk.members[:1]
	assert.NotNil(t, n1.AdmitPeer("n2", laterEpochHandshake("n2")))
	assert.Empty(t, n1.haltReason)
	assert.Equal(t, lockstepv1.RecoveryStage_RECOVERY_STAGE_REBUILT, n1.NewHandshake("n2").GetRecoveryStage())
	other := startRecoveredNode(t)
	other.AdmitPeer("n2",
		&lockstepv1.PeerHandshake{
			DiskId: "x", ClusterId: "x", Epoch: 3, LastIndex: 7, LastTerm: 3, RecoveryStage: lockstepv1.RecoveryStage_RECOVERY_STAGE_REBUILT,
		})
	assert.NotEmpty(t, other.haltReason, "a node that goes on alone yields to a rebuilt cluster")
}
