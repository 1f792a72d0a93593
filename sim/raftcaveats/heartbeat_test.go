package raftcaveats

import (
	"errors"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
)

// U1: a heartbeat from the new leader updates the old leader's term before its main loop steps down.
// An entry proposed in that window gets the new term. Two different entries then share an index and
// term, and the logs diverge permanently without Raft detecting it.
func TestU1_PlainLogsDivergeOnHeartbeatRace(t *testing.T) {
	for range 10 {
		if runHeartbeatRace(t) {
			return
		}
	}
	require.Fail(t, "the old leader's loop has noticed each time")
}

// runHeartbeatRace runs the scenario once and reports whether the proposal arrived before the old
// leader's main loop noticed that it was deposed. A timer can wake the loop first.
func runHeartbeatRace(t *testing.T) (overtaken bool) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 3)
		defer c.stop()
		c.start()
		n1, n2 := c.nodes["n1"], c.nodes["n2"]
		require.NoError(t, n1.apply("before"))

		// Delay the leadership transfer request until the leader abandons the transfer.
		elect := make(chan struct{})
		c.setRule(func(m plainRequest) deliveryAction {
			if _, ok := m.request.(*raft.TimeoutNowRequest); ok {
				return deliveryAction{deliverLateAfter: elect}
			}
			return deliveryAction{}
		})
		require.Error(t, n1.raft.LeadershipTransferToServer("n2", "n2").Error())
		c.waitUntil("n1 takes proposals again", func() bool { return n1.apply("again") == nil })

		// Deliver the request while the old leader can only receive heartbeats and cannot send anything.
		// Propose an entry when the first heartbeat arrives.
		heal := make(chan struct{})
		var once sync.Once
		proposed := make(chan raft.ApplyFuture, 1)
		c.setRule(func(m plainRequest) deliveryAction {
			switch {
			case m.from == "n1" || m.to == "n1" && !m.isHeartbeat():
				return deliveryAction{holdUntil: heal}
			case m.to == "n1":
				return deliveryAction{beforeResponse: func() { once.Do(func() { proposed <- n1.raft.Apply([]byte("of nobody's term"), 0) }) }}
			}
			return deliveryAction{}
		})
		synctest.Wait() // let in-flight requests finish
		close(elect)
		lost := <-proposed
		require.Equal(t, n2.raft.CurrentTerm(), n1.raft.CurrentTerm())
		synctest.Wait()
		close(heal)
		if errors.Is(lost.Error(), raft.ErrNotLeader) {
			return
		}
		overtaken = true
		require.ErrorIs(t, lost.Error(), raft.ErrLeadershipLost)
		require.NoError(t, n2.apply("after"))
		c.waitUntil("n1 has applied what n2 proposed", func() bool { return n1.fsm.hasApplied("after") })

		require.True(t, n1.fsm.hasApplied("of nobody's term"), "n1 has applied an entry")
		require.False(t, n2.fsm.hasApplied("of nobody's term"), "that its leader never had")
		index := n1.fsm.appliedEntries()[len(n1.fsm.appliedEntries())-2].Index
		var ours, theirs raft.Log
		require.NoError(t, n1.log.GetLog(index, &ours))
		require.NoError(t, n2.log.GetLog(index, &theirs))
		require.Equal(t, ours.Term, theirs.Term)
		require.NotEqual(t, ours.Type, theirs.Type, "the same index and term, another entry")
		realClock.Sleep(time.Minute)
		require.True(t, n1.fsm.hasApplied("of nobody's term"), "it never heals")
	})
	return overtaken
}

// TestU1_OursStepsDownOnNewLeadersHeartbeat runs the same scenario against raftwire. Heartbeats take the same
// path as other requests, so the old leader steps down before the proposal arrives.
func TestU1_OursStepsDownOnNewLeadersHeartbeat(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRaftwireCluster(t, 3)
		defer c.stop()
		c.start()
		n1, n2 := c.nodes["n1"], c.nodes["n2"]
		require.NoError(t, n1.propose("before"))

		elect := make(chan struct{})
		c.setRule(func(r raftwireRequest) <-chan struct{} {
			if r.kind == kindTimeoutNow {
				return elect
			}
			return nil
		})
		go n1.raft.TransferLeadership(t.Context(), "n2") //nolint:errcheck // its request is delayed
		realClock.Sleep(100 * time.Millisecond)
		heal := make(chan struct{})
		c.setRule(func(r raftwireRequest) <-chan struct{} {
			if r.from == "n1" || r.to == "n1" && !r.isHeartbeat() {
				return heal
			}
			return nil
		})
		close(elect)
		c.waitUntil("n2 leads and its heartbeat has reached n1", func() bool {
			synctest.Wait()
			return n2.raft.IsLeader() && n1.raft.Term() == n2.raft.Term()
		})
		lost := n1.raft.Propose([]byte("of nobody's term"))
		synctest.Wait()
		close(heal)
		_, _, err := lost.Wait()
		require.ErrorIs(t, err, raftwire.ErrNotLeader)
		require.NoError(t, n2.propose("after"))
		c.requireAllApplied("after")
		require.False(t, n1.fsm.hasApplied("of nobody's term"))
	})
}
