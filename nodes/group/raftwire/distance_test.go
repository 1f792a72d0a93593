package raftwire_test

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
)

const distantRoundTrip = 200 * time.Millisecond

// rejoinOverSlowLinks reconnects a node over slow links, and returns how many round trips it takes to apply index.
func (c *testCluster) rejoinOverSlowLinks(n *testNode, index uint64) int {
	for other := range c.nodes {
		c.net.SetLatency(n.name, other, distantRoundTrip/2)
		c.net.SetLatency(other, n.name, distantRoundTrip/2)
	}
	n.start()
	c.waitUntil("it hears from a leader", func() bool {
		leader, _ := n.raft.Leader()
		return leader != ""
	})
	began := monoClock.Now()
	c.waitUntil("it has caught up", func() bool { return n.machine.lastIndex() >= index })
	return int(monoClock.Since(began) / distantRoundTrip)
}

func TestU19_FollowerCatchesUpInFewRoundTrips(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		behind := c.anyFollower()
		behind.stop()
		leader := c.waitForLeader()
		commitEntries(leader, 2000, 0)
		assert.Less(t, c.rejoinOverSlowLinks(behind, leader.machine.lastIndex()), 10)
	})
}

func TestU19_FormerLeaderDropsConflictsInFewRoundTrips(t *testing.T) {
	withCluster(t, 3, func(t *testing.T, c *testCluster) {
		former := c.waitForLeader()
		c.isolate(former)
		for range 60 {
			former.raft.Propose([]byte("lost"))
		}
		former.stop()
		c.net.HealAll()
		commitEntries(c.waitForLeader(), 60, 0)
		// The next leader starts looking for a match at the end of its own log.
		require.NoError(t, c.waitForLeader().raft.TransferLeadership(t.Context(), c.anyFollower().name))
		assert.Less(t, c.rejoinOverSlowLinks(former, c.propose("last")), 10)
		assert.False(t, former.machine.hasApplied("lost"))
	})
}

type countingStableStore struct {
	*memstore.Store
	writes, votes atomic.Int64
}

func (s *countingStableStore) Set(key, value []byte) error {
	switch string(key) {
	case "lockstep.vote":
		s.votes.Add(1)
		s.writes.Add(1)
	case "CurrentTerm":
		s.writes.Add(1)
	}
	return s.Store.Set(key, value)
}

func withCountingStableStores(t *testing.T, f func(*testing.T, *testCluster, map[*testNode]*countingStableStore)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c, stables := newCluster(t, 3), map[*testNode]*countingStableStore{}
		for _, n := range c.nodes {
			s := &countingStableStore{Store: memstore.New()}
			stables[n] = s
			n.openStores = func() (raftwire.Stores, func()) {
				return raftwire.Stores{Log: s.Store, Stable: s, Snapshots: s.Store}, func() {}
			}
		}
		defer c.stopAll()
		c.startAll()
		c.requireConverged(c.propose("first"))
		for _, s := range stables {
			s.writes.Store(0)
			s.votes.Store(0)
		}
		f(t, c, stables)
	})
}

func TestU18_TermAndVoteShareOneWrite(t *testing.T) {
	withCountingStableStores(t, func(t *testing.T, c *testCluster, stables map[*testNode]*countingStableStore) {
		require.NoError(t, c.waitForLeader().raft.TransferLeadership(t.Context(), c.anyFollower().name))
		c.requireConverged(c.propose("second"))
		term := c.waitForLeader().raft.Term()
		for n, s := range stables {
			assert.Equal(t, int64(1), s.writes.Load(), n.name)
			n.stop()
		}
		for n := range stables {
			n.start()
			assert.Equal(t, term, n.raft.Term(), n.name)
		}
	})
}

func TestU18_NoVoteIsStoredForAShorterLog(t *testing.T) {
	withCountingStableStores(t, func(t *testing.T, c *testCluster, stables map[*testNode]*countingStableStore) {
		voter, candidate := c.anyFollower(), c.waitForLeader()
		request := &raft.RequestVoteRequest{
			Term: voter.raft.Term() + 1, LastLogTerm: voter.raft.LastTerm(), LastLogIndex: voter.raft.LastIndex() - 1, LeadershipTransfer: true,
		}
		var response raft.RequestVoteResponse
		require.NoError(t, candidate.raft.Transport().RequestVote(raft.ServerID(voter.name), "", request, &response))
		assert.False(t, response.Granted)
		assert.Equal(t, request.Term, voter.raft.Term())
		assert.Zero(t, stables[voter].votes.Load())
	})
}
