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

func TestStateIncludesMissedEvents(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		g := newRawClient(t, c, "g", c.Leader())
		g.acquire("/acknowledged")
		held := g.acquire("/a")
		cancelled := g.ops.Must(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Cancel{
			Cancel: &lockstepv1.Cancel{Header: g.header(), TargetSequence: 4},
		}})
		assert.Equal(t, [2]uint64{g.session, 3}, [2]uint64{cancelled.GetSession(), cancelled.GetSequence()})

		old := g.ops
		g.move(c.Leader())
		responses := g.state().GetSessionState().GetResponses()
		require.Len(t, responses, 2, "request 1 is acknowledged, and request 4 was never executed")
		assert.EqualValues(t, 2, responses[0].GetSequence())
		assert.Equal(t, held.GetToken(), responses[0].GetGranted().GetGrant().GetToken())
		assert.Equal(t, lockstepv1.Cancelled_OUTCOME_NEVER_EXECUTED, responses[1].GetCancelled().GetOutcome())
		synctest.Wait()
		pushed := old.Pushed()
		require.Len(t, pushed, 1)
		assert.True(t, pushed[0].GetInterrupted())
	})
}

func TestStateKeepsWaitResultsUntilSeen(t *testing.T) {
	inCluster(t, nodestest.Config{}, func(t *testing.T, c *nodestest.Cluster) {
		newRawClient(t, c, "holder", c.Leader()).acquire("/a")
		g := newRawClient(t, c, "g", c.Leader())
		require.NotNil(t, g.ops.Must(g.acquireFrame("/a", 100*time.Millisecond, 0)).GetQueued())
		sleep(c, time.Second)
		g.move(c.Leader())
		state := g.state().GetSessionState()
		require.Len(t, state.GetWaitOutcomes(), 1)
		assert.EqualValues(t, 1, state.GetWaitOutcomes()[0].GetSequence())

		next := g.acquireFrame("/b", 0, 0)
		next.GetAcquire().Header.EventsSeenThrough = state.GetPosition()
		require.NotNil(t, g.ops.Must(next).GetGranted())
		assert.Empty(t, g.state().GetSessionState().GetWaitOutcomes())
	})
}
