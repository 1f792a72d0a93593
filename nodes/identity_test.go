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

// holdsStill checks that a client still holds its lock, that no other client can acquire it, and that
// fencing tokens keep increasing.
func holdsStill(t *testing.T, g *rawClient, path string, token uint64) {
	t.Helper()
	other := newRawClient(t, g.c, "somebody else", g.c.Leader())
	rejected := other.ops.Must(other.acquireFrame(path, 0, 0))
	require.NotNil(t, rejected.GetRejection(), "%v", rejected)
	require.Greater(t, other.acquire("/free").GetToken(), token)
}

// settle waits for d on the cluster's clock.
func settle(c *nodestest.Cluster, d time.Duration) { <-c.Clocks().Mono.After(d) }

func TestBootstrapWithMemberOfRunningCluster(t *testing.T) {
	for _, lists := range [][]string{{"n1", "n4", "n5"}, {"n3", "n4", "n5"}, {"n1", "n2", "n4", "n5", "n6"}, {"n2", "n4"}} {
		t.Run(fmt.Sprint(lists), func(t *testing.T) {
			inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
				g := newRawClient(t, c, "holder", c.Leader())
				token := g.acquire("/held").GetToken()
				id := c.Node("n1").Status().GetClusterId()
				require.Len(t, id, 32)
				var foreign []string
				for _, name := range lists {
					if c.Has(name) {
						continue
					}
					foreign = append(foreign, name)
					c.Prepare(nodestest.Extra{Host: name, Members: lists})
				}
				for _, name := range foreign {
					c.Restart(name)
					c.StartInit(name)
				}
				settle(c, 5*time.Second)
				holdsStill(t, g, "/held", token)
				for _, name := range foreign {
					require.ErrorContains(t, c.Node(name).Ready(), "which is already running", name)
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
		list []string
		says string
	}{
		"wiped, alone":          {[]string{"n3"}, "members replace n3"},
		"wiped, with new nodes": {[]string{"n3", "n4", "n5"}, "members replace n3"},
		"at another's address":  {[]string{"n6", "n4", "n5"}, "which is already running"},
		"there alone":           {[]string{"n6"}, "which is already running"},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, nodestest.Config{}, func(t *testing.T, cluster *nodestest.Cluster) {
				leader := cluster.Leader()
				if leader == "n3" {
					require.NoError(t, cluster.Node("n3").TransferLeadership(t.Context(), "n1"))
					leader = cluster.Leader()
				}
				g := newRawClient(t, cluster, "holder", leader)
				token := g.acquire("/held").GetToken()
				require.NoError(t, cluster.Node(leader).AddReplica(t.Context(), "n7", "n6:1"))
				cluster.Crash("n3")
				settle(cluster, time.Second)
				for _, host := range c.list {
					cluster.Prepare(nodestest.Extra{Host: host, Members: c.list})
				}
				for _, host := range c.list {
					cluster.Restart(host)
				}
				settle(cluster, 6*time.Second)
				assert.Contains(t, cluster.Node(c.list[0]).InitCluster(t.Context()).GetDetail(), "already exists")
				require.ErrorContains(t, cluster.Node(c.list[0]).Ready(), c.says)
				assert.Empty(t, cluster.Node(c.list[0]).Status().GetClusterId())
				holdsStill(t, g, "/held", token)
			})
		})
	}
}

