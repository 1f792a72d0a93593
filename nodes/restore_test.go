package nodes_test

import (
	"fmt"
	"log/slog"
	"math/rand/v2"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/engine"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/group/recovery"
	"lockstep/nodes/nodestest"
)

func raftStoresOf(s *memstore.Store) raftwire.Stores {
	return raftwire.Stores{Log: s, Stable: s, Snapshots: s}
}

// crashAndWipeAll returns the nodes' old disks.
func crashAndWipeAll(c *nodestest.Cluster) map[string]*memstore.Store {
	disks := map[string]*memstore.Store{}
	for _, name := range c.Names() {
		c.Crash(name)
		disks[name] = c.SwapDisk(name, nil)
	}
	waitFor(c, time.Second)
	return disks
}

// restoreFromDisk starts a new epoch on a node from the state on disk.
func restoreFromDisk(t *testing.T, c *nodestest.Cluster, name string, disk *memstore.Store, now time.Time) recovery.EpochInfo {
	t.Helper()
	state, _, err := recovery.ReadSavedState(raftStoresOf(disk), engine.DefaultLimits(), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	state.SavedAt = now.Add(-time.Hour)
	members := map[string]string{}
	for _, member := range c.Names() {
		members[member] = c.Address(member)
	}
	return beginEpoch(t, c, state, recovery.Config{Node: name, Members: members, Now: now})
}

// beginEpoch writes a new epoch's initial state to a fresh disk.
func beginEpoch(t *testing.T, c *nodestest.Cluster, state recovery.SavedState, cfg recovery.Config) recovery.EpochInfo {
	t.Helper()
	next, name := memstore.New(), cfg.Node
	cfg.Cluster, cfg.Rand = nodestest.DefaultClusterName, rand.New(rand.NewPCG(uint64(cfg.Now.Unix()), uint64(name[1])))
	begun, err := recovery.BeginEpoch(raftStoresOf(next), state, cfg)
	require.NoError(t, err)
	c.SwapDisk(name, next)
	return begun
}

var restoreTime = time.Date(2026, 5, 1, 12, 0, 0, 0, time.UTC)

func TestNewEpochReplicatesFromOneNode(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		first := c.AwaitLeader() // a follower may be missing the last entry
		g := newRawClient(t, c, "holder", first)
		old := g.acquire("/held").GetToken()
		id := c.Node("n1").Status().GetClusterId()
		disks := crashAndWipeAll(c)
		var last uint64
		for round := range 2 { // restore the same state twice
			begun := restoreFromDisk(t, c, "n2", disks[first], restoreTime.Add(time.Duration(round)*time.Minute))
			require.Greater(t, begun.FirstToken, last)
			for _, name := range c.Names() {
				c.StartNode(name)
			}
			leader := c.AwaitLeader()
			for _, name := range c.Names() {
				c.Await(name+" to have the data", func() bool { return c.Node(name).Status().GetEpoch() == begun.Epoch })
				assert.Equal(t, begun.ClusterID, c.Node(name).Status().GetClusterId())
				assert.NotEqual(t, id, begun.ClusterID)
			}
			c.Await("three votes", func() bool { return len(votersKnownTo(c, leader)) == 3 })
			next := newRawClient(t, c, "next", c.AwaitLeader())
			rejected := next.opsStream.MustCall(next.acquireFrame("/held", 0, 0))
			require.NotNil(t, rejected.GetRejection(), "the old session has a TTL to notice: %v", rejected)
			waitFor(c, 12*time.Second)
			later := newRawClient(t, c, "later", c.AwaitLeader())
			granted := later.acquire("/held")
			assert.GreaterOrEqual(t, granted.GetToken(), begun.FirstToken)
			assert.GreaterOrEqual(t, granted.GetFloor(), begun.FirstToken-1)
			assert.Greater(t, granted.GetToken(), max(last, old))
			last = granted.GetToken()

			c.Crash("n2") // the others have all the data and restart from their own disks
			c.Crash("n1")
			c.StartNode("n1")
			c.AwaitLeader()
			c.Await("the epoch after a restart", func() bool { return c.Node("n1").Status().GetEpoch() == begun.Epoch })
			crashAndWipeAll(c)
		}
	})
}

func votersKnownTo(c *nodestest.Cluster, node string) []string {
	var all []string
	for _, m := range c.Node(node).Members() {
		if m.IsVoter && !m.IsJoining {
			all = append(all, m.Node)
		}
	}
	return all
}

