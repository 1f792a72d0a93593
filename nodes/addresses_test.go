package nodes_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/health"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
)

// startDiskCopies starts a copy of each node's disk on the host "new-NODE", with updated addresses.
func startDiskCopies(c *nodestest.Cluster, names ...string) {
	for _, name := range names {
		c.PrepareNode(nodestest.NodeSpec{Host: "new-" + name, Node: name, Disk: c.Store(name).Clone()})
	}
	for _, name := range names {
		c.StartNode("new-" + name)
	}
}

// moveNodesToNewHosts is like startDiskCopies, but stops the original nodes first and waits until
// the cluster has stored the new addresses.
func moveNodesToNewHosts(c *nodestest.Cluster, names ...string) {
	for _, name := range names {
		c.Crash(name)
	}
	startDiskCopies(c, names...)
	for _, name := range names {
		c.Await("the new address of "+name, func() bool {
			return memberOnLeader(c, name).Address == c.Address("new-"+name) && c.Node("new-"+name).CheckReadiness() == nil
		})
	}
}

func TestHalfOfVotersCanChangeAddressAutomatically(t *testing.T) {
	for _, size := range []int{2, 3, 5} {
		withCluster(t, nodestest.Config{NodeCount: size}, func(t *testing.T, c *nodestest.Cluster) {
			waitFor(c, 10*time.Second)
			moveNodesToNewHosts(c, c.Names()[:size/2]...)
			waitFor(c, 30*time.Second)
			assert.Empty(t, c.Node(c.AwaitLeader()).SplitBrainFindings())
		})
	}
}

func TestMajorityAtNewAddressesDoesNotServe(t *testing.T) {
	for _, test := range []struct{ size, moved int }{{3, 3}, {3, 2}, {5, 3}} {
		t.Run(fmt.Sprint(test.moved, " of ", test.size), func(t *testing.T) {
			withCluster(t, nodestest.Config{NodeCount: test.size}, func(t *testing.T, c *nodestest.Cluster) {
				waitFor(c, 10*time.Second)
				moved := c.Names()[:test.moved]
				for _, name := range moved {
					c.Crash(name)
				}
				startDiskCopies(c, moved...)
				for _, name := range moved { // a restart must not clear the move
					waitFor(c, time.Minute)
					require.Empty(t, c.CurrentLeader())
					require.ErrorContains(t, c.Node("new-"+name).CheckReadiness(), "lockstepd recover")
					c.Crash("new-" + name)
					c.StartNode("new-" + name)
				}
				for _, name := range moved {
					c.Crash("new-" + name)
					c.StartNode(name)
				}
				waitFor(c, 20*time.Second)
				for _, name := range moved {
					require.NoError(t, c.Node(name).CheckReadiness(), "the copies must not invalidate the original disks")
				}
			})
		})
	}
}

// The nodes advertise new names, but still reach each other at the stored ones.
func TestMajorityAdvertisingNewHostnamesDoesNotServe(t *testing.T) {
	renamed := map[string]bool{}
	rename := func(cfg *nodes.Config) {
		if renamed[cfg.Node] {
			cfg.Address, cfg.InitialMembers = "new-"+cfg.Address, nil
		}
	}
	withCluster(t, nodestest.Config{ConfigureNode: rename}, func(t *testing.T, c *nodestest.Cluster) {
		waitFor(c, 10*time.Second)
		renamed["n1"], renamed["n2"] = true, true
		c.Crash("n1")
		c.Crash("n2")
		c.StartNode("n1")
		c.StartNode("n2")
		waitFor(c, time.Minute)
		require.Empty(t, c.CurrentLeader())
	})
}

func TestSingleVoterAddressChangeRequiresSetAddress(t *testing.T) {
	withCluster(t, nodestest.Config{NodeCount: 1}, func(t *testing.T, c *nodestest.Cluster) {
		c.AwaitLeader()
		c.Crash("n1")
		startDiskCopies(c, "n1")
		require.ErrorAs(t, c.AwaitExit("new-n1"), new(*nodes.AddressMismatchError))
		c.StartNode("n1")
		require.NoError(t, c.Node(c.AwaitLeader()).SetAddress(t.Context(), "n1", c.Address("new-n1"), false /* force */))
		assert.True(t, c.Node("n1").HealthProblems().HasCode(health.AddressUnreachable))
		moveNodesToNewHosts(c, "n1")
		c.StartNode("n1")
		require.ErrorAs(t, c.AwaitExit("n1"), new(*nodes.AddressMismatchError), "the disk that was left behind")
	})
}

func TestSetAddressDoesNotAdmitCopiesOfRunningNodes(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		names := c.Names()
		for _, name := range names {
			require.NoError(t, c.Node(c.AwaitLeader()).SetAddress(t.Context(), name, c.Address("new-"+name), true /* force */))
		}
		waitFor(c, time.Second)
		startDiskCopies(c, names...)
		for _, name := range names {
			require.ErrorIs(t, c.AwaitExit("new-"+name), nodes.ErrDiskDisabled)
		}
	})
}

