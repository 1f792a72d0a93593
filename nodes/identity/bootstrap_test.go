package identity

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

func (n *testNode) initClusterWith(reachable ...*testNode) *lockstepv1.Problem {
	probed := make(map[string]*lockstepv1.PeerHandshake)
	for _, other := range reachable {
		probed[other.nodeID] = other.NewHandshake(n.nodeID)
	}
	return n.InitCluster(probed)
}

// Each node derives the ID by hashing JSON, so the encoding must be the same in every release and Go version.
func TestClusterIDIsStable(t *testing.T) {
	members := []initialMember{{Node: "n1", Address: "[::1]:7400", DiskID: "01"}, {DiskID: "02"}}
	assert.Equal(t, "ecd85ab86e43415c4ebc9f9ad6021ea1", deriveClusterID("<a&b> \"\\/\b\f\t\x00\x7f ä\u2028\ufffd\U0001fae9", 1<<60, members))
}

func TestInitDoesNotRelyOnEarlierHandshakes(t *testing.T) {
	n1, n2, n3 := mustStartNode(t, "n1", nil), mustStartNode(t, "n2", nil), mustStartNode(t, "n3", nil)
	exchangeHandshakes(n1, n3)
	assert.Contains(t, n1.initClusterWith(n2).GetDetail(), "cannot reach n3")
	exchangeHandshakes(n1, n3)
	assert.Empty(t, n1.diskIdentity.InitialMembers, "a rejected request must not take effect later")
}

func TestInitRequestIgnoredByReplacedDisks(t *testing.T) {
	n1 := startBootstrappingNode(t, func() {})
	n2, n3 := mustStartNode(t, "n2", nil), mustStartNode(t, "n3", nil)
	exchangeHandshakes(n2, n3)
	exchangeHandshakes(n1, n2)
	assert.Empty(t, n2.diskIdentity.InitialMembers)
	assert.ErrorContains(t, n2.NotReadyReason(), "cannot be formed")
}

func TestBootstrapAbandonedIfClusterExists(t *testing.T) {
	existing, _, _ := startCluster(t)
	n1, n2 := startBootstrappingNode(t, func() {}), mustStartNode(t, "n2", nil)
	n2.receiveHandshake("n4", existing.NewHandshake("n2"))
	exchangeHandshakes(n1, n2) // n2 learns of the charter, but does not store it
	n1.receiveHandshake("n4", existing.NewHandshake("n1"))
	for _, n := range []*testNode{n1, n2} {
		n.Tick()
		_, err := startNode(n.nodeID, n.disk)
		assert.ErrorIs(t, err, ErrDiskDisabled, n.nodeID)
		assert.ErrorContains(t, err, "already exists on n4", n.nodeID)
	}
}

// A disk image from the middle of `lockstep init` has the charter but no log. Its node may have voted since.
func TestRollbackToCharterDoesNotVoteTwice(t *testing.T) {
	n1, n2, n3 := mustStartNode(t, "n1", nil), mustStartNode(t, "n2", nil), mustStartNode(t, "n3", nil)
	require.Nil(t, n1.initClusterWith(n2, n3))
	n1.NewHandshake("n2")
	image := n1.disk.clone()
	for range 3 {
		exchangeHandshakes(n1, n2)
		exchangeHandshakes(n1, n3)
		exchangeHandshakes(n2, n3)
	}
	n3.disk.Status.Term = 2 // n3 is a candidate in a term in which n1 has voted for n2

	stale := mustStartNode(t, "n1", image)
	exchangeHandshakes(stale, n3)
	exchangeHandshakes(stale, n3)
	require.False(t, stale.HasJoined(), "n1 must wait for n2, like any restarted node")
	exchangeHandshakes(stale, n2)
	require.True(t, stale.HasJoined())
	require.EqualValues(t, 2, image.abstainedHistory.MaxTerm)
}

// A copy that was not atomic can combine the empty log from `lockstep init` with a later term.
func TestCharterWithLostLogHalts(t *testing.T) {
	n1, n2, n3 := mustStartNode(t, "n1", nil), mustStartNode(t, "n2", nil), mustStartNode(t, "n3", nil)
	require.Nil(t, n1.initClusterWith(n2, n3))
	image := n1.disk.clone()
	image.Status.Term = 2
	for range 3 {
		exchangeHandshakes(n1, n2)
		exchangeHandshakes(n1, n3)
		exchangeHandshakes(n2, n3)
	}

	stale := mustStartNode(t, "n1", image)
	exchangeHandshakes(stale, n2)
	stale.clock.Advance(staleDiskHaltDelay)
	stale.Tick()
	require.False(t, stale.HasJoined())
	require.Contains(t, stale.haltReason, "it reached term 2, but its log is empty")
}
