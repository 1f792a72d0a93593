package client

import (
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client/internal/backend"
)

// A second cluster with the same name must not be mistaken for the client's cluster.
func TestAnotherClusterOfTheSameNameIsRefused(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		c := s.connect(t, "c") // the node has no cluster ID yet
		s.with(func() { s.clusterID = "first" })
		_, err := backend.Of(c).Status(t.Context(), "n1:1")
		require.NoError(t, err)
		s.with(func() { s.clusterID = "second" })
		_, err = backend.Of(c).Status(t.Context(), "n1:1")
		require.ErrorIs(t, err, ReasonWrongCluster)
		assert.ErrorContains(t, err, "its ID is second, but this client expects first")
		s.with(func() { assert.Equal(t, "first", s.hello.GetClusterId(), "nodes can refuse the client, too") })

		s.net.CutConnections("c", "n1")
		_, err = c.NewSession(t.Context())
		require.ErrorIs(t, err, ReasonWrongCluster)
		s.with(func() { s.clusterID = "first" })
		c.session(t)
	})
}

// A cluster that is restored from a backup is formed again, with a new cluster ID.
func TestRestoredClusterMayHaveAnotherID(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		s.with(func() { s.clusterID = "first" })
		c := s.connect(t, "c")
		s.with(func() { s.epoch, s.clusterID = s.epoch+1, "second" })
		s.net.CutConnections("c", "n1")
		c.session(t)
		_, err := backend.Of(c).Status(t.Context(), "n1:1")
		require.NoError(t, err)
		s.with(func() { assert.Equal(t, "second", s.hello.GetClusterId()) })
	})
}

// An operator may restore a backup on a node by mistake while the cluster runs. The node claims a newer epoch, and
// serves nobody.
func TestEpochInWhichNobodyServesIsRefused(t *testing.T) {
	run(t, func(t *testing.T) {
		s := newService(t, "n1")
		restored := func(epoch uint64, leader string) {
			s.with(func() { s.epoch, s.leader = epoch, leader })
			s.net.CutConnections("c", "n1")
		}
		c := s.connect(t, "c")
		session := c.session(t)
		restored(9, "")
		status, err := backend.Of(c).Status(t.Context(), "n1:1")
		require.NoError(t, err, "an operator may ask the restored node")
		assert.EqualValues(t, 9, status.Epoch)
		assert.EqualValues(t, 7, c.Home().Epoch())
		restored(7, "n1")
		acquired(t, session.Lock("/a"))

		// A client that meets the restored node first goes over to the right cluster.
		restored(9, "")
		second := s.connect(t, "second")
		assert.EqualValues(t, 9, second.Home().Epoch())
		restored(7, "n1")
		s.net.CutConnections("second", "n1")
		acquired(t, second.session(t).Lock("/b"))
		assert.EqualValues(t, 7, second.Home().Epoch())
	})
}
