package client_test

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/api/health"
	"lockstep/client/admin"
	"lockstep/client/clienttest"
	"lockstep/nodes/nodestest"
)

func TestClusterStatusWaitsBrieflyForUnreachableNodes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := clienttest.Start(t, nodestest.Config{})
		leader, followers := c.AwaitLeader(), c.Followers()
		one, _ := c.Connect(t)
		mustOpenSession(t, one) // connects to the leader
		ask := func() admin.Cluster {
			c.Sleep(3 * time.Second)
			began := testClock.Now()
			var tabs sync.WaitGroup
			var responses [10]admin.Cluster
			for i := range responses {
				tabs.Go(func() {
					var err error
					responses[i], err = admin.New(one).Cluster(t.Context())
					assert.NoError(t, err)
				})
			}
			tabs.Wait()
			assert.Less(t, testClock.Since(began), 900*time.Millisecond)
			require.Len(t, responses[0].Nodes, 3)
			return responses[0]
		}
		state := ask()
		assert.Equal(t, leader, state.Leader)
		assert.Empty(t, state.Problems)
		for _, n := range state.Nodes {
			assert.Equal(t, n.Node, n.Status.Node)
			assert.True(t, n.Status.Quorum)
		}

		c.Isolate(followers[0])
		state = ask()
		assert.Equal(t, leader, state.Leader)
		require.Len(t, state.Problems, 1)
		assert.True(t, state.Problems.NodeFailures(followers[0]).HasCode(health.NodeUnreachable))
		assert.Equal(t, health.StateDegraded, state.Health)

		c.Crash(followers[1])
		state = ask()
		assert.Empty(t, state.Leader)
		require.Len(t, state.Problems, 3)
		assert.Contains(t, state.Summary, "no quorum: 1 of 3")
		assert.Equal(t, health.StateDown, state.Health)
	})
}
