package nodes_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/nodestest"
)

func TestSessionStateIncludesMissedEvents(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.AwaitLeader())
		g.acquire("/acknowledged")
		held := g.acquire("/a")
		cancelled := g.opsStream.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Cancel{
			Cancel: &lockstepv1.Cancel{Header: g.nextHeader(), TargetSequence: 4},
		}})
		assert.Equal(t, [2]uint64{g.session, 3}, [2]uint64{cancelled.GetSession(), cancelled.GetSequence()})

		old := g.opsStream
		g.reconnectAndBind(c.AwaitLeader())
		responses := g.getSessionState().GetSessionState().GetResponses()
		require.Len(t, responses, 2, "request 1 is acknowledged, and request 4 was never executed")
		assert.EqualValues(t, 2, responses[0].GetSequence())
		assert.Equal(t, held.GetToken(), responses[0].GetGranted().GetGrant().GetToken())
		assert.Equal(t, lockstepv1.Cancelled_OUTCOME_NEVER_EXECUTED, responses[1].GetCancelled().GetOutcome())
		synctest.Wait()
		pushed := old.TakePushedEvents()
		require.Len(t, pushed, 1)
		assert.True(t, pushed[0].GetInterrupted())
	})
}

func TestSessionStateKeepsWaitResultsUntilSeen(t *testing.T) {
	withCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		newRawClient(t, c, "holder", c.AwaitLeader()).acquire("/a")
		g := newRawClient(t, c, "g", c.AwaitLeader())
		require.NotNil(t, g.opsStream.MustCall(g.acquireFrame("/a", 100*time.Millisecond, 0)).GetQueued())
		sleep(c, time.Second)
		g.reconnectAndBind(c.AwaitLeader())
		state := g.getSessionState().GetSessionState()
		require.Len(t, state.GetWaitOutcomes(), 1)
		assert.EqualValues(t, 1, state.GetWaitOutcomes()[0].GetSequence())

		next := g.acquireFrame("/b", 0, 0)
		next.GetAcquire().Header.EventsSeenThrough = state.GetPosition()
		require.NotNil(t, g.opsStream.MustCall(next).GetGranted())
		assert.Empty(t, g.getSessionState().GetSessionState().GetWaitOutcomes())
	})
}
