package nodes_test

import (
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/nodes"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/nodestest"
)

func TestMayStopOnlyIfTheOthersAreAQuorum(t *testing.T) {
	inCluster(t, nodestest.Config{Nodes: 3}, func(t *testing.T, c *nodestest.Cluster) {
		leader, follower, lost := c.Leader(), c.Followers()[0], c.Followers()[1]
		allMay := func() bool { return c.Node(leader).MayStop() == nil && c.Node(follower).MayStop() == nil }
		c.Await("a healthy cluster to spare a node", allMay)

		c.Crash(lost)
		require.ErrorIs(t, c.Node(follower).MayStop(), nodes.ErrNoQuorum, "an earlier status does not count")
		require.ErrorIs(t, c.Node(leader).MayStop(), nodes.ErrNoQuorum)

		c.Exchange(lost, memstore.New())
		c.Restart(lost)
		c.Await("the empty node to be dispensable", func() bool { return c.Node(lost).MayStop() == nil })
		require.ErrorIs(t, c.Node(leader).MayStop(), nodes.ErrNoQuorum, "an empty disk does not count")

		require.NoError(t, c.Node(leader).Replace(t.Context(), lost))
		c.Await("the new disk to count", allMay)
	})
}

func TestOnlyVoterMayNeverStop(t *testing.T) {
	inCluster(t, nodestest.Config{Nodes: 1}, func(t *testing.T, c *nodestest.Cluster) {
		require.ErrorIs(t, c.Node(c.Leader()).MayStop(), nodes.ErrFewVoters)
	})
}
