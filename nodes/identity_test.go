package nodes_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

// requireLockStillHeld checks that a client still holds its lock, that no other client can acquire it, and that
// fencing tokens keep increasing.
func requireLockStillHeld(t *testing.T, g *rawClient, path string, token uint64) {
	t.Helper()
	other := newRawClient(t, g.cluster, "somebody else", g.cluster.AwaitLeader())
	rejected := other.opsStream.MustCall(other.acquireFrame(path, 0, 0))
	require.NotNil(t, rejected.GetRejection(), "%v", rejected)
	require.Greater(t, other.acquire("/free").GetToken(), token)
}

func waitFor(c *nodestest.Cluster, d time.Duration) { <-c.Clocks().Mono.After(d) }

func TestBootstrapWithMemberOfRunningCluster(t *testing.T) {
	for _, lists := range [][]string{{"n1", "n4", "n5"}, {"n3", "n4", "n5"}, {"n1", "n2", "n4", "n5", "n6"}, {"n2", "n4"}} {
		t.Run(fmt.Sprint(lists), func(t *testing.T) {
			withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
				g := newRawClient(t, c, "holder", c.AwaitLeader())
				token := g.acquire("/held").GetToken()
				id := c.Node("n1").Status().GetClusterId()
				require.Len(t, id, 32)
				var foreign []string
				for _, name := range lists {
					if c.HasNode(name) {
						continue
					}
					foreign = append(foreign, name)
					c.PrepareNode(nodestest.NodeSpec{Host: name, InitialMembers: lists})
				}
				for _, name := range foreign {
					c.StartNode(name)
					c.InitClusterAsync(name)
				}
				waitFor(c, 5*time.Second)
				requireLockStillHeld(t, g, "/held", token)
				for _, name := range foreign {
					require.ErrorContains(t, c.Node(name).CheckReadiness(), "which is already running", name)
					assert.Empty(t, c.Node(name).Status().GetClusterId())
				}
				assert.Equal(t, id, c.Node("n1").Status().GetClusterId())
			})
		})
	}
}

// An empty node at a member's address cannot find the cluster if its member list omits the other
// nodes. It relies on them to connect to it instead.
func TestWrongMemberListFormsNoSecondCluster(t *testing.T) {
	for name, c := range map[string]struct {
		list        []string
		wantMessage string
	}{
		"wiped, alone":          {[]string{"n3"}, "members replace n3"},
		"wiped, with new nodes": {[]string{"n3", "n4", "n5"}, "members replace n3"},
		"at another's address":  {[]string{"n6", "n4", "n5"}, "which is already running"},
		"there alone":           {[]string{"n6"}, "which is already running"},
	} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, nodestest.Config{}, func(t *testing.T, cluster *nodestest.Cluster) {
				leader := cluster.AwaitLeader()
				if leader == "n3" {
					require.NoError(t, cluster.Node("n3").TransferLeadership(t.Context(), "n1"))
					leader = cluster.AwaitLeader()
				}
				g := newRawClient(t, cluster, "holder", leader)
				token := g.acquire("/held").GetToken()
				require.NoError(t, cluster.Node(leader).AddReplica(t.Context(), "n7", "n6:1"))
				cluster.Crash("n3")
				waitFor(cluster, time.Second)
				for _, host := range c.list {
					cluster.PrepareNode(nodestest.NodeSpec{Host: host, InitialMembers: c.list})
				}
				for _, host := range c.list {
					cluster.StartNode(host)
				}
				waitFor(cluster, 6*time.Second)
				assert.Contains(t, cluster.Node(c.list[0]).InitCluster(t.Context()).GetDetail(), "already exists")
				require.ErrorContains(t, cluster.Node(c.list[0]).CheckReadiness(), c.wantMessage)
				assert.Empty(t, cluster.Node(c.list[0]).Status().GetClusterId())
				requireLockStillHeld(t, g, "/held", token)
			})
		})
	}
}

// Nodes crash at arbitrary points during bootstrap and restart, possibly with an empty disk. At most
// one cluster may form, and exactly one must form if no disk was lost.
func TestCrashesDuringBootstrapFormAtMostOneCluster(t *testing.T) {
	for _, wiped := range []bool{false, true} {
		t.Run(fmt.Sprintf("wiped %v", wiped), func(t *testing.T) {
			formed := 0
			for at := time.Duration(0); at < 400*time.Millisecond; at += 5 * time.Millisecond {
				crashed := []string{"n1", "n2", "n3"}[:1+at/(5*time.Millisecond)%3]
				withCluster(t, nodestest.Config{Latency: 10 * time.Millisecond, Seed: uint64(at)}, func(t *testing.T, c *nodestest.Cluster) {
					waitFor(c, at)
					for _, name := range crashed {
						c.Crash(name)
					}
					if wiped {
						c.SwapDisk(crashed[0], nil)
					}
					for _, name := range crashed {
						c.StartNode(name)
					}
					c.InitClusterAsync("n2") // the operator retries, and reaches another node
					waitFor(c, 10*time.Second)
					ids := make(map[string]bool)
					for _, name := range c.Names() {
						if id := c.Node(name).Status().GetClusterId(); id != "" {
							ids[id] = true
						}
					}
					require.LessOrEqual(t, len(ids), 1, "at %v: %v", at, ids)
					if c.CurrentLeader() != "" {
						formed++
					}
					require.True(t, wiped || c.CurrentLeader() != "", "at %v no cluster was formed: %v", at, c.Node("n1").CheckReadiness())
				})
			}
			assert.Positive(t, formed)
			t.Logf("%d of 80 clusters were formed", formed)
		})
	}
}

