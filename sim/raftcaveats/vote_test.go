package raftcaveats

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/require"
)

// fakeNode sends handcrafted requests on behalf of a node that is not running Raft.
type fakeNode struct {
	name      string
	transport *raft.NetworkTransport
}

// startWithFakePeers creates a three-voter cluster in which only n3 runs Raft. The other two nodes are fakes.
func startWithFakePeers(t *testing.T, c *plainCluster) (n3 *plainNode, n1, n2 *fakeNode) {
	t.Helper()
	n3 = c.nodes["n3"]
	n3.start()
	require.NoError(t, n3.raft.BootstrapCluster(raft.Configuration{Servers: []raft.Server{
		{ID: "n1", Address: "n1"}, {ID: "n2", Address: "n2"}, {ID: "n3", Address: "n3"},
	}}).Error())
	c.setRule(func(plainRequest) deliveryAction { return deliveryAction{drop: true} })
	newFake := func(name string) *fakeNode {
		trans := raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: c.listen(name), MaxPool: 1, Timeout: 10 * time.Second, Logger: newRaftLogger(name),
		})
		t.Cleanup(func() { trans.Close() })
		return &fakeNode{name, trans}
	}
	return n3, newFake("n1"), newFake("n2")
}

func (n *fakeNode) rpcHeader() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(n.name), Addr: []byte(n.name)}
}

func (n *fakeNode) requestVote(term, lastIndex, lastTerm uint64) (granted bool, err error) {
	response := new(raft.RequestVoteResponse)
	err = n.transport.RequestVote("n3", "n3", &raft.RequestVoteRequest{
		RPCHeader: n.rpcHeader(), Term: term, LastLogIndex: lastIndex, LastLogTerm: lastTerm,
	}, response)
	return response.Granted, err
}

func (n *fakeNode) appendEntries(t *testing.T, a raft.AppendEntriesRequest) bool {
	t.Helper()
	a.RPCHeader = n.rpcHeader()
	response := new(raft.AppendEntriesResponse)
	require.NoError(t, n.transport.AppendEntries("n3", "n3", &a, response))
	return response.Success
}

func entriesWithTerms(first uint64, terms ...uint64) []*raft.Log {
	var all []*raft.Log
	for i, term := range terms {
		all = append(all, &raft.Log{Index: first + uint64(i), Term: term, Data: []byte{byte('a' + i)}})
	}
	return all
}

// U2: Raft persists a vote in two writes. n3 votes for n1, and in a later term crashes partway through
// voting for n2, which leaves the new term paired with the old candidate. When n1 requests a vote in
// that term, Raft treats it as a duplicate and grants it without comparing logs, even though n1 is
// missing a committed entry. Our Raft wrapper stores the vote atomically. See
// TestU2_CrashBetweenTheWritesLeavesTheOldVote in nodes/group/raftwire.
func TestU2_PlainVotesForOutdatedCandidate(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 3)
		defer c.stop()
		n3, n1, n2 := startWithFakePeers(t, c)
		granted, err := n1.requestVote(3, 1, 1)
		require.NoError(t, err)
		require.True(t, granted)
		// n2 wins term 4 without n3's vote, and then commits an entry with n3.
		require.True(t, n2.appendEntries(t, raft.AppendEntriesRequest{
			Term: 4, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entriesWithTerms(2, 4), LeaderCommitIndex: 2,
		}))
		realClock.Sleep(5 * time.Second) // wait for n3's heartbeat timeout

		granted, err = n1.requestVote(5, 1, 1)
		require.NoError(t, err)
		require.False(t, granted, "n1 lacks the entry")
		n3.disk.SlowDownSyncs(500 * time.Millisecond) // a write takes two syncs
		go n2.requestVote(6, 2, 4)                    //nolint:errcheck // n3 crashes meanwhile
		realClock.Sleep(2500 * time.Millisecond)      // the vote's term is now stored, but its candidate is not
		n3.disk.Crash()
		n3.disk.ClearFaults()
		n3.restart()
		n1.transport.CloseStreams()

		granted, err = n1.requestVote(6, 1, 1)
		require.NoError(t, err)
		require.True(t, granted, "and now it gets the vote without it")
	})
}

