package watch_test

import (
	"math"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine/authz"
	"lockstep/nodes/group/watch"
)

// laggingNode is a node that has applied one entry. The test decides how its checks with the leader end.
type laggingNode struct {
	*fakeClient
	hub          *watch.Hub
	checkResults chan *lockstepv1.Problem
}

func withLaggingNode(t *testing.T, test func(t *testing.T, n laggingNode)) {
	synctest.Test(t, func(t *testing.T) {
		n := laggingNode{hub: newHub(t, smallConfig()), checkResults: make(chan *lockstepv1.Problem)}
		defer close(n.checkResults)
		applyEvents(n.hub, 1, "/a/1")
		n.fakeClient = connectWithDeps(t, n.hub, watch.Deps{
			StateSource: newFakeReplica(n.hub), Clock: clockwork.NewRealClock(),
			IsOperator: func() bool { return false }, ACL: func() *authz.ACL { return nil }, ACLVersion: func() uint64 { return 0 },
			ConfirmUpToDate: func(time.Duration) *lockstepv1.Problem { return <-n.checkResults },
		})
		test(t, n)
	})
}

func (n laggingNode) resumeAfterIndex(id, index uint64) {
	n.startWatch(&lockstepv1.StartWatch{Watch: id, Prefix: "/", AfterPosition: &lockstepv1.Position{Index: index, Ordinal: 1}})
	synctest.Wait()
}

func (n laggingNode) finishCheck(problem *lockstepv1.Problem) {
	n.t.Helper()
	select {
	case n.checkResults <- problem:
	case <-clockwork.NewRealClock().After(10 * time.Second):
		n.t.Fatal("no check is running")
	}
}

func (n laggingNode) requireNoFrame() {
	n.t.Helper()
	synctest.Wait()
	require.Empty(n.t, n.frames)
}

func TestWatcherAheadOfNodeGetsNoDuplicates(t *testing.T) {
	withLaggingNode(t, func(t *testing.T, n laggingNode) {
		n.resumeAfterIndex(1, 3)
		applyEvents(n.hub, 2, "/a/2")
		applyEvents(n.hub, 3, "/a/3", "/a/4")
		n.finishCheck(nil)
		require.Equal(t, position(3, 1), n.requireStarted(1))
		require.Equal(t, []string{"/a/4"}, n.readEventPaths(1, 1))
	})
}

func TestOnlyTheLeaderDecidesThatAPositionIsBeyondTheLog(t *testing.T) {
	withLaggingNode(t, func(t *testing.T, n laggingNode) {
		n.resumeAfterIndex(1, 100)
		n.resumeAfterIndex(2, 1)
		n.requireStarted(2)
		for range 3 {
			n.finishCheck(&lockstepv1.Problem{Detail: "no leader"})
			n.requireNoFrame()
		}
		applyEvents(n.hub, 2, "/a/2")
		require.Equal(t, []string{"/a/2"}, n.readEventPaths(2, 1))

		n.finishCheck(nil)
		ended := n.requireEnded(1)
		require.Equal(t, lockstepv1.WatchEnded_REASON_HISTORY_GONE, ended.GetReason())
		require.EqualValues(t, uint64(math.MaxUint64), ended.GetOldestPosition().GetIndex())
		require.Equal(t, 1, n.hub.Stats().OpenWatches)
	})
}

// The position may have been committed after an earlier check read the commit index.
func TestPositionNeedsACheckThatStartedAfterIt(t *testing.T) {
	withLaggingNode(t, func(t *testing.T, n laggingNode) {
		n.resumeAfterIndex(1, 2)
		n.resumeAfterIndex(2, 3)
		applyEvents(n.hub, 2, "/a/2")
		n.finishCheck(nil)
		n.requireStarted(1)
		n.requireNoFrame()
		applyEvents(n.hub, 3, "/a/3")
		require.Equal(t, []string{"/a/3"}, n.readEventPaths(1, 1))
		n.finishCheck(nil)
		n.requireStarted(2)
	})
}

func TestWatchCanStopWhileItsPositionIsChecked(t *testing.T) {
	withLaggingNode(t, func(t *testing.T, n laggingNode) {
		n.resumeAfterIndex(1, 100)
		n.sendRequest(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Stop{Stop: &lockstepv1.StopWatch{Watch: 1}}})
		require.Equal(t, lockstepv1.WatchEnded_REASON_STOPPED, n.requireEnded(1).GetReason())
		n.finishCheck(nil)
		n.requireNoFrame()
		require.Zero(t, n.hub.Stats().OpenWatches)
	})
}
