package raftwire_test

import (
	"fmt"
	"io"
	"strings"
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
	"lockstep/transport"
	"lockstep/transport/clocks"
	"lockstep/transport/simnet"
)

func snapshotOften(cfg *raftwire.Config) {
	cfg.SnapshotThreshold, cfg.SnapshotInterval, cfg.TrailingLogs = 20, time.Second, 5
}

func (c *testCluster) proposeMany(text string, count int) uint64 {
	c.t.Helper()
	var last uint64
	for i := range count {
		last = c.propose(fmt.Sprintf("%s %d", text, i))
	}
	return last
}

func TestLaggingFollowerGetsASnapshot(t *testing.T) {
	withTunedCluster(t, 3, snapshotOften, func(t *testing.T, c *testCluster) {
		lagging := c.anyFollower()
		behind := c.propose("before")
		lagging.crash()
		c.proposeMany("meanwhile", 100)
		leader := c.waitForLeader()
		c.waitUntil("the log begins later", func() bool { return leader.raft.Stats().FirstIndex > behind+1 })
		lagging.start()
		c.requireConverged(c.propose("after"))
		require.Equal(t, 1, lagging.machine.restoreCount)
		require.True(t, lagging.machine.hasApplied("meanwhile 99"))
		require.True(t, lagging.machine.hasApplied("before"), "a snapshot replaces, it does not add")
		stats := lagging.raft.Stats()
		require.EqualValues(t, 1, stats.SnapshotsReceived)
		require.Zero(t, stats.SnapshotsDiscarded)
		require.NotZero(t, stats.SnapshotIndex)

		// The node must restart from that snapshot and continue.
		lagging.crash()
		lagging.start()
		c.requireConverged(c.propose("once more"))
		require.True(t, lagging.machine.hasApplied("before"))
	})
}

func TestClusterRestartFromSnapshots(t *testing.T) {
	withTunedCluster(t, 3, snapshotOften, func(t *testing.T, c *testCluster) {
		c.proposeMany("value", 90)
		for _, n := range c.runningNodes() {
			c.waitUntil("a snapshot is there", func() bool { return n.raft.Stats().SnapshotIndex > 0 })
		}
		c.propose("last")
		for _, n := range c.runningNodes() {
			n.crash()
		}
		c.startAll()
		c.requireConverged(c.propose("again"))
		for _, n := range c.runningNodes() {
			require.Positive(t, n.machine.restoreCount)
			require.True(t, n.machine.hasApplied("value 0"))
			require.True(t, n.machine.hasApplied("last"))
		}
	})
}

func TestSnapshotOnDemand(t *testing.T) {
	withCluster(t, 1, func(t *testing.T, c *testCluster) {
		c.propose("x")
		r := c.waitForLeader().raft
		require.NoError(t, r.Snapshot(t.Context()))
		require.NotZero(t, r.Stats().SnapshotIndex)
	})
}

// A slow network can deliver a snapshot long after the follower has moved past it. Without the dispatcher, Raft
// would roll back the follower's state and, with this kind of log store, delete acknowledged entries.
func TestU9_DelayedSnapshotInstallIsIgnored(t *testing.T) {
	withTunedCluster(t, 3, snapshotOften, func(t *testing.T, c *testCluster) {
		c.proposeMany("old", 40)
		leader := c.waitForLeader()
		c.waitUntil("there is a snapshot", func() bool { return leader.raft.Stats().SnapshotIndex > 0 })
		meta, data := newestSnapshot(t, leader)
		last := c.proposeMany("acknowledged", 10)
		c.requireConverged(last)
		// Let the follower take any snapshot that is due, because that also truncates its log.
		clocks.AllMonotonic().Mono.Sleep(3 * time.Second)
		follower := c.anyFollower()
		before := follower.raft.Stats()
		require.Greater(t, before.LastIndex, meta.Index)

		out := leader.sendSnapshot(follower.name, leader.raft.Term(), meta, data)
		_, err := out.Read()
		require.NoError(t, err, "the request gets a response")
		after := follower.raft.Stats()
		require.EqualValues(t, 1, after.SnapshotsReceived)
		require.EqualValues(t, 1, after.SnapshotsDiscarded)
		require.GreaterOrEqual(t, after.LastIndex, before.LastIndex)
		require.Equal(t, before.FirstIndex, after.FirstIndex)
		require.GreaterOrEqual(t, follower.machine.lastIndex(), last)
		require.Zero(t, follower.machine.restoreCount)

		// The two followers must still have all entries after the leader crashes.
		leader.crash()
		for _, n := range c.runningNodes() {
			n.crash()
			n.start()
		}
		c.requireConverged(c.propose("after"))
		for _, n := range c.runningNodes() {
			for i := range 10 {
				require.True(t, n.machine.hasApplied(fmt.Sprintf("acknowledged %d", i)))
			}
		}
	})
}

