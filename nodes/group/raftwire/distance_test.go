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

// rejoinFromAfar reconnects a node over slow links, and returns how many round trips it takes to apply index.
func (c *cluster) rejoinFromAfar(n *node, index uint64) int {
	for other := range c.nodes {
		c.net.SetLatency(n.name, other, distantRoundTrip/2)
		c.net.SetLatency(other, n.name, distantRoundTrip/2)
	}
	n.start()
	c.until("it hears from a leader", func() bool {
		leader, _ := n.raft.Leader()
		return leader != ""
	})
	began := mono.Now()
	c.until("it has caught up", func() bool { return n.machine.last() >= index })
	return int(mono.Since(began) / distantRoundTrip)
}

func TestU19_FollowerCatchesUpInFewRoundTrips(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		behind := c.follower()
		behind.stop()
		leader := c.leader()
		drive(leader, 2000, 0)
		assert.Less(t, c.rejoinFromAfar(behind, leader.machine.last()), 10)
	})
}

func TestU19_FormerLeaderDropsConflictsInFewRoundTrips(t *testing.T) {
	inCluster(t, 3, func(t *testing.T, c *cluster) {
		former := c.leader()
		c.isolate(former)
		for range 60 {
			former.raft.Propose([]byte("lost"))
		}
		former.stop()
		c.net.HealAll()
		drive(c.leader(), 60, 0)
		// The next leader starts looking for a match at the end of its own log.
		require.NoError(t, c.leader().raft.Transfer(t.Context(), c.follower().name))
		assert.Less(t, c.rejoinFromAfar(former, c.propose("last")), 10)
		assert.False(t, former.machine.has("lost"))
	})
}

// countedStable counts the writes of terms and votes.
type countedStable struct {
	*memstore.Store
	writes, votes atomic.Int64
}

func (s *countedStable) Set(key, value []byte) error {
	switch string(key) {
	case "lockstep.vote":
		s.votes.Add(1)
		s.writes.Add(1)
	case "CurrentTerm":
		s.writes.Add(1)
	}
	return s.Store.Set(key, value)
}

func withCountedStables(t *testing.T, f func(*testing.T, *cluster, map[*node]*countedStable)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		c, stables := newCluster(t, 3), map[*node]*countedStable{}
		for _, n := range c.nodes {
			s := &countedStable{Store: memstore.New()}
			stables[n] = s
			n.disk = func() (raftwire.Stores, func()) {
				return raftwire.Stores{Log: s.Store, Stable: s, Snapshots: s.Store}, func() {}
			}
		}
		defer c.stopAll()
		c.startAll()
		c.agreed(c.propose("first"))
		for _, s := range stables {
			s.writes.Store(0)
			s.votes.Store(0)
		}
		f(t, c, stables)
	})
}

func TestU18_TermAndVoteShareOneWrite(t *testing.T) {
	withCountedStables(t, func(t *testing.T, c *cluster, stables map[*node]*countedStable) {
		require.NoError(t, c.leader().raft.Transfer(t.Context(), c.follower().name))
		c.agreed(c.propose("second"))
		term := c.leader().raft.Term()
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
	withCountedStables(t, func(t *testing.T, c *cluster, stables map[*node]*countedStable) {
		voter, candidate := c.follower(), c.leader()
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
