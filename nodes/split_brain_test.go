package nodes_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes"
	"lockstep/nodes/nodestest"
	"lockstep/nodes/splitbrain"
	"lockstep/transport"
	"lockstep/transport/simnet"
)

// collectSplitBrainFindings returns the findings from all running nodes, formatted as "reporter kind node".
func collectSplitBrainFindings(c *nodestest.Cluster) (all []string) {
	for _, name := range c.Names() {
		if c.Node(name) == nil {
			continue
		}
		for _, f := range c.Node(name).SplitBrainFindings() {
			all = append(all, fmt.Sprintf("%s %s %s", name, f.Kind, f.Node))
		}
	}
	return all
}

// runForThreeDigestRounds waits long enough for a split brain to be detected, and runs the callback periodically
// while waiting.
func runForThreeDigestRounds(c *nodestest.Cluster, each func()) {
	clock := c.Clocks().Mono
	for began := clock.Now(); clock.Since(began) < 3*splitbrain.DetectionRoundInterval+time.Second; {
		each()
		waitFor(c, 100*time.Millisecond)
	}
}

// runIdleAndBusy runs a test twice, with a no-op workload and with one that writes to the log.
func runIdleAndBusy(t *testing.T, cfg nodestest.Config, test func(t *testing.T, c *nodestest.Cluster, work func())) {
	t.Helper()
	for name, busy := range map[string]bool{"idle": false, "busy": true} {
		t.Run(name, func(t *testing.T) {
			withCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
				clients := 0
				test(t, c, func() {
					if busy {
						clients++
						newRawClient(t, c, fmt.Sprint(clients, " guest"), c.AwaitLeader()).acquire(fmt.Sprint("/work/", clients))
					}
				})
			})
		})
	}
}

// acquirePermanentLease acquires a lease with no TTL, which writes exactly one log entry.
func acquirePermanentLease(t *testing.T, c *nodestest.Cluster, path string) {
	t.Helper()
	network, _ := c.NewClientHost("holder")
	response := nodestest.NewRawClient(t, c.Connect(network, c.AwaitLeader())).MustCall(&lockstepv1.ClientFrame{
		Body: &lockstepv1.ClientFrame_AcquireLease{AcquireLease: &lockstepv1.AcquireLease{
			Secret: append([]byte(path), testSecret...), Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE,
		}},
	})
	require.NotNil(t, response.GetLeased(), "%v", response)
	waitFor(c, time.Second)
}

func addReplica(t *testing.T, c *nodestest.Cluster, name string) {
	t.Helper()
	c.PrepareNode(nodestest.NodeSpec{Host: name})
	require.NoError(t, c.Node(c.AwaitLeader()).AddReplica(t.Context(), name, c.Address(name)))
	c.StartNode(name)
	c.Await("the replica", func() bool { return c.Node(name).CheckReadiness() == nil })
}

func TestSplitBrainOnDivergedReplica(t *testing.T) {
	runIdleAndBusy(t, nodestest.Config{Latency: 5 * time.Millisecond}, func(t *testing.T, c *nodestest.Cluster, work func()) {
		addReplica(t, c, "n4")
		acquirePermanentLease(t, c, "/misread")
		c.Crash("n4")
		nodestest.CorruptReplica(t, raftStoresOf(c.Store("n4")), "misread")
		work()
		c.StartNode("n4")
		runForThreeDigestRounds(c, work)
		runForThreeDigestRounds(c, func() {
			work()
			require.Equal(t, []string{
				"n1 diverged_replica n4", "n2 diverged_replica n4", "n3 diverged_replica n4",
				"n4 diverged_replica n1", "n4 diverged_replica n2", "n4 diverged_replica n3",
			}, collectSplitBrainFindings(c))
		})
		c.Crash("n4")
		runForThreeDigestRounds(c, work)
		require.Empty(t, collectSplitBrainFindings(c))
	})
}