// startBehindSnapshot starts a disconnected follower that is behind the leader's newest snapshot.
func (c *testCluster) startBehindSnapshot() (leader, lagging *testNode, meta *raft.SnapshotMeta, data []byte) {
	c.t.Helper()
	lagging = c.anyFollower()
	lagging.crash()
	c.proposeMany("meanwhile", 40)
	leader = c.waitForLeader()
	c.waitUntil("there is a snapshot", func() bool { return leader.raft.Stats().SnapshotIndex > 0 })
	meta, data = newestSnapshot(c.t, leader)
	c.isolate(lagging)
	lagging.start()
	return leader, lagging, meta, data
}

// requireInstallAborted checks that a truncated install fails with either Raft's error or a stream reset.
func requireInstallAborted(t *testing.T, read func() ([]byte, error)) {
	t.Helper()
	response, err := read()
	if err == nil {
		require.Contains(t, string(response), io.ErrUnexpectedEOF.Error())
		_, err = read()
	}
	require.ErrorIs(t, err, transport.ErrStreamReset)
}

func TestU9_InterruptedInstallHasNoEffect(t *testing.T) {
	withTunedCluster(t, 3, snapshotOften, func(t *testing.T, c *testCluster) {
		leader, lagging, meta, data := c.startBehindSnapshot()
		clocks.AllMonotonic().Mono.Sleep(10 * time.Second) // wait for the leader to drop its half-open connection
		c.net.Heal(leader.name, lagging.name)
		require.NoError(t, leader.peers.AwaitConnected(t.Context(), lagging.name))
		requireInstallAborted(t, leader.sendSnapshot(lagging.name, leader.raft.Term(), meta, data[:len(data)/2]).Read)
		c.net.HealAll()
		c.requireConverged(c.propose("after"))
	})
}

// A candidate starts receiving a snapshot, but both the sender and the leader disappear mid-transfer.
// The other two nodes must elect a new leader.
func TestU13_CandidateHasNoLeaderAfterSnapshot(t *testing.T) {
	withTunedCluster(t, 3, snapshotOften, func(t *testing.T, c *testCluster) {
		leader, lagging, meta, data := c.startBehindSnapshot()
		term := leader.raft.Term()
		sender := c.addNode("n4")
		sender.start()
		lagging.peers.SetMembers(map[string]string{sender.name: sender.name + ":1"})
		c.waitUntil("it is a candidate", func() bool { return lagging.raft.Stats().State == raftwire.StateCandidate })
		require.NoError(t, sender.peers.AwaitConnected(t.Context(), lagging.name))
		requireInstallAborted(t, sender.sendSnapshot(lagging.name, term, meta, data[:len(data)/2]).Read)
		node, _ := lagging.raft.Leader()
		require.Empty(t, node)
		sender.crash()
		leader.crash()
		_, addresses := c.members()
		lagging.peers.SetMembers(addresses)
		c.net.HealAll()
		require.Equal(t, term+1, c.waitForLeader().raft.Term(), "by the first vote")
		c.requireConverged(c.propose("after"))
	})
}

