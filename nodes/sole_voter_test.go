package nodes_test

import (
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/nodes"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/peers"
)

func withSoleVoter(t *testing.T, f func(*testing.T, *nodestest.Cluster)) {
	t.Helper()
	withCluster(t, nodestest.Config{
		NodeCount: 1, AllowHalts: true, ConfigureNode: func(cfg *nodes.Config) { cfg.PeerContactDelay = peers.MaxRedialInterval },
	}, f)
}

// growCluster adds n2 and n3 as voters, and returns a copy of the disk of n1 from before.
func growCluster(t *testing.T, c *nodestest.Cluster) *memstore.Store {
	t.Helper()
	c.AwaitLeader()
	old := c.Store("n1").Clone()
	for _, name := range []string{"n2", "n3"} {
		c.PrepareNode(nodestest.NodeSpec{Host: name})
		c.StartNode(name)
		require.NoError(t, c.Node("n1").AddVoter(t.Context(), name, c.Address(name)))
		waitFor(c, 5*time.Second)
	}
	return old
}

func requireNeverServes(t *testing.T, c *nodestest.Cluster, name string, d time.Duration) {
	t.Helper()
	for range d / (50 * time.Millisecond) {
		if len(c.HaltReasons()) > 0 {
			return
		}
		require.False(t, c.Node(name).Status().GetServing())
		waitFor(c, 50*time.Millisecond)
	}
}

func TestSoleVoterServesAfterContactDelay(t *testing.T) {
	withSoleVoter(t, func(t *testing.T, c *nodestest.Cluster) {
		term := c.Node(c.AwaitLeader()).Status().GetTerm()
		c.Crash("n1")
		c.StartNode("n1")
		waitFor(c, peers.MaxRedialInterval-100*time.Millisecond)
		assert.ErrorContains(t, c.Node("n1").CheckReadiness(), "n1 is the only voter, and waits 3s")
		assert.Equal(t, term, c.Node("n1").Status().GetTerm())
		waitFor(c, time.Second)
		assert.NoError(t, c.Node("n1").CheckReadiness())
	})
}

func TestRevertedFirstNodeHalts(t *testing.T) {
	for _, downtime := range []time.Duration{0, time.Minute} {
		withSoleVoter(t, func(t *testing.T, c *nodestest.Cluster) {
			old := growCluster(t, c)
			c.Crash("n1")
			waitFor(c, downtime)
			c.SwapDisk("n1", old)
			c.StartNode("n1")
			requireNeverServes(t, c, "n1", 20*time.Second)
			require.Len(t, c.HaltReasons(), 1)
			assert.Contains(t, c.HaltReasons()[0], "the disk on n1 is missing data")
		})
	}
}

// One unknown peer could have a stolen key, so it must not be able to disable the disk.
func TestRevertedFirstNodeWaitsIfOnePeerObjects(t *testing.T) {
	withSoleVoter(t, func(t *testing.T, c *nodestest.Cluster) {
		old := growCluster(t, c)
		c.Crash("n3")
		c.Crash("n1")
		c.SwapDisk("n1", old)
		for range 4 { // restarts must not erase the evidence
			c.StartNode("n1")
			requireNeverServes(t, c, "n1", 20*time.Second)
			require.Empty(t, c.HaltReasons())
			assert.ErrorContains(t, c.Node("n1").CheckReadiness(), "the disk on n1 may be an old copy")
			c.Crash("n1")
		}
	})
}

func TestFirstNodeRevertedInPartitionIsReported(t *testing.T) {
	withSoleVoter(t, func(t *testing.T, c *nodestest.Cluster) {
		old := growCluster(t, c)
		c.Isolate("n1")
		c.Crash("n1")
		c.SwapDisk("n1", old)
		for range 5 { // each start raises the term, so that the log looks newer
			c.StartNode("n1")
			waitFor(c, 5*time.Second)
			c.Crash("n1")
		}
		c.StartNode("n1")
		waitFor(c, 5*time.Second)
		c.Net().HealAll()
		waitFor(c, 20*time.Second)
		for _, name := range c.Names() {
			assert.NotEmpty(t, c.Node(name).SplitBrainFindings(), name)
		}

		c.Crash("n3")
		waitFor(c, 10*time.Second)
		assert.NotContains(t, c.Node("n2").CheckReadiness().Error(), "is not a member")
	})
}

func TestRemovedNodeDoesNotBlockSoleVoter(t *testing.T) {
	withSoleVoter(t, func(t *testing.T, c *nodestest.Cluster) {
		growCluster(t, c)
		c.Crash("n3") // it never learns of its removal
		for _, name := range []string{"n3", "n2"} {
			require.NoError(t, c.Node("n1").Remove(t.Context(), name))
			waitFor(c, time.Second)
		}
		c.StartNode("n3")
		c.Crash("n1")
		c.StartNode("n1")
		waitFor(c, 30*time.Second)
		assert.NoError(t, c.Node("n1").CheckReadiness())
		assert.Empty(t, c.Node("n1").SplitBrainFindings())
		assert.Empty(t, c.HaltReasons())
	})
}