// U7: a follower caps the leader's commit index at the end of its own log, whereas the Raft paper caps
// it at the last entry in the request. The follower can therefore apply entries that the leader does
// not have. The test builds the requests by hand, since a leader may send any part of its log.
//
// Our Raft wrapper clamps the index on both sides. See TestU7_CommitIndexIsClamped in
// nodes/group/raftwire.
func TestU7_PlainCommitsEntriesThatTheLeaderDoesNotHave(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 3)
		defer c.stop()
		n3, n1, n2 := startWithFakePeers(t, c)
		// n1 is the leader in term 2 and becomes isolated. n3 has entries 2 to 6, but n2 only has 2 and 3.
		require.True(t, n1.appendEntries(t, raft.AppendEntriesRequest{
			Term: 2, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entriesWithTerms(2, 2, 2, 2, 2, 2), LeaderCommitIndex: 1,
		}))
		// n2 is the leader in term 3 and has committed different entries 4 to 6 with n1. It starts by
		// sending the entries it has in common with n3.
		require.True(t, n2.appendEntries(t, raft.AppendEntriesRequest{
			Term: 3, PrevLogEntry: 1, PrevLogTerm: 1, Entries: entriesWithTerms(2, 2, 2), LeaderCommitIndex: 6,
		}))
		c.waitUntil("n3 has applied", func() bool { return len(n3.fsm.appliedEntries()) == 5 })
		require.EqualValues(t, 2, n3.fsm.appliedEntries()[4].Term, "entry 6 of term 2, which no other node has")
		require.True(t, n2.appendEntries(t, raft.AppendEntriesRequest{
			Term: 3, PrevLogEntry: 3, PrevLogTerm: 2, Entries: entriesWithTerms(4, 3, 3, 3), LeaderCommitIndex: 6,
		}))
		var last raft.Log
		require.NoError(t, n3.log.GetLog(6, &last))
		require.EqualValues(t, 3, last.Term, "the log was corrected,")
		require.EqualValues(t, 2, n3.fsm.appliedEntries()[4].Term, "the state never is")
	})
}

// U12: n1 has removed n2, and n2 has removed n3, in configurations that were never committed. n3 is
// down. n2 could lead the other two nodes, but n1 votes only for members of its configuration.
func TestU12_PlainUncommittedRemovalsBlockElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 3)
		// Raft stores a configuration just before using it for quorums. An instant response could arrive
		// in between and let n2 and n3 commit the removal of n3.
		c.latency = time.Millisecond
		defer c.stop()
		c.start()
		n1, n2, n3 := c.nodes["n1"], c.nodes["n2"], c.nodes["n3"]
		require.NoError(t, n1.apply("before")) // required before a membership change
		c.setRule(isolateNode("n1"))
		require.Error(t, n1.raft.RemoveServer("n2", 0, 0).Error())
		require.Len(t, n1.raft.GetConfiguration().Configuration().Servers, 2)
		if c.waitForLeaderAmong(n2, n3) == n3 {
			require.NoError(t, n3.raft.LeadershipTransferToServer("n2", "n2").Error())
		}
		c.waitUntil("n2 leads", func() bool { return n2.isLeader() && n2.apply("x") == nil })
		require.Error(t, n2.raft.RemoveServer("n3", 0, 0).Error())
		require.Len(t, n2.raft.GetConfiguration().Configuration().Servers, 2)
		n3.stop()
		realClock.Sleep(10 * time.Second) // no request that n2 sent as leader is still in flight
		c.setRule(nil)
		for range 600 {
			realClock.Sleep(time.Second)
			require.False(t, n1.isLeader() || n2.isLeader())
		}
	})
}

// U13: a snapshot transfer from n1 is interrupted while n3 is a candidate. n3 then treats n1 as the
// leader forever and never votes for n2, which has a longer log.
func TestU13_PlainCandidateKeepsStaleLeader(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 3)
		defer c.stop()
		n3, n1, n2 := startWithFakePeers(t, c)
		c.waitUntil("n3 stands for election", func() bool { return n3.raft.State() == raft.Candidate })
		term := n3.raft.CurrentTerm()
		request := &raft.InstallSnapshotRequest{
			RPCHeader: n1.rpcHeader(), SnapshotVersion: raft.SnapshotVersionMax, Term: term, LastLogIndex: 9, LastLogTerm: term, Size: 4,
			Configuration: raft.EncodeConfiguration(n3.raft.GetConfiguration().Configuration()), ConfigurationIndex: 1,
		}
		require.Error(t, n1.transport.InstallSnapshot("n3", "n3", request, new(raft.InstallSnapshotResponse), strings.NewReader("junk")))
		for range 600 {
			realClock.Sleep(time.Second)
			granted, err := n2.requestVote(term+1, 9, term)
			require.NoError(t, err)
			require.False(t, granted)
		}
		require.Equal(t, raft.Candidate, n3.raft.State())
	})
}

// U14: the leader of four voters demotes n4 and fails after replicating the change only to n4. The
// other two nodes need n4's vote, but n4 rejects their shorter logs and never starts an election.
func TestU14_PlainUncommittedDemotionBlocksElection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newPlainCluster(t, 4)
		c.latency = time.Millisecond
		defer c.stop()
		c.start()
		n1, n2, n3, n4 := c.nodes["n1"], c.nodes["n2"], c.nodes["n3"], c.nodes["n4"]
		require.NoError(t, n1.apply("before")) // required before a membership change
		c.setRule(func(m plainRequest) deliveryAction { return deliveryAction{drop: m.from == "n1" && m.to != "n4"} })
		require.Error(t, n1.raft.DemoteVoter("n4", 0, 0).Error())
		require.Equal(t, n1.raft.LastIndex(), n4.raft.LastIndex(), "n4 has the change")
		n1.stop()
		c.setRule(nil)
		for range 600 {
			realClock.Sleep(time.Second)
			require.False(t, n2.isLeader() || n3.isLeader() || n4.isLeader())
		}
	})
}
