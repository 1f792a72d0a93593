package raftcaveats

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// takeSnapshot takes a snapshot and compacts the log. These tests avoid automatic snapshots, because their
// random timing would make the contents vary.
func (n *plainNode) takeSnapshot() {
	n.cluster.t.Helper()
	require.NoError(n.cluster.t, n.raft.Snapshot().Error())
}

func (n *plainNode) applyMany(text string, count int) {
	n.cluster.t.Helper()
	for i := range count {
		require.NoError(n.cluster.t, n.apply(fmt.Sprintf("%s %d", text, i)))
	}
}

func (n *plainNode) firstIndex() uint64 {
	n.cluster.t.Helper()
	first, err := n.log.FirstIndex()
	require.NoError(n.cluster.t, err)
	return first
}

// U4: an isolated leader's log grows past the index of the new leader's snapshot. After installing
// that snapshot, Raft keeps its stale last log index, so appends fail and the snapshot is resent
// forever. Our Raft wrapper halts the node, and a restart reloads the correct state. See
// TestU4_RestartResolvesLogConflictWithSnapshot in nodes/group/raftwire.
func TestU4_PlainInstallsTheSameSnapshotForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 3)
		c.latency = 10 * time.Millisecond
		defer c.stop()
		c.start()
		n1, n2, n3 := c.nodes["n1"], c.nodes["n2"], c.nodes["n3"]
		require.NoError(t, n1.apply("common"))
		c.setRule(isolateNode("n1"))
		for range 200 {
			n1.raft.Apply([]byte("lost"), 0)
		}
		c.waitForLeaderAmong(n2, n3).applyMany("kept", 60)
		for _, n := range []*plainNode{n2, n3} {
			c.waitUntil("it has everything", func() bool { return n.fsm.hasApplied("kept 59") })
			n.takeSnapshot()
		}
		// After the restart, the leader only has its compacted log.
		n2.restart()
		n3.restart()
		c.setRule(nil)
		leader := c.waitForLeaderAmong(n2, n3)
		require.NoError(t, leader.apply("after"))
		realClock.Sleep(5 * time.Second)
		require.False(t, n1.fsm.hasApplied("after"), "it does not catch up")
		before := n1.fsm.countRestores()
		require.Greater(t, before, 10)
		realClock.Sleep(5 * time.Second)
		require.Greater(t, n1.fsm.countRestores(), before, "it is still installing")
	})
}

// U9: Raft installs a delayed snapshot even if the receiver is already past it. This rolls back the state and
// deletes acknowledged entries. Here, ten committed entries are lost although all three disks are intact. Our
// wiring drops the snapshot. See TestU9_DelayedSnapshotInstallIsIgnored in nodes/group/raftwire.
func TestU9_PlainLosesAcknowledgedEntriesToADelayedSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 3)
		defer c.stop()
		c.start()
		n1, n2, n3 := c.nodes["n1"], c.nodes["n2"], c.nodes["n3"]
		n3.stop()
		n1.applyMany("old", 60)
		n1.takeSnapshot()

		delayed := make(chan struct{})
		first := true
		c.setRule(func(m plainRequest) deliveryAction {
			if _, ok := m.request.(*raft.InstallSnapshotRequest); ok && first {
				first = false
				return deliveryAction{deliverLateAfter: delayed}
			}
			return deliveryAction{drop: m.from == "n2" || m.to == "n2"}
		})
		n3.start()
		c.waitUntil("n3 has the state by the second snapshot", func() bool { return n3.fsm.hasApplied("old 59") })
		n1.applyMany("acknowledged", 10) // stored on n1 and n3
		c.waitUntil("n3 has applied them", func() bool { return n3.fsm.hasApplied("acknowledged 9") })
		c.setRule(func(plainRequest) deliveryAction { return deliveryAction{drop: true} })
		close(delayed)
		c.waitUntil("the state has moved back", func() bool { return !n3.fsm.hasApplied("acknowledged 0") })
		c.waitUntil("the log is gone", func() bool { return n3.firstIndex() == 0 })

		n1.stop()
		n3.restart()
		c.setRule(nil)
		require.NoError(t, c.waitForLeaderAmong(n2, n3).apply("after"))
		for _, n := range []*plainNode{n2, n3} {
			c.waitUntil("it has applied what came after", func() bool { return n.fsm.hasApplied("after") })
			require.True(t, n.fsm.hasApplied("old 59"))
			require.False(t, n.fsm.hasApplied("acknowledged 0"), "%s has lost what was acknowledged", n.name)
		}
	})
}
