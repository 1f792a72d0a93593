package nodes_test

import (
	"errors"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/health"
	"lockstep/nodes"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/nodestest"
)

func TestMayStopOnlyIfTheOthersAreAQuorum(t *testing.T) {
	inCluster(t, nodestest.Config{Nodes: 3}, func(t *testing.T, c *nodestest.Cluster) {
		leader, follower, lost := c.Leader(), c.Followers()[0], c.Followers()[1]
		allMay := func() bool { return c.Node(leader).MayStop() == nil && c.Node(follower).MayStop() == nil }
		c.Await("a healthy cluster to spare a node", allMay)

		c.Crash(lost)
		require.ErrorIs(t, c.Node(follower).MayStop(), nodes.ErrNoQuorum, "an earlier status does not count")
		require.ErrorIs(t, c.Node(leader).MayStop(), nodes.ErrNoQuorum)

		c.Exchange(lost, memstore.New())
		c.Restart(lost)
		c.Await("the empty node to be dispensable", func() bool { return c.Node(lost).MayStop() == nil })
		require.ErrorIs(t, c.Node(leader).MayStop(), nodes.ErrNoQuorum, "an empty disk does not count")

		require.NoError(t, c.Node(leader).Replace(t.Context(), lost))
		c.Await("the new disk to count", allMay)
	})
}

func TestLeaderMayStopOnlyIfAQuorumIsConnected(t *testing.T) {
	for name, tt := range map[string]struct {
		nodes int
		// cuts lists the links between followers that drop all packets in one direction.
		cuts    [][2]int
		mayStop bool
	}{
		"both directions":        {3, [][2]int{{0, 1}, {1, 0}}, false},
		"one direction":          {3, [][2]int{{1, 0}}, false},
		"one link of five nodes": {5, [][2]int{{0, 1}}, true},
		"two pairs":              {5, [][2]int{{0, 2}, {0, 3}, {1, 2}, {1, 3}}, false},
		"star":                   {5, [][2]int{{1, 2}, {1, 3}, {2, 3}}, false},
	} {
		t.Run(name, func(t *testing.T) {
			inCluster(t, nodestest.Config{Nodes: tt.nodes}, func(t *testing.T, c *nodestest.Cluster) {
				leader, followers := c.Node(c.Leader()), c.Followers()
				c.Await("a healthy cluster", func() bool { return leader.MayStop() == nil })
				for _, cut := range tt.cuts {
					c.Net().Cut(followers[cut[0]], followers[cut[1]])
				}
				for range 2 { // before and after the connections time out
					err := leader.MayStop()
					require.Equal(t, tt.mayStop, err == nil, err)
					if err != nil {
						require.ErrorIs(t, err, nodes.ErrNeeded)
						require.ErrorContains(t, err, "cannot reach each other")
					}
					settle(c, time.Minute)
				}
				assert.Contains(t, c.Node(followers[tt.cuts[0][0]]).Status().GetUnreachableVoters(), followers[tt.cuts[0][1]])
				c.Net().HealAll()
				c.Await("the links to recover", func() bool { return leader.MayStop() == nil })
			})
		})
	}
}

func TestOnlyVoterMayNeverStop(t *testing.T) {
	inCluster(t, nodestest.Config{Nodes: 1}, func(t *testing.T, c *nodestest.Cluster) {
		require.ErrorIs(t, c.Node(c.Leader()).MayStop(), nodes.ErrFewVoters)
	})
}

func TestSeverityDecidesWhichChecksFail(t *testing.T) {
	for _, code := range []health.Code{health.DiskLow, health.ClusterInactive, health.DiskUnwritable, health.ListenerFailed} {
		t.Run(string(code), func(t *testing.T) {
			var affected atomic.Value
			cfg := nodestest.Config{HostProblems: func(name string) (all health.Problems) {
				if affected.Load() == name {
					all.Add(code, name, "injected", "")
				}
				return all
			}}
			inCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
				leader, victim, other := c.Node(c.Leader()), c.Followers()[0], c.Followers()[1]
				c.Await("a healthy cluster", func() bool { return leader.MayStop() == nil })
				affected.Store(victim)
				fatal := code.Severity() == health.Fatal
				failing := fatal || code.Severity() == health.Error
				assert.Equal(t, fatal, c.Node(victim).Healthy() != nil, "liveness")
				assert.Equal(t, failing, c.Node(victim).Ready() != nil, "readiness")
				assert.NoError(t, c.Node(victim).MayStop())
				assert.Equal(t, failing, errors.Is(leader.MayStop(), nodes.ErrNoQuorum), "stopping another node")
				assert.Equal(t, failing, errors.Is(leader.Remove(t.Context(), other), nodes.ErrNoQuorum), "removing another node")
				require.Equal(t, failing, errors.Is(leader.HandOver(t.Context(), "", victim), nodes.ErrUnresponsive), "transfer")
				if failing {
					c.Crash(other)
					assert.ErrorIs(t, c.Node(victim).MayStop(), nodes.ErrNeeded)
					c.Crash(c.Leader())
					c.Await("the loss of the leader", func() bool { return !errors.Is(c.Node(victim).MayStop(), nodes.ErrNeeded) })
				}
			})
		})
	}
}