func TestU16_HeartbeatsDoNotWaitForASnapshot(t *testing.T) {
	withTunedCluster(t, 3, snapshotOften, func(t *testing.T, c *testCluster) {
		leader, lagging, meta, _ := c.startBehindSnapshot()
		term := leader.raft.Term()
		sender := c.addNode("n4")
		sender.start()
		lagging.peers.SetMembers(map[string]string{sender.name: sender.name + ":1"})
		c.waitUntil("it is a candidate", func() bool { return lagging.raft.Stats().State == raftwire.StateCandidate })
		require.NoError(t, sender.peers.AwaitConnected(t.Context(), lagging.name))
		unfinished := sender.sendFrames(lagging.name, transport.PurposeBulk, encodeInstallHeader(term, meta))
		defer unfinished.Stream.Reset()
		clocks.AllMonotonic().Mono.Sleep(time.Second)
		var response raft.AppendEntriesResponse
		require.NoError(t, sender.raft.Transport().AppendEntries(
			raft.ServerID(lagging.name), "", &raft.AppendEntriesRequest{Term: term}, &response))
		require.True(t, response.Success)
	})
}

func newestSnapshot(t *testing.T, n *testNode) (*raft.SnapshotMeta, []byte) {
	t.Helper()
	stores, closeStores := n.openStores()
	defer closeStores()
	kept, err := stores.Snapshots.List()
	require.NoError(t, err)
	meta, source, err := stores.Snapshots.Open(kept[0].ID)
	require.NoError(t, err)
	defer source.Close()
	data, err := io.ReadAll(source)
	require.NoError(t, err)
	return meta, data
}

func encodeInstallHeader(term uint64, meta *raft.SnapshotMeta) []byte {
	return raftwire.EncodeInstall(nil, &raft.InstallSnapshotRequest{
		SnapshotVersion: meta.Version, Term: term, LastLogIndex: meta.Index, LastLogTerm: meta.Term, Size: meta.Size,
		Configuration: raft.EncodeConfiguration(meta.Configuration), ConfigurationIndex: meta.ConfigurationIndex,
	})
}

// sendSnapshot sends a snapshot directly, bypassing the sender's Raft. If data is shorter than meta.Size,
// it omits the terminating empty frame.
func (n *testNode) sendSnapshot(to string, term uint64, meta *raft.SnapshotMeta, data []byte) interface{ Read() ([]byte, error) } {
	frames := [][]byte{encodeInstallHeader(term, meta), data}
	if int64(len(data)) == meta.Size {
		frames = append(frames, nil)
	}
	out := n.sendFrames(to, transport.PurposeBulk, frames...)
	if int64(len(data)) < meta.Size {
		require.NoError(n.cluster.t, out.Stream.CloseWrite())
	}
	return out
}

// An isolated leader appends entries beyond the index at which the other nodes take a snapshot. Raft
// installs that snapshot over the conflicting log but keeps the old last index, so the node would
// reject every append. It must halt at once, because the leader may take minutes to resend the snapshot.
func TestU4_RestartResolvesLogConflictWithSnapshot(t *testing.T) {
	withTunedCluster(t, 3, snapshotOften, func(t *testing.T, c *testCluster) {
		c.propose("common")
		old := c.waitForLeader()
		c.isolate(old)
		var lost []*raftwire.Proposal
		for i := range 200 {
			lost = append(lost, old.raft.Propose(fmt.Appendf(nil, "lost %d", i)))
		}
		for _, p := range lost {
			_, _, err := p.Wait()
			require.ErrorIs(t, err, raftwire.ErrUnknownOutcome)
		}
		c.proposeMany("kept", 60)
		leader := c.waitForLeader()
		for _, n := range c.runningNodes() {
			c.waitUntil("the log begins later", func() bool { return n == old || n.raft.Stats().FirstIndex > 30 })
		}
		require.Less(t, leader.raft.Stats().LastIndex, old.raft.Stats().LastIndex)
		// Restart so that the leader only has the compacted log. The previous leader would keep retrying
		// its original append to the isolated node.
		for _, n := range c.runningNodes() {
			if n != old {
				n.crash()
				n.start()
			}
		}
		c.net.HealAll()
		select {
		case reason := <-old.haltReasons:
			require.Contains(t, reason, "restart the node")
			require.Zero(t, old.raft.Stats().SnapshotsDiscarded, "the first snapshot must cause the halt")
			old.crash()
			old.start()
		case <-monoClock.After(time.Minute):
			require.FailNow(t, "neither healed nor halted", "%+v", old.raft.Stats())
		}
		c.requireConverged(c.propose("after"))
		require.True(t, old.machine.hasApplied("kept 0"))
		require.False(t, old.machine.hasApplied("lost 0"))
	})
}

