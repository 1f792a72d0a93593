package nodes_test

import (
	"slices"
	"strconv"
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

// growCluster adds n2 and n3 as voters. It returns a copy of the disk of n1 from before, on which
// the given nodes are already replicas.
func growCluster(t *testing.T, c *nodestest.Cluster, replicas ...string) *memstore.Store {
	t.Helper()
	c.AwaitLeader()
	for _, name := range []string{"n2", "n3"} {
		c.PrepareNode(nodestest.NodeSpec{Host: name})
		c.StartNode(name)
	}
	for _, name := range replicas {
		require.NoError(t, c.Node("n1").AddReplica(t.Context(), name, c.Address(name)))
		waitFor(c, 2*time.Second)
	}
	old := c.Store("n1").Clone()
	for _, name := range []string{"n2", "n3"} {
		if slices.Contains(replicas, name) {
			require.NoError(t, c.Node("n1").Promote(t.Context(), name))
		} else {
			require.NoError(t, c.Node("n1").AddVoter(t.Context(), name, c.Address(name)))
		}
		waitFor(c, 5*time.Second)
	}
	return old
}

// revertWhileIsolated starts n1 from an old disk several times. Each start raises the term, so that its log looks newer.
func revertWhileIsolated(c *nodestest.Cluster, old *memstore.Store) {
	c.Isolate("n1")
	c.Crash("n1")
	c.SwapDisk("n1", old)
	for range 5 {
		c.StartNode("n1")
		waitFor(c, 5*time.Second)
		c.Crash("n1")
	}
	c.StartNode("n1")
	waitFor(c, 5*time.Second)
	c.Net().HealAll()
	waitFor(c, 20*time.Second)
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
		revertWhileIsolated(c, growCluster(t, c))
		for _, name := range c.Names() {
			assert.NotEmpty(t, c.Node(name).SplitBrainFindings(), name)
		}

		c.Crash("n3")
		waitFor(c, 10*time.Second)
		assert.NotContains(t, c.Node("n2").CheckReadiness().Error(), "is not a member")
	})
}

func TestRevertedFirstNodeDoesNotTakeOverFormerReplicas(t *testing.T) {
	withSoleVoter(t, func(t *testing.T, c *nodestest.Cluster) {
		revertWhileIsolated(c, growCluster(t, c, "n2", "n3"))
		for _, name := range []string{"n2", "n3"} {
			assert.Contains(t, []string{"n2", "n3"}, c.Node(name).Status().GetLeader().GetNode())
			assert.NotEmpty(t, c.Node(name).SplitBrainFindings(), name)
		}
	})
}

func TestRevertedFirstNodeWaitsIfFormerReplicaRejectsIt(t *testing.T) {
	withSoleVoter(t, func(t *testing.T, c *nodestest.Cluster) {
		old := growCluster(t, c, "n2")
		c.Crash("n1")
		require.NoError(t, c.Node(c.AwaitLeader()).Remove(t.Context(), "n1"))
		waitFor(c, 5*time.Second)
		c.SwapDisk("n1", old)
		c.StartNode("n1")
		requireNeverServes(t, c, "n1", 20*time.Second)
	})
}

// withSlowCatchUp starts a cluster with a log that a new disk receives in many small steps.
func withSlowCatchUp(t *testing.T, size int, f func(*testing.T, *nodestest.Cluster)) {
	t.Helper()
	cfg := nodestest.Config{
		NodeCount: size, Latency: 5 * time.Millisecond, ConfigureNode: func(cfg *nodes.Config) { cfg.MaxAppendEntries = 2 },
	}
	withCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
		for i := range 40 {
			acquirePermanentLease(t, c, "/early/"+strconv.Itoa(i))
		}
		f(t, c)
	})
}

// awaitIndex returns within a millisecond after a node has applied the entry at index.
func awaitIndex(t *testing.T, c *nodestest.Cluster, name string, index uint64) {
	t.Helper()
	for waited := time.Duration(0); c.Node(name).Status().GetPosition().GetIndex() < index; waited += time.Millisecond {
		require.Less(t, waited, time.Minute)
		waitFor(c, time.Millisecond)
	}
}

func TestU21_NewDisksDoNotElectEachOther(t *testing.T) {
	withSlowCatchUp(t, 3, func(t *testing.T, c *nodestest.Cluster) {
		for _, name := range []string{"n4", "n5"} {
			c.PrepareNode(nodestest.NodeSpec{Host: name})
			c.StartNode(name)
			require.NoError(t, c.Node(c.AwaitLeader()).AddVoter(t.Context(), name, c.Address(name)))
			waitFor(c, 5*time.Second)
		}
		replaced := []string{"n1", "n2"}
		for _, name := range replaced {
			c.Crash(name)
			c.SwapDisk(name, memstore.New())
		}
		waitFor(c, 10*time.Second)
		for _, name := range replaced {
			require.NoError(t, c.Node(c.AwaitLeader()).ReplaceDisk(t.Context(), name))
			waitFor(c, 2*time.Second)
			c.StartNode(name)
			awaitIndex(t, c, name, 10)
			require.Equal(t, []string{"n1", "n2", "n3"}, votersKnownTo(c, name))
			c.Crash(name)
		}
		for _, name := range []string{"n3", "n4", "n5"} {
			c.Crash(name)
		}
		c.StartNode("n1")
		c.StartNode("n2")
		waitFor(c, 20*time.Second)
		assert.Empty(t, c.CurrentLeader())
	})
}

func TestU21_FirstNodeWithNewDiskDoesNotElectItself(t *testing.T) {
	withSlowCatchUp(t, 1, func(t *testing.T, c *nodestest.Cluster) {
		growCluster(t, c)
		c.Crash("n1")
		c.SwapDisk("n1", memstore.New())
		c.StartNode("n1")
		waitFor(c, 10*time.Second)
		require.NoError(t, c.Node(c.AwaitLeader()).ReplaceDisk(t.Context(), "n1"))
		awaitIndex(t, c, "n1", 1)
		c.Isolate("n1")
		requireNeverServes(t, c, "n1", 10*time.Second)
		assert.Empty(t, c.Node("n1").Status().GetLeader().GetNode())
		c.Crash("n1")
		c.StartNode("n1")
		requireNeverServes(t, c, "n1", 10*time.Second)
		require.Equal(t, []string{"n1"}, votersKnownTo(c, "n1"))

		c.Net().HealAll()
		c.Await("n1 is a voter again", func() bool { return len(votersKnownTo(c, c.AwaitLeader())) == 3 })
		waitFor(c, time.Second)
		c.Crash(c.AwaitLeader())
		c.AwaitLeader()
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