// Responding to a probe does not commit a voter to the copy, so it must not count as acceptance.
func TestRejectedCopyFormsNoQuorumInLaterPartition(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		waitFor(c, 10*time.Second)
		c.PrepareNode(nodestest.NodeSpec{Host: "new-n1", Node: "n1", Disk: c.Store("n1").Clone()})
		c.Net().Partition("new-n1", "n1")
		c.StartNode("new-n1")
		waitFor(c, 30*time.Second)
		c.Net().Partition("new-n1", "n2")
		c.Net().Partition("n3", "n1")
		c.Net().Partition("n3", "n2")
		waitFor(c, time.Minute)
		require.Error(t, c.Node("new-n1").CheckReadiness())
		require.Error(t, c.Node("n3").CheckReadiness())
	})
}

func TestDiskCopyExitsOnceOriginalIsReachable(t *testing.T) {
	for _, unreachable := range [][]string{{"n1", "n2", "n3"}, {"n1"}} {
		withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
			waitFor(c, 10*time.Second)
			c.PrepareNode(nodestest.NodeSpec{Host: "new-n1", Node: "n1", Disk: c.Store("n1").Clone()})
			for _, name := range unreachable {
				c.Net().Partition("new-n1", name)
			}
			c.StartNode("new-n1")
			waitFor(c, 30*time.Second)
			c.Net().HealAll()
			require.ErrorIs(t, c.AwaitExit("new-n1"), nodes.ErrDiskDisabled)
		})
	}
}

func TestDisksLeftBehindAfterSetAddressFormNoQuorum(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		moved := []string{"n2", "n3"}
		for _, name := range moved {
			waitFor(c, 10*time.Second)
			require.NoError(t, c.Node(c.AwaitLeader()).SetAddress(t.Context(), name, c.Address("new-"+name), false /* force */))
			waitFor(c, time.Second)
			moveNodesToNewHosts(c, name)
		}
		c.StartNode("n2") // raises the start count, so that the disk no longer looks stale
		waitFor(c, 10*time.Second)
		c.Crash("n2")
		for _, name := range moved {
			for _, other := range []string{"n1", "new-n2", "new-n3"} {
				c.Net().Partition(name, other)
			}
			c.StartNode(name)
		}
		waitFor(c, time.Minute)
		for _, name := range moved {
			require.ErrorContains(t, c.Node(name).CheckReadiness(), "may be a copy")
		}
	})
}

// A node that was added under a DNS name may advertise its IP address instead.
func TestNodeReachableAtStoredAddressRestartsWithMajority(t *testing.T) {
	advertiseIP := func(cfg *nodes.Config) {
		if cfg.Node == "n4" {
			cfg.Address = "10.0.0.4:1"
		}
	}
	withCluster(t, nodestest.Config{NodeCount: 2, ConfigureNode: advertiseIP}, func(t *testing.T, c *nodestest.Cluster) {
		c.PrepareNode(nodestest.NodeSpec{Host: "n4"})
		c.StartNode("n4")
		require.NoError(t, c.Node(c.AwaitLeader()).AddVoter(t.Context(), "n4", c.Address("n4")))
		waitFor(c, 10*time.Second)
		c.Crash("n1")
		c.Crash("n4")
		c.StartNode("n4")
		waitFor(c, 20*time.Second)
		require.NoError(t, c.Node("n4").CheckReadiness())
	})
}

func TestNodeThatMissedSetAddressRestoresQuorum(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		waitFor(c, 10*time.Second)
		c.Crash("n1")
		require.NoError(t, c.Node(c.AwaitLeader()).SetAddress(t.Context(), "n1", c.Address("new-n1"), false /* force */))
		c.Crash("n2")
		waitFor(c, 10*time.Second)
		moveNodesToNewHosts(c, "n1")
	})
}

func TestStaleAdvertisedAddressDoesNotUndoSetAddress(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		waitFor(c, 10*time.Second)
		for _, name := range c.Names() {
			moveNodesToNewHosts(c, name)
			waitFor(c, 2*time.Second)
		}
		for _, address := range []string{c.Address("n2"), "planned:1"} {
			require.NoError(t, c.Node(c.AwaitLeader()).SetAddress(t.Context(), "n2", address, false /* force */))
			for _, host := range []string{"new-n1", "new-n2", "new-n3"} {
				waitFor(c, 20*time.Second)
				c.Crash(host)
				c.StartNode(host)
			}
			waitFor(c, time.Minute)
			assert.Equal(t, address, memberOnLeader(c, "n2").Address)
		}
	})
}

func TestCopiedClusterRejectedWhileOriginalRuns(t *testing.T) {
	for _, size := range []int{2, 3} {
		withCluster(t, nodestest.Config{NodeCount: size}, func(t *testing.T, c *nodestest.Cluster) {
			waitFor(c, 10*time.Second)
			names := c.Names()
			startDiskCopies(c, names...)
			waitFor(c, time.Minute)
			for _, name := range names {
				require.NoError(t, c.Node(name).CheckReadiness())
				require.ErrorIs(t, c.AwaitExit("new-"+name), nodes.ErrDiskDisabled)
			}
			for _, name := range names {
				c.Crash(name)
				c.StartNode("new-" + name)
				require.ErrorContains(t, c.AwaitExit("new-"+name), "is a copy", "also while the original is down")
			}
		})
	}
}