func TestWipedDisksAreRejected(t *testing.T) {
	for wiped := 1; wiped <= 2; wiped++ {
		t.Run(fmt.Sprint(wiped, " of 3"), func(t *testing.T) {
			withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
				g := newRawClient(t, c, "holder", c.AwaitLeader())
				token := g.acquire("/held").GetToken()
				victims := c.Followers()[:wiped]
				for _, name := range victims {
					c.Crash(name)
					c.SwapDisk(name, nil)
				}
				for _, name := range victims {
					c.StartNode(name)
				}
				waitFor(c, 5*time.Second)
				for _, name := range victims {
					require.ErrorContains(t, c.Node(name).CheckReadiness(), "lockstep members replace "+name)
					assert.Empty(t, c.Node(name).Members())
				}
				if wiped == 1 {
					requireLockStillHeld(t, g, "/held", token)
					return
				}
				assert.Empty(t, c.CurrentLeader(), "one of three disks is no quorum")
			})
		})
	}
}

func TestReplacedDiskBecomesAVoter(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "holder", c.AwaitLeader())
		token := g.acquire("/held").GetToken()
		victim := c.Followers()[0]
		leader := c.Node(c.AwaitLeader())
		require.ErrorContains(t, leader.ReplaceDisk(t.Context(), victim), "does not need to be replaced")
		c.Crash(victim)
		c.SwapDisk(victim, nil)
		c.StartNode(victim)
		waitFor(c, 3*time.Second)
		require.NoError(t, leader.ReplaceDisk(t.Context(), victim))
		c.Await("the new disk has a vote", func() bool {
			for _, m := range leader.Members() {
				if m.Node == victim {
					return m.IsVoter && m.DiskID != "" && !m.IsJoining
				}
			}
			return false
		})
		// The victim counts toward the quorum again.
		for _, name := range c.Followers() {
			if name != victim {
				c.Crash(name)
			}
		}
		waitFor(c, 5*time.Second)
		requireLockStillHeld(t, g, "/held", token)
	})
}

func TestStaleDiskCopiesHalt(t *testing.T) {
	for name, restarts := range map[string]bool{"copied before a start": true, "copied while it ran": false} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, nodestest.Config{AllowHalts: true}, func(t *testing.T, c *nodestest.Cluster) {
				g := newRawClient(t, c, "holder", c.AwaitLeader())
				victim := c.Followers()[0]
				if restarts {
					c.Crash(victim)
				}
				old := c.Store(victim).Clone()
				if restarts {
					c.StartNode(victim)
					c.Await("it is back", func() bool { return c.Node(victim).CheckReadiness() == nil })
				} else {
					g.acquire("/held")
					waitFor(c, time.Second)
				}
				c.Crash(victim)
				c.SwapDisk(victim, old)
				c.StartNode(victim)
				c.Await("it halts", func() bool { return len(c.HaltReasons()) > 0 })
				assert.Contains(t, c.HaltReasons()[0], "is an old copy")
				assert.Contains(t, c.HaltReasons()[0], "lockstep members replace "+victim)
			})
		})
	}
}

// A supervisor may restart a halted node any number of times.
func TestStaleCopiesRejectedAcrossRestarts(t *testing.T) {
	withCluster(t, nodestest.Config{AllowHalts: true}, func(t *testing.T, c *nodestest.Cluster) {
		newRawClient(t, c, "holder", c.AwaitLeader()).acquire("/held")
		victim := c.Followers()[0]
		old := c.Store(victim).Clone()
		for range 3 {
			c.Crash(victim)
			c.StartNode(victim)
			c.Await("it is back", func() bool { return c.Node(victim).CheckReadiness() == nil })
		}
		c.Crash(victim)
		c.SwapDisk(victim, old)
		c.StartNode(victim)
		c.Await("it halts", func() bool { return len(c.HaltReasons()) > 0 })
		c.Crash(victim)
		for range 10 {
			c.StartNode(victim)
			waitFor(c, time.Second)
			require.ErrorIs(t, c.Node(victim).CheckReadiness(), nodes.ErrNotRunning)
			c.Crash(victim)
		}
	})
}