// Nodes crash at arbitrary points during bootstrap and restart, possibly with an empty disk. At most
// one cluster may form, and exactly one must form if no disk was lost.
func TestCrashesDuringTheFormation(t *testing.T) {
	for _, wiped := range []bool{false, true} {
		t.Run(fmt.Sprintf("wiped %v", wiped), func(t *testing.T) {
			formed := 0
			for at := time.Duration(0); at < 400*time.Millisecond; at += 5 * time.Millisecond {
				crashed := []string{"n1", "n2", "n3"}[:1+at/(5*time.Millisecond)%3]
				inCluster(t, nodestest.Config{Latency: 10 * time.Millisecond, Seed: uint64(at)}, func(t *testing.T, c *nodestest.Cluster) {
					settle(c, at)
					for _, name := range crashed {
						c.Crash(name)
					}
					if wiped {
						c.Exchange(crashed[0], nil)
					}
					for _, name := range crashed {
						c.Restart(name)
					}
					c.StartInit("n2") // the operator retries, and reaches another node
					settle(c, 10*time.Second)
					ids := make(map[string]bool)
					for _, name := range c.Names() {
						if id := c.Node(name).Status().GetClusterId(); id != "" {
							ids[id] = true
						}
					}
					require.LessOrEqual(t, len(ids), 1, "at %v: %v", at, ids)
					if c.Leading() != "" {
						formed++
					}
					require.True(t, wiped || c.Leading() != "", "at %v no cluster was formed: %v", at, c.Node("n1").Ready())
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
			inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
				g := newRawClient(t, c, "holder", c.Leader())
				token := g.acquire("/held").GetToken()
				victims := c.Followers()[:wiped]
				for _, name := range victims {
					c.Crash(name)
					c.Exchange(name, nil)
				}
				for _, name := range victims {
					c.Restart(name)
				}
				settle(c, 5*time.Second)
				for _, name := range victims {
					require.ErrorContains(t, c.Node(name).Ready(), "lockstep members replace "+name)
					assert.Empty(t, c.Node(name).Members())
				}
				if wiped == 1 {
					holdsStill(t, g, "/held", token)
					return
				}
				assert.Empty(t, c.Leading(), "one of three disks is no quorum")
			})
		})
	}
}

func TestReplacedDiskBecomesAVoter(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "holder", c.Leader())
		token := g.acquire("/held").GetToken()
		victim := c.Followers()[0]
		leader := c.Node(c.Leader())
		require.ErrorContains(t, leader.Replace(t.Context(), victim), "does not need to be replaced")
		c.Crash(victim)
		c.Exchange(victim, nil)
		c.Restart(victim)
		settle(c, 3*time.Second)
		require.NoError(t, leader.Replace(t.Context(), victim))
		c.Await("the new disk has a vote", func() bool {
			for _, m := range leader.Members() {
				if m.Node == victim {
					return m.Voter && m.Disk != "" && !m.Joining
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
		settle(c, 5*time.Second)
		holdsStill(t, g, "/held", token)
	})
}

func TestStaleDiskCopiesHalt(t *testing.T) {
	for name, restarts := range map[string]bool{"copied before a start": true, "copied while it ran": false} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, nodestest.Config{Halts: true}, func(t *testing.T, c *nodestest.Cluster) {
				g := newRawClient(t, c, "holder", c.Leader())
				victim := c.Followers()[0]
				if restarts {
					c.Crash(victim)
				}
				old := c.Store(victim).Clone()
				if restarts {
					c.Restart(victim)
					c.Await("it is back", func() bool { return c.Node(victim).Ready() == nil })
				} else {
					g.acquire("/held")
					settle(c, time.Second)
				}
				c.Crash(victim)
				c.Exchange(victim, old)
				c.Restart(victim)
				c.Await("it halts", func() bool { return len(c.Halts()) > 0 })
				assert.Contains(t, c.Halts()[0], "is an old copy")
				assert.Contains(t, c.Halts()[0], "lockstep members replace "+victim)
			})
		})
	}
}

// A supervisor may restart a halted node any number of times.
func TestStaleCopiesRejectedAcrossRestarts(t *testing.T) {
	inCluster(t, nodestest.Config{Halts: true}, func(t *testing.T, c *nodestest.Cluster) {
		newRawClient(t, c, "holder", c.Leader()).acquire("/held")
		victim := c.Followers()[0]
		old := c.Store(victim).Clone()
		for range 3 {
			c.Crash(victim)
			c.Restart(victim)
			c.Await("it is back", func() bool { return c.Node(victim).Ready() == nil })
		}
		c.Crash(victim)
		c.Exchange(victim, old)
		c.Restart(victim)
		c.Await("it halts", func() bool { return len(c.Halts()) > 0 })
		c.Crash(victim)
		for range 10 {
			c.Restart(victim)
			settle(c, time.Second)
			require.ErrorIs(t, c.Node(victim).Ready(), nodes.ErrStopping)
			c.Crash(victim)
		}
	})
}

