package raftcaveats

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// snapshot takes a snapshot and compacts the log. These tests avoid automatic snapshots, because their
// random timing would make the contents vary.
func (n *plainNode) snapshot() {
	n.c.t.Helper()
	require.NoError(n.c.t, n.raft.Snapshot().Error())
}

func (n *plainNode) applyMany(text string, count int) {
	n.c.t.Helper()
	for i := range count {
		require.NoError(n.c.t, n.apply(fmt.Sprintf("%s %d", text, i)))
	}
}

func (n *plainNode) firstIndex() uint64 {
	n.c.t.Helper()
	first, err := n.log.FirstIndex()
	require.NoError(n.c.t, err)
	return first
}

// U4: an isolated leader's log grows past the index of the new leader's snapshot. After installing
// that snapshot, Raft keeps its stale last log index, so appends fail and the snapshot is resent
// forever. Our Raft wrapper halts the node, and a restart reloads the correct state. See
// TestU4_RestartResolvesLogConflictWithSnapshot in nodes/group/raftwire.
func TestU4_PlainInstallsTheSameSnapshotForever(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlain(t, 3)
		c.latency = 10 * time.Millisecond
		defer c.stop()
		c.start()
		n1, n2, n3 := c.nodes["n1"], c.nodes["n2"], c.nodes["n3"]
		require.NoError(t, n1.apply("common"))
		c.setRule(without("n1"))
		for range 200 {
			n1.raft.Apply([]byte("lost"), 0)
		}
		c.leaderOf(n2, n3).applyMany("kept", 60)
		for _, n := range []*plainNode{n2, n3} {
			c.until("it has everything", func() bool { return n.fsm.has("kept 59") })
			n.snapshot()
		}
		// After the restart, the leader only has its compacted log.
		n2.restart()
		n3.restart()
		c.setRule(nil)
		leader := c.leaderOf(n2, n3)
		require.NoError(t, leader.apply("after"))
		mono.Sleep(5 * time.Second)
		require.False(t, n1.fsm.has("after"), "it does not catch up")
		before := n1.fsm.restored()
		require.Greater(t, before, 10)
		mono.Sleep(5 * time.Second)
		require.Greater(t, n1.fsm.restored(), before, "it is still installing")
	})
}

// U9: Raft installs a delayed snapshot even if the receiver is already past it. This rolls back the state and
// deletes acknowledged entries. Here, ten committed entries are lost although all three disks are intact. Our
// wiring drops the snapshot. See TestU9_DelayedSnapshotInstallIsIgnored in nodes/group/raftwire.
func TestU9_PlainLosesAcknowledgedEntriesToADelayedSnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlain(t, 3)
		defer c.stop()
		c.start()
		n1, n2, n3 := c.nodes["n1"], c.nodes["n2"], c.nodes["n3"]
		n3.stop()
		n1.applyMany("old", 60)
		n1.snapshot()

		delayed := make(chan struct{})
		first := true
		c.setRule(func(m message) deliveryRule {
			if _, ok := m.request.(*raft.InstallSnapshotRequest); ok && first {
				first = false
				return deliveryRule{late: delayed}
			}
			return deliveryRule{lost: m.from == "n2" || m.to == "n2"}
		})
		n3.start()
		c.until("n3 has the state by the second snapshot", func() bool { return n3.fsm.has("old 59") })
		n1.applyMany("acknowledged", 10) // stored on n1 and n3
		c.until("n3 has applied them", func() bool { return n3.fsm.has("acknowledged 9") })
		c.setRule(func(message) deliveryRule { return deliveryRule{lost: true} })
		close(delayed)
		c.until("the state has moved back", func() bool { return !n3.fsm.has("acknowledged 0") })
		c.until("the log is gone", func() bool { return n3.firstIndex() == 0 })

		n1.stop()
		n3.restart()
		c.setRule(nil)
		require.NoError(t, c.leaderOf(n2, n3).apply("after"))
		for _, n := range []*plainNode{n2, n3} {
			c.until("it has applied what came after", func() bool { return n.fsm.has("after") })
			require.True(t, n.fsm.has("old 59"))
			require.False(t, n.fsm.has("acknowledged 0"), "%s has lost what was acknowledged", n.name)
		}
	})
}
