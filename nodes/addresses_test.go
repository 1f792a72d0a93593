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

// startCopies starts a copy of each node's disk on the host "new-NODE", with updated addresses.
func startCopies(c *nodestest.Cluster, names ...string) {
	for _, name := range names {
		c.Prepare(nodestest.Extra{Host: "new-" + name, Node: name, Disk: c.Store(name).Clone()})
	}
	for _, name := range names {
		c.Restart("new-" + name)
	}
}

// moveNodes is like startCopies, but stops the original nodes first and waits until the cluster has stored
// the new addresses.
func moveNodes(c *nodestest.Cluster, names ...string) {
	for _, name := range names {
		c.Crash(name)
	}
	startCopies(c, names...)
	for _, name := range names {
		c.Await("the new address of "+name, func() bool {
			return memberOf(c, name).Address == c.Address("new-"+name) && c.Node("new-"+name).Ready() == nil
		})
	}
}

func TestUpToHalfOfVotersMoveWithoutOperator(t *testing.T) {
	for _, size := range []int{2, 3, 5} {
		inCluster(t, nodestest.Config{Nodes: size}, func(t *testing.T, c *nodestest.Cluster) {
			settle(c, 10*time.Second)
			moveNodes(c, c.Names()[:size/2]...)
			settle(c, 30*time.Second)
			assert.Empty(t, c.Node(c.Leader()).SplitBrain())
		})
	}
}

func TestMovedMajorityDoesNotServe(t *testing.T) {
	for _, test := range []struct{ size, moved int }{{3, 3}, {3, 2}, {5, 3}} {
		t.Run(fmt.Sprint(test.moved, " of ", test.size), func(t *testing.T) {
			inCluster(t, nodestest.Config{Nodes: test.size}, func(t *testing.T, c *nodestest.Cluster) {
				settle(c, 10*time.Second)
				moved := c.Names()[:test.moved]
				for _, name := range moved {
					c.Crash(name)
				}
				startCopies(c, moved...)
				for _, name := range moved { // a restart must not clear the move
					settle(c, time.Minute)
					require.Empty(t, c.Leading())
					require.ErrorContains(t, c.Node("new-"+name).Ready(), "lockstepd recover")
					c.Crash("new-" + name)
					c.Restart("new-" + name)
				}
				for _, name := range moved {
					c.Crash("new-" + name)
					c.Restart(name)
				}
				settle(c, 20*time.Second)
				for _, name := range moved {
					require.NoError(t, c.Node(name).Ready(), "the copies must not invalidate the original disks")
				}
			})
		})
	}
}

// The nodes advertise new names, but still reach each other at the stored ones.
func TestRenamedMajorityDoesNotServe(t *testing.T) {
	renamed := map[string]bool{}
	rename := func(cfg *nodes.Config) {
		if renamed[cfg.Node] {
			cfg.Address, cfg.Members = "new-"+cfg.Address, nil
		}
	}
	inCluster(t, nodestest.Config{Tune: rename}, func(t *testing.T, c *nodestest.Cluster) {
		settle(c, 10*time.Second)
		renamed["n1"], renamed["n2"] = true, true
		c.Crash("n1")
		c.Crash("n2")
		c.Restart("n1")
		c.Restart("n2")
		settle(c, time.Minute)
		require.Empty(t, c.Leading())
	})
}

func TestOnlyVoterMovesWithSetAddressOnly(t *testing.T) {
	inCluster(t, nodestest.Config{Nodes: 1}, func(t *testing.T, c *nodestest.Cluster) {
		c.Leader()
		c.Crash("n1")
		startCopies(c, "n1")
		require.ErrorAs(t, c.AwaitExit("new-n1"), new(*nodes.AddressError))
		c.Restart("n1")
		require.NoError(t, c.Node(c.Leader()).SetAddress(t.Context(), "n1", c.Address("new-n1"), false /* force */))
		assert.True(t, c.Node("n1").Problems().Has(health.AddressUnreachable))
		moveNodes(c, "n1")
		c.Restart("n1")
		require.ErrorAs(t, c.AwaitExit("n1"), new(*nodes.AddressError), "the disk that was left behind")
	})
}

func TestSetAddressDoesNotAdmitCopiesOfRunningNodes(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		names := c.Names()
		for _, name := range names {
			require.NoError(t, c.Node(c.Leader()).SetAddress(t.Context(), name, c.Address("new-"+name), true /* force */))
		}
		settle(c, time.Second)
		startCopies(c, names...)
		for _, name := range names {
			require.ErrorIs(t, c.AwaitExit("new-"+name), nodes.ErrOutdated)
		}
	})
}