// An operator may restore a backup on every node, which would create separate clusters.
func TestAtMostOneOfSeveralRestoredNodesServes(t *testing.T) {
	for name, restored := range map[string][]string{"two": {"n1", "n3"}, "all": {"n1", "n2", "n3"}} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
				c.AwaitLeader()
				disks := crashAndWipeAll(c)
				for _, node := range restored {
					restoreFromDisk(t, c, node, disks["n1"], restoreTime)
				}
				for _, node := range c.Names() {
					c.StartNode(node)
				}
				waitFor(c, 20*time.Second)
				var serving []string
				for _, node := range c.Names() {
					if c.Node(node).Stats().IsServingAsLeader {
						serving = append(serving, node)
						continue
					}
					if c.Node(node).CheckReadiness() != nil {
						assert.Contains(t, c.Node(node).Status().GetJoinWaitReason(), "remove its data directory", node)
					}
				}
				assert.Len(t, serving, 3-len(restored))
			})
		})
	}
}

func TestOldDisksCannotJoinANewEpoch(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		c.AwaitLeader()
		disks := crashAndWipeAll(c)
		begun := restoreFromDisk(t, c, "n1", disks["n2"], restoreTime)
		c.SwapDisk("n3", disks["n3"])
		for _, node := range c.Names() {
			c.StartNode(node)
		}
		c.AwaitLeader()
		waitFor(c, 5*time.Second)
		assert.NotEqual(t, begun.ClusterID, c.Node("n3").Status().GetClusterId())
		assert.EqualValues(t, 1, c.Node("n3").Status().GetEpoch())
		assert.ElementsMatch(t, []string{"n1", "n2"}, votersKnownTo(c, "n1"))
	})
}

// recoverFromDisk recovers a node from a disk, as `lockstepd recover --accept-loss` does.
func recoverFromDisk(t *testing.T, c *nodestest.Cluster, name string, disk *memstore.Store, now time.Time) recovery.EpochInfo {
	t.Helper()
	state, _, err := recovery.ReadSavedState(raftStoresOf(disk), engine.DefaultLimits(), slog.New(slog.DiscardHandler))
	require.NoError(t, err)
	state.SavedAt = now.Add(-time.Hour)
	others := map[string]string{}
	for _, member := range c.Names() {
		if member != name {
			others[member] = c.Address(member)
		}
	}
	return beginEpoch(t, c, state,
		recovery.Config{Node: name, Members: map[string]string{name: c.Address(name)}, FormerMembers: others, Now: now})
}

func isServingFunc(c *nodestest.Cluster, name string) func() bool {
	return func() bool { return c.Node(name).Stats().IsServingAsLeader }
}

// assertOnlyNodeHalted checks that only the given node has halted. It may have halted more than once, because
// a halted node keeps receiving handshakes in these tests.
func assertOnlyNodeHalted(t *testing.T, c *nodestest.Cluster, loser string) {
	t.Helper()
	for _, halt := range c.HaltReasons() {
		assert.Contains(t, halt, loser+": cluster")
	}
}

// An operator may recover several nodes by mistake, but only one must survive.
func TestOnlyOneOfTwoRecoveredNodesKeepsRunning(t *testing.T) {
	for name, test := range map[string]struct {
		// later is the number of seconds between the two recoveries. Both nodes start together unless
		// first is set, in which case that node serves before the other starts.
		later int
		first string
		loser string
	}{
		"both start at once":                {later: 60, loser: "n1"},
		"both in the same second":           {later: 0},
		"the later one has served":          {later: 60, first: "n3", loser: "n1"},
		"the earlier one has served before": {later: 60, first: "n1", loser: "n3"},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, nodestest.Config{AllowHalts: true}, func(t *testing.T, c *nodestest.Cluster) {
				c.AwaitLeader()
				disks := crashAndWipeAll(c)
				recoverFromDisk(t, c, "n1", disks["n1"], restoreTime)
				recoverFromDisk(t, c, "n3", disks["n3"], restoreTime.Add(time.Duration(test.later)*time.Second))
				if test.first != "" {
					c.StartNode(test.first)
					c.Await("the first one to serve", isServingFunc(c, test.first))
				}
				for _, node := range []string{"n1", "n3"} {
					if node != test.first {
						c.StartNode(node)
					}
				}
				c.Await("one of them to halt", func() bool { return len(c.HaltReasons()) > 0 })
				waitFor(c, 5*time.Second)
				assertOnlyNodeHalted(t, c, test.loser)
				assert.Contains(t, c.HaltReasons()[0], "was also recovered: remove the data directory of "+test.loser)
				winner := map[bool]string{true: "n1", false: "n3"}[c.HaltReasons()[0][:2] == "n3"]
				assert.True(t, c.Node(winner).Stats().IsServingAsLeader)
			})
		})
	}
}

