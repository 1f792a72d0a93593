package raftcaveats

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
)

// shortTimeout is the shortest timeout that is reliable in real time. These tests cannot use synctest,
// because U3 leaks Raft goroutines.
const shortTimeout = 200 * time.Millisecond

// U3: a leader starts two transfers to an unresponsive node and then loses leadership. The second transfer
// blocks forever because its receiving goroutine has exited, so the transfer flag is never cleared. If the node
// is reelected, it rejects every proposal. It still appears healthy, so no other node takes over.
func TestU3_PlainStuckTransferRejectsAllProposals(t *testing.T) {
	c := newPlainCluster(t, 3)
	c.tuneConfig = func(cfg *raft.Config) {
		cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLeaseTimeout = shortTimeout, shortTimeout, shortTimeout
		cfg.CommitTimeout = shortTimeout / 10
	}
	defer c.stop()
	release := make(chan struct{})
	isAppendToN2 := func(m plainRequest) bool { return m.from == "n1" && m.to == "n2" && m.isAppend() }
	c.startWithRule(func(m plainRequest) deliveryAction {
		if isAppendToN2(m) {
			return deliveryAction{holdUntil: release}
		}
		return deliveryAction{drop: m.from != "n1"}
	})
	n1 := c.nodes["n1"]
	c.waitUntil("n3 has what n2 has not", func() bool { return n1.apply("something") == nil })
	require.Error(t, n1.raft.LeadershipTransferToServer("n2", "n2").Error(), "it leaves its call behind")
	c.waitUntil("the flag is taken back", func() bool { return n1.apply("more") == nil })
	second := n1.raft.LeadershipTransferToServer("n2", "n2")
	//nolint:errorlint // must match exactly
	c.waitUntil("the flag is set", func() bool { return n1.apply("rejected") == raft.ErrLeadershipTransferInProgress })
	c.setRule(func(m plainRequest) deliveryAction {
		if isAppendToN2(m) {
			return deliveryAction{holdUntil: release}
		}
		return deliveryAction{drop: true}
	})
	c.waitUntil("n1 has lost its leadership", func() bool { return !n1.isLeader() })
	second.Error() //nolint:errcheck // the outcome is irrelevant
	close(release)
	realClock.Sleep(shortTimeout)
	c.setRule(nil)
	c.waitUntil("n1 is elected again", func() bool {
		for _, n := range c.sortedNodes() {
			if n.isLeader() && n != n1 {
				n.raft.LeadershipTransferToServer("n1", "n1").Error() //nolint:errcheck // retried until it succeeds
			}
		}
		return n1.isLeader()
	})
	for start := realClock.Now(); realClock.Since(start) < 5*shortTimeout; realClock.Sleep(shortTimeout / 10) {
		require.ErrorIs(t, n1.apply("rejected"), raft.ErrLeadershipTransferInProgress)
		require.True(t, n1.isLeader(), "no other node takes over")
	}
}

// TestU3_OursHaltsOnStuckTransferAndRecovers runs the same scenario against raftwire.
func TestU3_OursHaltsOnStuckTransferAndRecovers(t *testing.T) {
	const callTimeout = 3 * shortTimeout
	c := newRaftwireCluster(t, 3)
	c.tuneConfig = func(cfg *raftwire.Config) {
		cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLease = shortTimeout, shortTimeout, shortTimeout
		cfg.CallTimeout = callTimeout
	}
	defer c.stop()
	release, later := make(chan struct{}), make(chan struct{})
	isAppendToN2 := func(r raftwireRequest) bool { return r.from == "n1" && r.to == "n2" && r.isAppend() }
	c.startWithRule(func(r raftwireRequest) <-chan struct{} {
		switch {
		case isAppendToN2(r):
			return release
		case r.from != "n1":
			return later
		}
		return nil
	})
	n1 := c.nodes["n1"]
	c.waitUntil("n3 has what n2 has not", func() bool { return n1.propose("something") == nil })
	require.Error(t, n1.raft.TransferLeadership(t.Context(), "n2"))
	c.waitUntil("the flag is taken back", func() bool { return n1.propose("more") == nil })
	go n1.raft.TransferLeadership(t.Context(), "n2") //nolint:errcheck // the outcome is irrelevant
	c.waitUntil("the flag is set", func() bool { return n1.propose("rejected") != nil })
	c.setRule(func(r raftwireRequest) <-chan struct{} {
		if isAppendToN2(r) {
			return release
		}
		return later
	})
	c.waitUntil("n1 has lost its leadership", func() bool { return !n1.raft.IsLeader() })
	close(release)
	realClock.Sleep(callTimeout + 2*shortTimeout)
	c.setRule(nil)
	close(later)
	c.waitUntil("n1 is elected again", func() bool {
		for _, n := range c.sortedNodes() {
			if n.raft.IsLeader() && n != n1 {
				n.raft.TransferLeadership(t.Context(), "n1") //nolint:errcheck // retried until it succeeds
			}
		}
		return n1.raft.IsLeader()
	})
	n1.raft.Propose([]byte("rejected")) // the proposal that halts the node gets no response
	c.waitUntil("its first proposal has halted n1", func() bool { return len(n1.haltReasonCh) > 0 })
	require.Contains(t, <-n1.haltReasonCh, "stuck leadership transfer")
	n1.crash()
	n1.start()
	require.NoError(t, c.waitForLeader().propose("after"))
	c.requireAllApplied("after")
}
