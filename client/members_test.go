package client

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// A node that waits to join the cluster has no list of members.
func TestClientKeepsTheMembersThatItKnows(t *testing.T) {
	run(t, func(t *testing.T) {
		c := newService(t, "n1").connect(t, "c")
		known := []*lockstepv1.Member{{Node: "n1", Address: "n1:1"}, {Node: "n2", Address: "n2:1"}}
		require.NoError(t, c.home.noteWelcome(&lockstepv1.Welcome{Cluster: c.Home().Name(), Epoch: c.home.epoch, Members: known}))
		require.NoError(t, c.home.noteWelcome(&lockstepv1.Welcome{Cluster: c.Home().Name(), Epoch: c.home.epoch}))
		assert.Len(t, c.Home().Members(), 2)
	})
}

// The node that refuses a client because of its old epoch is the first one from which the client learns the new
// cluster's ID.
func TestClientLearnsTheIDOfARestoredCluster(t *testing.T) {
	run(t, func(t *testing.T) {
		c := newService(t, "n1").connect(t, "c")
		leader := &lockstepv1.Member{Node: "n1", Address: "n1:1"}
		restored := &lockstepv1.Welcome{Cluster: c.Home().Name(), ClusterId: "new", Epoch: c.home.epoch + 1, Node: "n1", Leader: leader}
		restored.Problem = &lockstepv1.Problem{Code: lockstepv1.Code_CODE_WRONG_EPOCH}
		require.Error(t, c.home.noteWelcome(restored))
		restored.Problem = nil
		old := &lockstepv1.Welcome{Cluster: c.Home().Name(), ClusterId: "old", Epoch: restored.Epoch, Node: "n2"}
		require.ErrorIs(t, c.home.noteWelcome(old), ErrInvalid)
		require.NoError(t, c.home.noteWelcome(restored))
	})
}
