package raftcaveats

import (
	"os"
	"os/exec"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
	"lockstep/sim/disk"
)

// U5: a leader with a stalled disk keeps sending heartbeats, so it remains leader indefinitely without
// committing anything.
func TestU5_PlainLeaderKeepsLeadershipWithStalledDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 3)
		defer c.stop()
		c.start()
		n1 := c.nodes["n1"]
		n1.disk.Stall()
		committed := n1.raft.CommitIndex()
		n1.raft.Apply([]byte("waits"), 0)
		realClock.Sleep(10 * time.Minute)
		for _, n := range c.sortedNodes() {
			_, leader := n.raft.LeaderWithID()
			require.EqualValues(t, "n1", leader, "%s follows it", n.name)
		}
		require.Equal(t, committed, n1.raft.CommitIndex())
		n1.disk.ClearFaults()
	})
}

// TestU5_OursHaltsWhenItsDiskStalls runs the same scenario against raftwire.
func TestU5_OursHaltsWhenItsDiskStalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRaftwireCluster(t, 3)
		defer c.stop()
		c.start()
		n1 := c.nodes["n1"]
		start := realClock.Now()
		n1.disk.Stall()
		proposal := n1.raft.Propose([]byte("waits"))
		require.Contains(t, <-n1.haltReasonCh, "the disk is stalled")
		require.Equal(t, raftwire.DefaultConfig().DiskWriteTimeout, realClock.Since(start))
		n1.crash()
		_, _, err := proposal.Wait()
		require.ErrorIs(t, err, raftwire.ErrUnknownOutcome)
		require.NoError(t, c.waitForLeader().propose("meanwhile"))
		n1.disk.ClearFaults()
		n1.start()
		require.NoError(t, c.waitForLeader().propose("after"))
		c.requireAllApplied("after")
	})
}

// U8: a failed sync returns an error to the proposer, but the entry reaches the disk and is committed anyway.
func TestU8_PlainCommitsEntryReportedFailed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 3)
		defer c.stop()
		c.start()
		n1 := c.nodes["n1"]
		c.setRule(func(m plainRequest) deliveryAction { return deliveryAction{drop: m.from != "n1"} })
		n1.disk.FailSyncs()
		require.ErrorIs(t, n1.apply("told that it failed"), disk.ErrSync)
		n1.disk.ClearFaults()
		n1.disk.SetCrashKind(disk.CrashKeepsWrites)
		n1.disk.Crash()
		n1.restart()
		c.waitUntil("n1 leads again", func() bool { return n1.isLeader() && n1.apply("after") == nil })
		for _, n := range c.sortedNodes() {
			c.waitUntil("it has applied what came after", func() bool { return n.fsm.hasApplied("after") })
			require.True(t, n.fsm.hasApplied("told that it failed"))
		}
	})
}

// U8: a failed sync leaves entries in the log that Raft is unaware of, causing all later appends to fail.
func TestU8_PlainFollowerIsWedgedByOneFailedSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 3)
		defer c.stop()
		c.start()
		n1, n2, n3 := c.nodes["n1"], c.nodes["n2"], c.nodes["n3"]
		n1.disk.FailSyncs()
		require.ErrorIs(t, n1.apply("told that it failed"), disk.ErrSync)
		n1.disk.ClearFaults()
		require.NoError(t, c.waitForLeaderAmong(n2, n3).apply("after"))
		realClock.Sleep(10 * time.Minute)
		require.False(t, n1.fsm.hasApplied("after"))
		require.True(t, n3.fsm.hasApplied("after"))
	})
}

const childProcessEnvVar = "EDGES_CHILD"

// U8: Raft panics if it cannot write the term.
func TestU8_PlainPanicsWhenTheTermCannotBeWritten(t *testing.T) {
	if os.Getenv(childProcessEnvVar) != "" {
		c := newPlainCluster(t, 1)
		c.tuneConfig = func(cfg *raft.Config) {
			cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLeaseTimeout = shortTimeout, shortTimeout, shortTimeout
		}
		n1 := c.nodes["n1"]
		n1.start()
		require.NoError(t, n1.raft.BootstrapCluster(raft.Configuration{
			Servers: []raft.Server{{ID: "n1", Address: "n1"}},
		}).Error())
		n1.disk.FailSyncs()
		<-realClock.After(time.Minute)
		return
	}
	child := exec.CommandContext(t.Context(), os.Args[0], "-test.run", "^"+t.Name()+"$")
	child.Env = append(os.Environ(), childProcessEnvVar+"=1")
	out, err := child.CombinedOutput()
	require.Error(t, err)
	require.Contains(t, string(out), "panic: failed to save current term")
}

// Store errors must never reach Raft. The proposer gets either an unknown outcome or no response.
func TestU8_OursHaltsOnFailedSyncWithUnknownOutcome(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRaftwireCluster(t, 3)
		defer c.stop()
		c.start()
		n1 := c.nodes["n1"]
		n1.disk.FailSyncs()
		proposal := n1.raft.Propose([]byte("perhaps"))
		require.Contains(t, <-n1.haltReasonCh, "outcome is unknown")
		n1.crash()
		_, _, err := proposal.Wait()
		require.ErrorIs(t, err, raftwire.ErrUnknownOutcome)
		n1.disk.ClearFaults()
		require.NoError(t, c.waitForLeader().propose("meanwhile"))
		n1.start()
		require.NoError(t, c.waitForLeader().propose("after"))
		c.requireAllApplied("after")
	})
}

// TestU8_OursHaltsOnCorruptEntry damages a byte of an entry that a lagging follower needs.
func TestU8_OursHaltsOnCorruptEntry(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRaftwireClusterWithDisk(t, 1, disk.Config{})
		defer c.stop()
		c.start()
		n1 := c.nodes["n1"]
		for range 20 {
			require.NoError(t, n1.propose("something"))
		}
		n1.crash()
		halted := false
		for range 100 { // some bytes are unused or only hold timestamps
			require.NotEmpty(t, n1.disk.CorruptByte(disk.CorruptLog))
			halted = n1.startCorrupted()
			if halted {
				break
			}
			n1.crash()
		}
		require.True(t, halted)
	})
}