// Two recovered nodes both serve while they are partitioned. When the partition heals, one of them halts.
func TestOneRecoveredNodeHaltsAfterPartitionHeals(t *testing.T) {
	withCluster(t, nodestest.Config{AllowHalts: true}, func(t *testing.T, c *nodestest.Cluster) {
		c.AwaitLeader()
		disks := crashAndWipeAll(c)
		recoverFromDisk(t, c, "n1", disks["n1"], restoreTime)
		recoverFromDisk(t, c, "n3", disks["n3"], restoreTime.Add(time.Minute))
		c.Isolate("n1")
		c.StartNode("n1")
		c.StartNode("n3")
		c.Await("both to serve", func() bool { return isServingFunc(c, "n1")() && isServingFunc(c, "n3")() })
		c.Net().HealAll()
		c.Await("one to halt", func() bool { return len(c.HaltReasons()) > 0 })
		waitFor(c, 5*time.Second)
		assertOnlyNodeHalted(t, c, "n1")
	})
}

// A recovered cluster that has multiple voters again must not halt when it finds another recovered
// node. A node with pre-recovery data must not make a recovered node halt either.
func TestRebuiltClusterDoesNotHaltForRecoveredNode(t *testing.T) {
	withCluster(t, nodestest.Config{AllowHalts: true}, func(t *testing.T, c *nodestest.Cluster) {
		c.AwaitLeader()
		disks := crashAndWipeAll(c)
		recoverFromDisk(t, c, "n1", disks["n1"], restoreTime)
		c.SwapDisk("n3", disks["n3"])
		c.StartNode("n1")
		c.StartNode("n3")
		c.Await("it to serve", isServingFunc(c, "n1"))
		c.Crash("n3")
		require.NoError(t, c.Node("n1").AddVoter(t.Context(), "n2", c.Address("n2")))
		c.StartNode("n2")
		c.Await("two votes", func() bool { return len(votersKnownTo(c, "n1")) == 2 })
		require.Empty(t, c.HaltReasons())
		recoverFromDisk(t, c, "n3", disks["n3"], restoreTime.Add(time.Hour))
		c.StartNode("n3")
		c.Await("the other one to halt", func() bool { return len(c.HaltReasons()) > 0 })
		waitFor(c, 5*time.Second)
		assertOnlyNodeHalted(t, c, "n3")
	})
}

// Two nodes were recovered during a partition. The first cluster wins because it has multiple voters
// again, even though clients have seen a later epoch from the second.
func TestRestoreRaisesSurvivingClusterEpoch(t *testing.T) {
	withCluster(t, nodestest.Config{AllowHalts: true}, func(t *testing.T, c *nodestest.Cluster) {
		c.AwaitLeader()
		disks := crashAndWipeAll(c)
		recoverFromDisk(t, c, "n1", disks["n1"], restoreTime)
		later := recoverFromDisk(t, c, "n3", disks["n3"], restoreTime.Add(time.Minute))
		c.Isolate("n3")
		c.StartNode("n1")
		c.StartNode("n3")
		c.Await("both to serve", func() bool { return isServingFunc(c, "n1")() && isServingFunc(c, "n3")() })
		require.NoError(t, c.Node("n1").AddVoter(t.Context(), "n2", c.Address("n2")))
		c.StartNode("n2")
		c.Await("two votes", func() bool { return len(votersKnownTo(c, "n1")) == 2 })
		require.Empty(t, c.HaltReasons())
		c.Net().HealAll()
		c.Await("the other one to halt", func() bool { return len(c.HaltReasons()) > 0 })
		assertOnlyNodeHalted(t, c, "n3")
		assert.Contains(t, c.HaltReasons()[0], fmt.Sprintf("n3 has served in a later epoch (%d)", later.Epoch))

		restored := restoreFromDisk(t, c, "n1", crashAndWipeAll(c)["n1"], restoreTime.Add(time.Hour))
		assert.Greater(t, restored.Epoch, later.Epoch)
		assert.Greater(t, restored.FirstToken, later.FirstToken)
	})
}
