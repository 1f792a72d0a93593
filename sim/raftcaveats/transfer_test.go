package raftcaveats

import (
	"testing"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
)

// hasty is the shortest timeout that is reliable in real time. These tests cannot use synctest,
// because U3 leaks Raft goroutines.
const hasty = 200 * time.Millisecond

// U3: a leader starts two transfers to an unresponsive node and then loses leadership. The second transfer
// blocks forever because its receiving goroutine has exited, so the transfer flag is never cleared. If the node
// is reelected, it rejects every proposal. It still appears healthy, so no other node takes over.
func TestU3_PlainLeaderRejectsEverythingForever(t *testing.T) {
	c := newPlain(t, 3)
	c.tune = func(cfg *raft.Config) {
		cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLeaseTimeout = hasty, hasty, hasty
		cfg.CommitTimeout = hasty / 10
	}
	defer c.stop()
	release := make(chan struct{})
	deaf := func(m message) bool { return m.from == "n1" && m.to == "n2" && m.append() }
	c.startUnder(func(m message) deliveryRule {
		if deaf(m) {
			return deliveryRule{held: release}
		}
		return deliveryRule{lost: m.from != "n1"}
	})
	n1 := c.nodes["n1"]
	c.until("n3 has what n2 has not", func() bool { return n1.apply("something") == nil })
	require.Error(t, n1.raft.LeadershipTransferToServer("n2", "n2").Error(), "it leaves its call behind")
	c.until("the flag is taken back", func() bool { return n1.apply("more") == nil })
	second := n1.raft.LeadershipTransferToServer("n2", "n2")
	//nolint:errorlint // must match exactly
	c.until("the flag is set", func() bool { return n1.apply("rejected") == raft.ErrLeadershipTransferInProgress })
	c.setRule(func(m message) deliveryRule {
		if deaf(m) {
			return deliveryRule{held: release}
		}
		return deliveryRule{lost: true}
	})
	c.until("n1 has lost its leadership", func() bool { return !n1.isLeader() })
	second.Error() //nolint:errcheck // the outcome is irrelevant
	close(release)
	mono.Sleep(hasty)
	c.setRule(nil)
	c.until("n1 is elected again", func() bool {
		for _, n := range c.all() {
			if n.isLeader() && n != n1 {
				n.raft.LeadershipTransferToServer("n1", "n1").Error() //nolint:errcheck // retried until it succeeds
			}
		}
		return n1.isLeader()
	})
	for begun := mono.Now(); mono.Since(begun) < 5*hasty; mono.Sleep(hasty / 10) {
		require.ErrorIs(t, n1.apply("rejected"), raft.ErrLeadershipTransferInProgress)
		require.True(t, n1.isLeader(), "no other node takes over")
	}
}

// TestU3_OursHaltsAndARestartClearsTheFlag runs the same scenario against raftwire.
func TestU3_OursHaltsAndARestartClearsTheFlag(t *testing.T) {
	c := newWired(t, 3)
	c.tune = func(cfg *raftwire.Config) {
		cfg.HeartbeatTimeout, cfg.ElectionTimeout, cfg.LeaderLease = hasty, hasty, hasty
		cfg.CallTimeout = 3 * hasty
		cfg.MaxTransferTime = 2*cfg.ElectionTimeout + cfg.CallTimeout
	}
	defer c.stop()
	release, later := make(chan struct{}), make(chan struct{})
	deaf := func(r request) bool { return r.from == "n1" && r.to == "n2" && r.append() }
	c.startUnder(func(r request) <-chan struct{} {
		switch {
		case deaf(r):
			return release
		case r.from != "n1":
			return later
		}
		return nil
	})
	n1 := c.nodes["n1"]
	c.until("n3 has what n2 has not", func() bool { return n1.propose("something") == nil })
	require.Error(t, n1.raft.TransferLeadership(t.Context(), "n2"))
	c.until("the flag is taken back", func() bool { return n1.propose("more") == nil })
	go n1.raft.TransferLeadership(t.Context(), "n2") //nolint:errcheck // the outcome is irrelevant
	c.until("the flag is set", func() bool { return n1.propose("rejected") != nil })
	c.setRule(func(r request) <-chan struct{} {
		if deaf(r) {
			return release
		}
		return later
	})
	c.until("n1 has lost its leadership", func() bool { return !n1.raft.IsLeader() })
	close(release)
	mono.Sleep(hasty)
	c.setRule(nil)
	close(later)
	c.until("n1 is elected again", func() bool {
		for _, n := range c.all() {
			if n.raft.IsLeader() && n != n1 {
				n.raft.TransferLeadership(t.Context(), "n1") //nolint:errcheck // retried until it succeeds
			}
		}
		return n1.raft.IsLeader()
	})
	for begun := mono.Now(); len(n1.halted) == 0; mono.Sleep(hasty / 10) {
		n1.raft.Propose([]byte("rejected")) // the proposal that halts the node gets no response
		require.Less(t, mono.Since(begun), 100*hasty)
	}
	require.Contains(t, <-n1.halted, "stuck leadership transfer")
	n1.crash()
	n1.start()
	require.NoError(t, c.leader().propose("after"))
	c.agreed("after")
}