// A newly added node must reject a clone even though it does not know the other members' addresses yet.
func TestNewMemberRejectsClonedNode(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.Node(c.AwaitLeader())
		original := c.Followers()[0]
		require.NoError(t, leader.AddReplica(t.Context(), "n4", "n4:1"))
		waitFor(c, time.Second)
		c.PrepareNode(nodestest.NodeSpec{Host: "elsewhere", Node: original, UsesOriginalAddress: true, Disk: c.Store(original).Clone()})
		c.PrepareNode(nodestest.NodeSpec{Host: "n4"})
		c.StartNode("n4")
		c.Await("the new member hears of the others", func() bool { return len(c.Node("n4").Members()) == 4 })
		c.StartNode("elsewhere")
		waitFor(c, 5*time.Second)
		require.ErrorContains(t, c.Node("elsewhere").CheckReadiness(), "is already running at "+c.Address(original))
		require.NoError(t, c.Node(original).CheckReadiness(), "the original goes on")
	})
}

// A node that temporarily cannot reach the original must not accept the copy, because that would
// permanently lock out the original.
func TestDiskCopyCannotReplacePartitionedNode(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, original := c.AwaitLeader(), c.Followers()[0]
		c.PrepareNode(nodestest.NodeSpec{Host: "elsewhere", Node: original, UsesOriginalAddress: true, Disk: c.Store(original).Clone()})
		c.Net().Partition(leader, original)
		c.StartNode("elsewhere")
		waitFor(c, 2*time.Second)
		c.Crash("elsewhere")
		c.Net().Heal(leader, original)
		waitFor(c, 10*time.Second)
		require.NoError(t, c.Node(original).CheckReadiness())
	})
}

func TestDiskCopyCannotReplaceDisconnectedNode(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		original := c.Followers()[0]
		c.PrepareNode(nodestest.NodeSpec{Host: "elsewhere", Node: original, UsesOriginalAddress: true, Disk: c.Store(original).Clone()})
		c.StartNode("elsewhere")
		for range 100 {
			for _, other := range c.Names() {
				c.Net().CutConnections(original, other)
			}
			waitFor(c, 40*time.Millisecond)
		}
		waitFor(c, 10*time.Second)
		require.NoError(t, c.Node(original).CheckReadiness())
		require.ErrorContains(t, c.Node("elsewhere").CheckReadiness(), "is already running at "+c.Address(original))
	})
}

func TestClonedNodeIsRejected(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "holder", c.AwaitLeader())
		token := g.acquire("/held").GetToken()
		original := c.Followers()[0]
		c.PrepareNode(nodestest.NodeSpec{Host: "elsewhere", Node: original, UsesOriginalAddress: true, Disk: c.Store(original).Clone()})
		c.StartNode("elsewhere")
		waitFor(c, 5*time.Second)
		require.ErrorContains(t, c.Node("elsewhere").CheckReadiness(), "is already running at "+c.Address(original))
		require.NoError(t, c.Node(original).CheckReadiness(), "the original goes on")
		requireLockStillHeld(t, g, "/held", token)
	})
}

// A node briefly starts with the wrong disk. A clone running elsewhere must not take its place.
func TestCopyCannotReplaceUnmountedDisk(t *testing.T) {
	for _, foreign := range []bool{false, true} {
		t.Run(fmt.Sprint("disk of another cluster: ", foreign), func(t *testing.T) {
			withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
				original := c.Followers()[0]
				own := c.Store(original)
				c.PrepareNode(nodestest.NodeSpec{Host: "elsewhere", Node: original, UsesOriginalAddress: true, Disk: own.Clone()})
				c.Crash(original)
				c.SwapDisk(original, nil)
				if foreign {
					c.PrepareNode(nodestest.NodeSpec{Host: "alone", Node: original, UsesOriginalAddress: true, InitialMembers: []string{"alone"}})
					c.StartNode("alone")
					c.InitClusterAsync("alone")
					waitFor(c, 5*time.Second)
					require.NoError(t, c.Node("alone").CheckReadiness())
					c.Crash("alone")
					c.SwapDisk(original, c.Store("alone"))
				}
				c.StartNode(original)
				c.StartNode("elsewhere")
				waitFor(c, 2*time.Second)
				require.Error(t, c.Node("elsewhere").CheckReadiness())
				c.Crash(original)
				c.SwapDisk(original, own)
				c.StartNode(original)
				waitFor(c, 10*time.Second)
				require.NoError(t, c.Node(original).CheckReadiness())
				require.ErrorContains(t, c.Node("elsewhere").CheckReadiness(), "is already running at "+c.Address(original))
			})
		})
	}
}

// A disk has moved to another machine, and the old machine is still running with an empty one.
func TestMovedDiskJoinsWhileOldHostRunsEmpty(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		moved := c.Followers()[0]
		c.Crash(moved)
		c.PrepareNode(nodestest.NodeSpec{Host: "elsewhere", Node: moved, UsesOriginalAddress: true, Disk: c.Store(moved).Clone()})
		c.SwapDisk(moved, nil)
		c.StartNode(moved)
		c.StartNode("elsewhere")
		waitFor(c, 20*time.Second)
		require.NoError(t, c.Node("elsewhere").CheckReadiness())
	})
}