// Responding to a probe does not commit a voter to the copy, so it must not count as acceptance.
func TestRejectedCopyFormsNoQuorumInLaterPartition(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		settle(c, 10*time.Second)
		c.Prepare(nodestest.Extra{Host: "new-n1", Node: "n1", Disk: c.Store("n1").Clone()})
		c.Net().Partition("new-n1", "n1")
		c.Restart("new-n1")
		settle(c, 30*time.Second)
		c.Net().Partition("new-n1", "n2")
		c.Net().Partition("n3", "n1")
		c.Net().Partition("n3", "n2")
		settle(c, time.Minute)
		require.Error(t, c.Node("new-n1").Ready())
		require.Error(t, c.Node("n3").Ready())
	})
}

func TestCopyFindsOriginalOnceItsNetworkIsUp(t *testing.T) {
	for _, unreachable := range [][]string{{"n1", "n2", "n3"}, {"n1"}} {
		inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
			settle(c, 10*time.Second)
			c.Prepare(nodestest.Extra{Host: "new-n1", Node: "n1", Disk: c.Store("n1").Clone()})
			for _, name := range unreachable {
				c.Net().Partition("new-n1", name)
			}
			c.Restart("new-n1")
			settle(c, 30*time.Second)
			c.Net().HealAll()
			require.ErrorIs(t, c.AwaitExit("new-n1"), nodes.ErrOutdated)
		})
	}
}

func TestDisksLeftBehindAfterSetAddressFormNoQuorum(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		moved := []string{"n2", "n3"}
		for _, name := range moved {
			settle(c, 10*time.Second)
			require.NoError(t, c.Node(c.Leader()).SetAddress(t.Context(), name, c.Address("new-"+name), false /* force */))
			settle(c, time.Second)
			moveNodes(c, name)
		}
		c.Restart("n2") // raises the start count, so that the disk no longer looks stale
		settle(c, 10*time.Second)
		c.Crash("n2")
		for _, name := range moved {
			for _, other := range []string{"n1", "new-n2", "new-n3"} {
				c.Net().Partition(name, other)
			}
			c.Restart(name)
		}
		settle(c, time.Minute)
		for _, name := range moved {
			require.ErrorContains(t, c.Node(name).Ready(), "may be a copy")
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
	inCluster(t, nodestest.Config{Nodes: 2, Tune: advertiseIP}, func(t *testing.T, c *nodestest.Cluster) {
		c.Prepare(nodestest.Extra{Host: "n4"})
		c.Restart("n4")
		require.NoError(t, c.Node(c.Leader()).Add(t.Context(), "n4", c.Address("n4")))
		settle(c, 10*time.Second)
		c.Crash("n1")
		c.Crash("n4")
		c.Restart("n4")
		settle(c, 20*time.Second)
		require.NoError(t, c.Node("n4").Ready())
	})
}

func TestNodeThatMissedSetAddressRestoresQuorum(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		settle(c, 10*time.Second)
		c.Crash("n1")
		require.NoError(t, c.Node(c.Leader()).SetAddress(t.Context(), "n1", c.Address("new-n1"), false /* force */))
		c.Crash("n2")
		settle(c, 10*time.Second)
		moveNodes(c, "n1")
	})
}

func TestStaleFilesDoNotUndoSetAddress(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		settle(c, 10*time.Second)
		for _, name := range c.Names() {
			moveNodes(c, name)
			settle(c, 2*time.Second)
		}
		for _, address := range []string{c.Address("n2"), "planned:1"} {
			require.NoError(t, c.Node(c.Leader()).SetAddress(t.Context(), "n2", address, false /* force */))
			for _, host := range []string{"new-n1", "new-n2", "new-n3"} {
				settle(c, 20*time.Second)
				c.Crash(host)
				c.Restart(host)
			}
			settle(c, time.Minute)
			assert.Equal(t, address, memberOf(c, "n2").Address)
		}
	})
}

func TestCopiedClusterRejectedWhileOriginalRuns(t *testing.T) {
	for _, size := range []int{2, 3} {
		inCluster(t, nodestest.Config{Nodes: size}, func(t *testing.T, c *nodestest.Cluster) {
			settle(c, 10*time.Second)
			names := c.Names()
			startCopies(c, names...)
			settle(c, time.Minute)
			for _, name := range names {
				require.NoError(t, c.Node(name).Ready())
				require.ErrorIs(t, c.AwaitExit("new-"+name), nodes.ErrOutdated)
			}
			for _, name := range names {
				c.Crash(name)
				c.Restart("new-" + name)
				require.ErrorContains(t, c.AwaitExit("new-"+name), "is a copy", "also while the original is down")
			}
		})
	}
}