func TestSplitBrainHasNoFalseAlarms(t *testing.T) {
	snapshots := func(cfg *nodes.Config) {
		cfg.SnapshotThreshold = 16
		cfg.TrailingLogs = 8
		cfg.SnapshotInterval = time.Second
	}
	runIdleAndBusy(t, nodestest.Config{Latency: 20 * time.Millisecond, ConfigureNode: snapshots},
		func(t *testing.T, c *nodestest.Cluster, work func()) {
			quiet := func(after string) {
				runForThreeDigestRounds(c, func() {
					work()
					require.Empty(t, collectSplitBrainFindings(c), "after %s", after)
				})
			}
			c.Node("n3").SetMaxClusterVersion(engine.MaxClusterVersion - 1)
			acquirePermanentLease(t, c, "/held")
			for _, name := range c.Names() {
				c.Crash(name)
				quiet("a crash")
				c.StartNode(name)
				quiet("a restart")
			}
			require.Equal(t, engine.MaxClusterVersion, c.Node("n1").ClusterVersion(), "the restarts were a rolling upgrade")

			disks := crashAndWipeAll(c)
			restoreFromDisk(t, c, "n1", disks["n1"], restoreTime)
			c.SwapDisk("n3", disks["n3"])
			for _, name := range c.Names() {
				c.StartNode(name)
			}
			quiet("a restore that one node has missed")
			c.Crash("n3")
			c.SwapDisk("n3", nil)
			c.StartNode("n3")
			c.Await("three votes", func() bool { return len(votersKnownTo(c, "n1")) == 3 })
			addReplica(t, c, "n4")
			quiet("new members")
		})
}

func TestStaleCopySplitBrainLastsUntilRepair(t *testing.T) {
	for restarts := range 3 {
		t.Run(fmt.Sprint(restarts, " restarts since the copy"), func(t *testing.T) {
			withCluster(t, nodestest.Config{AllowHalts: true}, func(t *testing.T, c *nodestest.Cluster) {
				leader, victim := c.AwaitLeader(), c.Followers()[0]
				acquirePermanentLease(t, c, "/before")
				old := c.Store(victim).Clone()
				acquirePermanentLease(t, c, "/after")
				for range restarts {
					c.Crash(victim)
					c.StartNode(victim)
					waitFor(c, time.Minute)
				}
				c.Crash(victim)
				own := c.SwapDisk(victim, old)
				c.StartNode(victim)
				c.Await("it halts", func() bool { return len(c.HaltReasons()) > 0 })
				c.Crash(victim)
				waitFor(c, time.Minute)
				require.Contains(t, collectSplitBrainFindings(c), leader+" copied_disk "+victim)

				if restarts == 0 {
					require.NoError(t, c.Node(leader).ReplaceDisk(t.Context(), victim))
				} else {
					c.SwapDisk(victim, own)
					c.StartNode(victim)
				}
				c.Await("the end of the report", func() bool { return len(collectSplitBrainFindings(c)) == 0 })
			})
		})
	}
}

func TestSplitBrainRequiresNodeCertificate(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		c.AwaitLeader()
		pretend := func(k *stolenKeyAttacker) {
			runForThreeDigestRounds(c, func() {
				rival, copied := k.forgeHandshake("n1"), k.forgeHandshake("n1")
				rival.ClusterId = "another"
				copied.DiskId = c.Node("n1").Members()[1].DiskID
				for _, intro := range []*lockstepv1.PeerHandshake{rival, copied} {
					for _, kind := range []lockstepv1.Hello_Kind{lockstepv1.Hello_KIND_PEER, lockstepv1.Hello_KIND_CLIENT} {
						conn := k.dial("n1")
						k.sendHello(conn, "n1", transport.PurposeHeartbeat, &lockstepv1.Hello{Kind: kind, Handshake: intro})
						conn.Close("done")
					}
				}
			})
		}
		for _, node := range []string{"n2", "n9"} {
			pretend(&stolenKeyAttacker{t, c, node, c.Net().AddHost("client as "+node, simnet.ClientIdentity(node))})
			require.Empty(t, collectSplitBrainFindings(c))
		}
		pretend(stealNodeKey(t, c, "n2"))
		require.Contains(t, collectSplitBrainFindings(c), "n1 copied_disk n2", "the same claims count with a node's key")
		pretend(stealNodeKey(t, c, "n9"))
		require.Equal(t, []string{"n1 rival_cluster n9"}, collectSplitBrainFindings(c))
	})
}
