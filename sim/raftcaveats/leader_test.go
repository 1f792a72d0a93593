package raftcaveats

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// U6: VerifyLeader counts responses to requests that were sent before it was called. Delayed heartbeat
// responses can therefore confirm a deposed leader after its successor has committed an entry.
// nodes/group/quorum avoids this by numbering its checks.
func TestU6_PlainConfirmsDeposedLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 3)
		defer c.stop()
		c.start()
		n1, n2, n3 := c.nodes["n1"], c.nodes["n2"], c.nodes["n3"]
		elect, responses := make(chan struct{}), make(chan struct{})
		c.setRule(func(m plainRequest) deliveryAction {
			if _, ok := m.request.(*raft.TimeoutNowRequest); ok {
				return deliveryAction{deliverLateAfter: elect}
			}
			return deliveryAction{}
		})
		require.Error(t, n1.raft.LeadershipTransferToServer("n2", "n2").Error())
		c.waitUntil("n1 takes proposals again", func() bool { return n1.apply("before") == nil })
		synctest.Wait() // n2 needs the entry to win the election
		never := make(chan struct{})
		c.setRule(func(m plainRequest) deliveryAction {
			switch {
			case m.from == "n1" && m.isHeartbeat():
				return deliveryAction{holdResponseUntil: responses}
			case m.from == "n1" || m.to == "n1":
				return deliveryAction{holdUntil: never}
			}
			return deliveryAction{}
		})
		realClock.Sleep(250 * time.Millisecond) // heartbeats are at most 200 ms apart
		close(elect)
		synctest.Wait()
		require.NoError(t, c.waitForLeaderAmong(n2, n3).apply("newer"))
		verified := n1.raft.VerifyLeader()
		synctest.Wait()
		close(responses)
		require.NoError(t, verified.Error(), "n1's leadership is confirmed")
		require.False(t, n1.fsm.hasApplied("newer"), "and would serve a read that lacks this")
		close(never)
	})
}

// loseAndRegainLeadership makes n1 lose its leadership and regain it, with no other leader in between.
func (c *plainCluster) loseAndRegainLeadership() {
	c.t.Helper()
	n1 := c.nodes["n1"]
	c.setRule(func(plainRequest) deliveryAction { return deliveryAction{drop: true} })
	c.waitUntil("n1 has lost its leadership", func() bool { return !n1.isLeader() })
	c.setRule(func(m plainRequest) deliveryAction { return deliveryAction{drop: m.from != "n1"} })
	c.waitUntil("n1 leads again", n1.isLeader)
	c.setRule(nil)
}

// U10: entries are assigned a term when they are dispatched, so a decision made in one term can be
// committed in a later term.
func TestU10_PlainCommitsADecisionOfAnEarlierTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 3)
		defer c.stop()
		c.start()
		n1 := c.nodes["n1"]
		require.True(t, n1.isLeader())
		decisionTerm := n1.raft.CurrentTerm()
		c.loseAndRegainLeadership()
		require.NoError(t, n1.apply("a session is dead"))
		last := n1.fsm.appliedEntries()[len(n1.fsm.appliedEntries())-1]
		require.Equal(t, "a session is dead", last.Data)
		require.Greater(t, last.Term, decisionTerm)
	})
}

// The state machine receives each entry's term, so the engine can reject decisions made in a different term.
func TestU10_OursReportsEntryTerm(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRaftwireCluster(t, 3)
		defer c.stop()
		c.start()
		n1 := c.nodes["n1"]
		decisionTerm := n1.raft.Term()
		later := make(chan struct{})
		c.setRule(func(raftwireRequest) <-chan struct{} { return later })
		c.waitUntil("n1 has lost its leadership", func() bool { return !n1.raft.IsLeader() })
		c.setRule(func(r raftwireRequest) <-chan struct{} {
			if r.from == "n1" {
				return nil
			}
			return later
		})
		c.waitUntil("n1 leads again", func() bool { return n1.propose("here again") == nil })
		c.setRule(nil)
		close(later)
		p := n1.raft.Propose([]byte("a session is dead"))
		_, _, err := p.Wait()
		require.NoError(t, err)
		require.Greater(t, p.Term(), decisionTerm)
		c.requireAllApplied("a session is dead")
		all := n1.fsm.appliedUpTo("a session is dead")
		require.Equal(t, p.Term(), all[len(all)-1].Term)
	})
}

// U10: LeaderCh only buffers one value, so a slow reader can miss that leadership was lost and regained.
func TestU10_PlainLeaderChannelHidesALostLeadership(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 3)
		defer c.stop()
		c.start()
		n1 := c.nodes["n1"]
		require.True(t, <-n1.raft.LeaderCh())
		c.loseAndRegainLeadership()
		require.True(t, <-n1.raft.LeaderCh(), "the loss was overwritten")
		require.Empty(t, n1.raft.LeaderCh())
	})
}

// U11: a wrapper around the transport hides its support for pre-votes. A node that was isolated
// then returns with a higher term and deposes the leader.
func TestU11_PlainTransportWrapperDisablesPreVote(t *testing.T) {
	for name, hidden := range map[string]bool{"as it is": false, "in a wrapper": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newPlainCluster(t, 3)
				if hidden {
					c.wrapTransport = func(t raft.Transport) raft.Transport { return struct{ raft.Transport }{t} }
				}
				defer c.stop()
				c.start()
				n1 := c.nodes["n1"]
				term := n1.raft.CurrentTerm()
				c.setRule(isolateNode("n3"))
				realClock.Sleep(time.Minute)
				c.setRule(nil)
				realClock.Sleep(time.Minute)
				require.Equal(t, hidden, n1.raft.CurrentTerm() > term+5, "term %d, then %d", term, n1.raft.CurrentTerm())
				require.Equal(t, hidden, c.sentCount("*raft.RequestPreVoteRequest") == 0)
			})
		})
	}
}

// U11: wrapping the log store hides its MonotonicLogStore interface. All appends then fail after a
// snapshot is installed.
func TestU11_PlainLogWrapperFailsAppendsAfterSnapshot(t *testing.T) {
	for name, hidden := range map[string]bool{"as it is": false, "in a wrapper": true} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				c := newPlainCluster(t, 3)
				c.latency = time.Millisecond
				defer c.stop()
				c.start()
				n1, n3 := c.nodes["n1"], c.nodes["n3"]
				n1.applyMany("early", 10)
				c.waitUntil("n3 has it", func() bool { return n3.fsm.hasApplied("early 9") })
				n3.stop()
				n1.applyMany("old", 60)
				n1.takeSnapshot()
				n3.startWithLogWrapper(hidden)
				require.NoError(t, n1.apply("after"))
				realClock.Sleep(10 * time.Second)
				require.Equal(t, !hidden, n3.fsm.hasApplied("after"))
			})
		})
	}
}

// TestU11_OursKeepsPreVotes checks that nodes send pre-votes, so that a returning node does not
// depose the leader.
func TestU11_OursKeepsPreVotes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newRaftwireCluster(t, 3)
		defer c.stop()
		c.start()
		n1 := c.nodes["n1"]
		term := n1.raft.Term()
		for _, other := range []string{"n1", "n2"} {
			c.net.Partition("n3", other)
		}
		realClock.Sleep(time.Minute)
		c.net.HealAll()
		realClock.Sleep(time.Minute)
		require.Equal(t, term, n1.raft.Term())
		require.NoError(t, n1.propose("after"))
		c.requireAllApplied("after")
	})
}
