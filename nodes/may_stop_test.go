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

func TestSafeToStopRequiresRemainingQuorum(t *testing.T) {
	withCluster(t, nodestest.Config{NodeCount: 3}, func(t *testing.T, c *nodestest.Cluster) {
		leader, follower, lost := c.AwaitLeader(), c.Followers()[0], c.Followers()[1]
		allMay := func() bool {
			return c.Node(leader).CheckSafeToStop() == nil && c.Node(follower).CheckSafeToStop() == nil
		}
		c.Await("a healthy cluster to spare a node", allMay)

		c.Crash(lost)
		require.ErrorIs(t, c.Node(follower).CheckSafeToStop(), nodes.ErrWouldLoseQuorum, "an earlier status does not count")
		require.ErrorIs(t, c.Node(leader).CheckSafeToStop(), nodes.ErrWouldLoseQuorum)

		c.SwapDisk(lost, memstore.New())
		c.StartNode(lost)
		c.Await("the empty node to be dispensable", func() bool { return c.Node(lost).CheckSafeToStop() == nil })
		require.ErrorIs(t, c.Node(leader).CheckSafeToStop(), nodes.ErrWouldLoseQuorum, "an empty disk does not count")

		require.NoError(t, c.Node(leader).ReplaceDisk(t.Context(), lost))
		c.Await("the new disk to count", allMay)
	})
}

func TestSafeToStopRequiresConnectedQuorum(t *testing.T) {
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
			withCluster(t, nodestest.Config{NodeCount: tt.nodes}, func(t *testing.T, c *nodestest.Cluster) {
				leader, followers := c.Node(c.AwaitLeader()), c.Followers()
				c.Await("a healthy cluster", func() bool { return leader.CheckSafeToStop() == nil })
				for _, cut := range tt.cuts {
					c.Net().CutLink(followers[cut[0]], followers[cut[1]])
				}
				for range 2 { // before and after the connections time out
					err := leader.CheckSafeToStop()
					require.Equal(t, tt.mayStop, err == nil, err)
					if err != nil {
						require.ErrorIs(t, err, nodes.ErrNeededForQuorum)
						require.ErrorContains(t, err, "cannot reach each other")
					}
					waitFor(c, time.Minute)
				}
				assert.Contains(t, c.Node(followers[tt.cuts[0][0]]).Status().GetUnreachableVoters(), followers[tt.cuts[0][1]])
				c.Net().HealAll()
				c.Await("the links to recover", func() bool { return leader.CheckSafeToStop() == nil })
			})
		})
	}
}

func TestSingleVoterIsNeverSafeToStop(t *testing.T) {
	withCluster(t, nodestest.Config{NodeCount: 1}, func(t *testing.T, c *nodestest.Cluster) {
		require.ErrorIs(t, c.Node(c.AwaitLeader()).CheckSafeToStop(), nodes.ErrTooFewVoters)
	})
}

func TestProblemSeverityDeterminesFailingProbes(t *testing.T) {
	for _, code := range []health.Code{health.DiskLow, health.ClusterInactive, health.DiskUnwritable, health.ListenerFailed} {
		t.Run(string(code), func(t *testing.T) {
			var affected atomic.Value
			cfg := nodestest.Config{HostProblems: func(name string) (all health.Problems) {
				if affected.Load() == name {
					all.Add(code, name, "injected", "")
				}
				return all
			}}
			withCluster(t, cfg, func(t *testing.T, c *nodestest.Cluster) {
				leader, victim, other := c.Node(c.AwaitLeader()), c.Followers()[0], c.Followers()[1]
				c.Await("a healthy cluster", func() bool { return leader.CheckSafeToStop() == nil })
				affected.Store(victim)
				fatal := code.Severity() == health.SeverityFatal
				failing := fatal || code.Severity() == health.SeverityError
				assert.Equal(t, fatal, c.Node(victim).CheckLiveness() != nil, "liveness")
				assert.Equal(t, failing, c.Node(victim).CheckReadiness() != nil, "readiness")
				assert.NoError(t, c.Node(victim).CheckSafeToStop())
				assert.Equal(t, failing, errors.Is(leader.CheckSafeToStop(), nodes.ErrWouldLoseQuorum), "stopping another node")
				assert.Equal(t, failing, errors.Is(leader.Remove(t.Context(), other), nodes.ErrWouldLoseQuorum), "removing another node")
				require.Equal(t, failing, errors.Is(leader.TransferChecked(t.Context(), "", victim), nodes.ErrNodeUnresponsive), "transfer")
				if failing {
					c.Crash(other)
					assert.ErrorIs(t, c.Node(victim).CheckSafeToStop(), nodes.ErrNeededForQuorum)
					c.Crash(c.AwaitLeader())
					c.Await("the loss of the leader", func() bool { return !errors.Is(c.Node(victim).CheckSafeToStop(), nodes.ErrNeededForQuorum) })
				}
			})
		})
	}
}