// TestU4_LogConflictAfterSnapshotIsResolved creates a follower whose log begins right after its
// snapshot, with entries that the next leader does not have. Raft cannot find the snapshot's last
// entry in that log.
func TestU4_LogConflictAfterSnapshotIsResolved(t *testing.T) {
	withTunedCluster(t, 3, snapshotOften, func(t *testing.T, c *testCluster) {
		lagging := c.anyFollower()
		lagging.crash()
		c.proposeMany("kept", 60)
		leader := c.waitForLeader()
		for _, n := range c.runningNodes() {
			c.waitUntil("there is a snapshot of nearly all", func() bool { return n.raft.Stats().FirstIndex > 100 })
		}
		// The forged entry below must not collide with one that the leader has written in the same term.
		if err := leader.raft.Snapshot(t.Context()); err != nil {
			require.ErrorIs(t, err, raftwire.ErrNothingToSnapshot)
		}
		meta, data := newestSnapshot(t, leader)
		require.Equal(t, leader.raft.Stats().LastIndex, meta.Index)

		// The follower receives the snapshot and one entry from a leader that then disappears. A node
		// outside the configuration acts as that leader.
		c.isolate(lagging)
		lagging.start()
		outsider := c.addNode("n4")
		outsider.start()
		delete(c.nodes, outsider.name)
		defer outsider.stop()
		require.NoError(t, outsider.peers.AwaitConnected(t.Context(), lagging.name))
		term := leader.raft.Term()
		_, err := outsider.sendSnapshot(lagging.name, term, meta, data).Read()
		require.NoError(t, err)
		append1 := raftwire.EncodeAppend(nil, &raft.AppendEntriesRequest{
			Term: term, PrevLogEntry: meta.Index, PrevLogTerm: meta.Term,
			Entries: []*raft.Log{{Index: meta.Index + 1, Term: term, Data: []byte("never committed")}},
		})
		_, err = outsider.sendFrames(lagging.name, transport.PurposeRaft, append1).Read()
		require.NoError(t, err)
		require.Equal(t, meta.Index+1, lagging.raft.Stats().LastIndex)
		leader.crash()
		leader.start()
		c.propose("of a later term")
		c.net.HealAll()
		c.requireConverged(c.propose("after"))
		require.True(t, lagging.machine.hasApplied("kept 59"))
		require.False(t, lagging.machine.hasApplied("never committed"))
		require.Empty(t, lagging.haltReasons)
	})
}

func TestU20_FollowerCatchesUpAfterSlowSnapshot(t *testing.T) {
	withTunedCluster(t, 3, snapshotOften, func(t *testing.T, c *testCluster) {
		lagging := c.anyFollower()
		lagging.crash()
		c.proposeMany(strings.Repeat("x", 5000), 100)
		leader := c.waitForLeader()
		c.waitUntil("the log is compacted", func() bool { return leader.raft.Stats().FirstIndex > 100 })
		c.net.SetLink(leader.name, lagging.name, simnet.LinkQuality{Bandwidth: 100_000}) // five seconds per snapshot
		lagging.start()
		var last uint64
		for range 400 {
			last = c.propose("small")
			sleep(50 * time.Millisecond)
		}
		require.InDelta(t, last, lagging.machine.lastIndex(), 10, "the last commits may still be on their way")
		require.EqualValues(t, 1, lagging.raft.Stats().SnapshotsReceived)
		require.Greater(t, leader.raft.Stats().FirstIndex, last-100, "compaction must resume")
	})
}

func TestU21_DeferredCandidateHalts(t *testing.T) {
	withTunedCluster(t, 1, snapshotOften, func(t *testing.T, c *testCluster) {
		only := c.waitForLeader()
		only.stop()
		only.start()
		term := only.raft.Term()
		only.raft.DeferWithTimerRunning()
		sleep(10 * time.Second)
		require.Len(t, only.haltReasons, 1)
		require.Equal(t, term, only.raft.Term())
	})
}
