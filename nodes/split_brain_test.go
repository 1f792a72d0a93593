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

// splitBrains returns the findings from all running nodes, formatted as "reporter kind node".
func splitBrains(c *nodestest.Cluster) (all []string) {
	for _, name := range c.Names() {
		if c.Node(name) == nil {
			continue
		}
		for _, f := range c.Node(name).SplitBrain() {
			all = append(all, fmt.Sprintf("%s %s %s", name, f.Kind, f.Node))
		}
	}
	return all
}

// threeRounds waits long enough for a split brain to be detected, and runs the callback periodically
// while waiting.
func threeRounds(c *nodestest.Cluster, each func()) {
	clock := c.Clocks().Mono
	for began := clock.Now(); clock.Since(began) < 3*splitbrain.Interval+time.Second; {
		each()
		settle(c, 100*time.Millisecond)
	}
}

// idleAndBusy runs a test twice, with a no-op workload and with one that writes to the log.
func idleAndBusy(t *testing.T, cfg nodestest.Config, test func(t *testing.T, c *nodestest.Cluster, work func())) {
	t.Helper()
	for name, busy := range map[string]bool{"idle": false, "busy": true} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
				guests := 0
				test(t, c, func() {
					if busy {
						guests++
						newRawClient(t, c, fmt.Sprint(guests, " guest"), c.Leader()).acquire(fmt.Sprint("/work/", guests))
					}
				})
			})
		})
	}
}

// leaseForever acquires a lease with no TTL, which writes exactly one log entry.
func leaseForever(t *testing.T, c *nodestest.Cluster, path string) {
	t.Helper()
	network, _ := c.Client("holder")
	response := nodestest.NewCaller(t, c.Connect(network, c.Leader())).Must(&lockstepv1.ClientFrame{
		Body: &lockstepv1.ClientFrame_AcquireLease{AcquireLease: &lockstepv1.AcquireLease{
			Secret: append([]byte(path), secret...), Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE,
		}},
	})
	require.NotNil(t, response.GetLeased(), "%v", response)
	settle(c, time.Second)
}

func addReplica(t *testing.T, c *nodestest.Cluster, name string) {
	t.Helper()
	c.Prepare(nodestest.Extra{Host: name})
	require.NoError(t, c.Node(c.Leader()).AddReplica(t.Context(), name, c.Address(name)))
	c.Restart(name)
	c.Await("the replica", func() bool { return c.Node(name).Ready() == nil })
}

func TestSplitBrainOnDivergedReplica(t *testing.T) {
	idleAndBusy(t, nodestest.Config{Latency: 5 * time.Millisecond}, func(t *testing.T, c *nodestest.Cluster, work func()) {
		addReplica(t, c, "n4")
		leaseForever(t, c, "/misread")
		c.Crash("n4")
		nodestest.Diverge(t, storesOf(c.Store("n4")), "misread")
		work()
		c.Restart("n4")
		threeRounds(c, work)
		threeRounds(c, func() {
			work()
			require.Equal(t, []string{
				"n1 diverged_replica n4", "n2 diverged_replica n4", "n3 diverged_replica n4",
				"n4 diverged_replica n1", "n4 diverged_replica n2", "n4 diverged_replica n3",
			}, splitBrains(c))
		})
		c.Crash("n4")
		threeRounds(c, work)
		require.Empty(t, splitBrains(c))
	})
}

func TestSplitBrainHasNoFalseAlarms(t *testing.T) {
	snapshots := func(cfg *nodes.Config) {
		cfg.SnapshotThreshold = 16
		cfg.TrailingLogs = 8
		cfg.SnapshotInterval = time.Second
	}
	idleAndBusy(t, nodestest.Config{Latency: 20 * time.Millisecond, Tune: snapshots}, func(t *testing.T, c *nodestest.Cluster, work func()) {
		quiet := func(after string) {
			threeRounds(c, func() {
				work()
				require.Empty(t, splitBrains(c), "after %s", after)
			})
		}
		c.Node("n3").SetMaxClusterVersion(engine.MaxClusterVersion - 1)
		leaseForever(t, c, "/held")
		for _, name := range c.Names() {
			c.Crash(name)
			quiet("a crash")
			c.Restart(name)
			quiet("a restart")
		}
		require.Equal(t, engine.MaxClusterVersion, c.Node("n1").ClusterVersion(), "the restarts were a rolling upgrade")

		disks := lose(c)
		renew(t, c, "n1", disks["n1"], today)
		c.Exchange("n3", disks["n3"])
		for _, name := range c.Names() {
			c.Restart(name)
		}
		quiet("a restore that one node has missed")
		c.Crash("n3")
		c.Exchange("n3", nil)
		c.Restart("n3")
		c.Await("three votes", func() bool { return len(votersOf(c, "n1")) == 3 })
		addReplica(t, c, "n4")
		quiet("new members")
	})
}

func TestStaleCopySplitBrainLastsUntilRepair(t *testing.T) {
	for restarts := range 3 {
		t.Run(fmt.Sprint(restarts, " restarts since the copy"), func(t *testing.T) {
			inCluster(t, nodestest.Config{Halts: true}, func(t *testing.T, c *nodestest.Cluster) {
				leader, victim := c.Leader(), c.Followers()[0]
				leaseForever(t, c, "/before")
				old := c.Store(victim).Clone()
				leaseForever(t, c, "/after")
				for range restarts {
					c.Crash(victim)
					c.Restart(victim)
					settle(c, time.Minute)
				}
				c.Crash(victim)
				own := c.Exchange(victim, old)
				c.Restart(victim)
				c.Await("it halts", func() bool { return len(c.Halts()) > 0 })
				c.Crash(victim)
				settle(c, time.Minute)
				require.Contains(t, splitBrains(c), leader+" copied_disk "+victim)

				if restarts == 0 {
					require.NoError(t, c.Node(leader).Replace(t.Context(), victim))
				} else {
					c.Exchange(victim, own)
					c.Restart(victim)
				}
				c.Await("the end of the report", func() bool { return len(splitBrains(c)) == 0 })
			})
		})
	}
}

func TestSplitBrainRequiresNodeCertificate(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		c.Leader()
		pretend := func(k *key) {
			threeRounds(c, func() {
				rival, copied := k.claim("n1"), k.claim("n1")
				rival.ClusterId = "another"
				copied.DiskId = c.Node("n1").Members()[1].Disk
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
			pretend(&key{t, c, node, c.Net().Host("client as "+node, simnet.AsClient(node))})
			require.Empty(t, splitBrains(c))
		}
		pretend(steal(t, c, "n2"))
		require.Contains(t, splitBrains(c), "n1 copied_disk n2", "the same claims count with a node's key")
		pretend(steal(t, c, "n9"))
		require.Equal(t, []string{"n1 rival_cluster n9"}, splitBrains(c))
	})
}