// A newly added node must reject a clone even though it does not know the other members' addresses yet.
func TestNewMemberRejectsClonedNode(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader := c.Node(c.Leader())
		original := c.Followers()[0]
		require.NoError(t, leader.AddReplica(t.Context(), "n4", "n4:1"))
		settle(c, time.Second)
		c.Prepare(nodestest.Extra{Host: "elsewhere", Node: original, KeepsAddress: true, Disk: c.Store(original).Clone()})
		c.Prepare(nodestest.Extra{Host: "n4"})
		c.Restart("n4")
		c.Await("the new member hears of the others", func() bool { return len(c.Node("n4").Members()) == 4 })
		c.Restart("elsewhere")
		settle(c, 5*time.Second)
		require.ErrorContains(t, c.Node("elsewhere").Ready(), "is already running at "+c.Address(original))
		require.NoError(t, c.Node(original).Ready(), "the original goes on")
	})
}

// A node that temporarily cannot reach the original must not accept the copy, because that would
// permanently lock out the original.
func TestDiskCopyCannotReplacePartitionedNode(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		leader, original := c.Leader(), c.Followers()[0]
		c.Prepare(nodestest.Extra{Host: "elsewhere", Node: original, KeepsAddress: true, Disk: c.Store(original).Clone()})
		c.Net().Partition(leader, original)
		c.Restart("elsewhere")
		settle(c, 2*time.Second)
		c.Crash("elsewhere")
		c.Net().Heal(leader, original)
		settle(c, 10*time.Second)
		require.NoError(t, c.Node(original).Ready())
	})
}

func TestDiskCopyCannotReplaceDisconnectedNode(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		original := c.Followers()[0]
		c.Prepare(nodestest.Extra{Host: "elsewhere", Node: original, KeepsAddress: true, Disk: c.Store(original).Clone()})
		c.Restart("elsewhere")
		for range 100 {
			for _, other := range c.Names() {
				c.Net().CutConnections(original, other)
			}
			settle(c, 40*time.Millisecond)
		}
		settle(c, 10*time.Second)
		require.NoError(t, c.Node(original).Ready())
		require.ErrorContains(t, c.Node("elsewhere").Ready(), "is already running at "+c.Address(original))
	})
}

func TestClonedNodeIsRejected(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "holder", c.Leader())
		token := g.acquire("/held").GetToken()
		original := c.Followers()[0]
		c.Prepare(nodestest.Extra{Host: "elsewhere", Node: original, KeepsAddress: true, Disk: c.Store(original).Clone()})
		c.Restart("elsewhere")
		settle(c, 5*time.Second)
		require.ErrorContains(t, c.Node("elsewhere").Ready(), "is already running at "+c.Address(original))
		require.NoError(t, c.Node(original).Ready(), "the original goes on")
		holdsStill(t, g, "/held", token)
	})
}

// A node briefly starts with the wrong disk. A clone running elsewhere must not take its place.
func TestCopyCannotReplaceUnmountedDisk(t *testing.T) {
	for _, foreign := range []bool{false, true} {
		t.Run(fmt.Sprint("disk of another cluster: ", foreign), func(t *testing.T) {
			inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
				original := c.Followers()[0]
				own := c.Store(original)
				c.Prepare(nodestest.Extra{Host: "elsewhere", Node: original, KeepsAddress: true, Disk: own.Clone()})
				c.Crash(original)
				c.Exchange(original, nil)
				if foreign {
					c.Prepare(nodestest.Extra{Host: "alone", Node: original, KeepsAddress: true, Members: []string{"alone"}})
					c.Restart("alone")
					c.StartInit("alone")
					settle(c, 5*time.Second)
					require.NoError(t, c.Node("alone").Ready())
					c.Crash("alone")
					c.Exchange(original, c.Store("alone"))
				}
				c.Restart(original)
				c.Restart("elsewhere")
				settle(c, 2*time.Second)
				require.Error(t, c.Node("elsewhere").Ready())
				c.Crash(original)
				c.Exchange(original, own)
				c.Restart(original)
				settle(c, 10*time.Second)
				require.NoError(t, c.Node(original).Ready())
				require.ErrorContains(t, c.Node("elsewhere").Ready(), "is already running at "+c.Address(original))
			})
		})
	}
}

// A disk has moved to another machine, and the old machine is still running with an empty one.
func TestMovedDiskIsAcceptedBesideAnEmptyOne(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		moved := c.Followers()[0]
		c.Crash(moved)
		c.Prepare(nodestest.Extra{Host: "elsewhere", Node: moved, KeepsAddress: true, Disk: c.Store(moved).Clone()})
		c.Exchange(moved, nil)
		c.Restart(moved)
		c.Restart("elsewhere")
		settle(c, 20*time.Second)
		require.NoError(t, c.Node("elsewhere").Ready())
	})
}
