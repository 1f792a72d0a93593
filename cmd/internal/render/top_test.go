package render

import (
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/inspect"
)

func newBusyTopSample() TopSample {
	t := TopSample{
		Cluster: NewClusterStatus([]NodeStatus{
			newTestNode("n1", "leader", 100), newTestNode("n2", "follower", 98), newUnreachableNode("n3"),
		}),
		SamplePeriod: 2 * time.Second, GrantsPerSecond: 1234.5, RequestsPerSecond: map[string]float64{"n1": 2469, "n2": 0.4},
		ReadInfo: testWaiters.ReadInfo,
	}
	t.Cluster.Nodes[0].Status.Clients = 12
	t.Principals = NewPrincipalUsageList(&testAccess).Principals
	found := inspect.FoundLocks{Sessions: append(testSessions.Sessions, testWaiters.Sessions...), ReadInfo: testWaiters.ReadInfo}
	found.ReadInfo.Now = testWaiters.Now
	for _, l := range testLocks.Locks {
		if w := testWaiters.Waiters[0]; w.Path == l.Path {
			l.WaitingSession, l.WaitingSince = w.Session, w.QueuedAt
		}
		found.Locks = append(found.Locks, l)
	}
	found.Locks = append(found.Locks, client.LockInfo{
		Path: "/redis/0/hot", Holders: testLocks.Locks[0].Holders[:1], Attempts: client.Attempts{Granted: 9, Rejected: 91, RejectedSince: 1},
	})
	t.AddLocks(&found)
	t.AddSessions(found.Sessions)
	t.SessionsInJeopardy = 1
	t.Sort(SortByQueueLength)
	return t
}

func TestTopShowsTheHolderOnNarrowTerminals(t *testing.T) {
	top := newBusyTopSample()
	top.Locks = []TopLock{{
		Path: "/shop/orders/europe/warehouse-7/42", Mode: client.ModeExclusive, HolderCount: 1,
		OldestHolder: "deploy@ci-runner-17[24530] migrate.sh",
		HoldTime:     time.Minute, WaiterCount: 3, WaitTime: time.Second, FirstWaiter: "deploy@ci-runner-18[24531] release.sh",
	}}
	top.Sessions[0].Label = top.Locks[0].OldestHolder
	for width, want := range map[int]string{
		160: `/shop/orders/europe/warehouse-7/42 +3 +1s +deploy@ci-runner-18\S+ release.sh +exclusive +1m +deploy@ci-runner-17\S+ migrate.sh\n`,
		120: `/shop/orders/europe/warehouse-7/42 +3 +1s +exclusive +1m +deploy@ci-runner-17\S+ migrate.sh\n`,
		80:  `/shop/orders/\S*…\S*7/42 +3 +1s +1m +deploy@ci\S*…\S* migrate.sh\n`,
	} {
		var b strings.Builder
		require.NoError(t, WriteTop(&b, FormatTable, top, SortByQueueLength, width))
		screen := ClipToScreen(b.String(), 100, width)
		assert.Regexp(t, want, screen, width)
		assert.Regexp(t, `ALIVE .* deploy@ci.* migrate.sh`, screen, width)
	}
}

func TestTopSortOrders(t *testing.T) {
	top := newBusyTopSample()
	top.Locks = []TopLock{
		{Path: "/a", WaiterCount: 1, WaitTime: 3, HoldTime: 2},
		{Path: "/b", WaiterCount: 2, WaitTime: 1, HoldTime: 3},
		{Path: "/c", WaiterCount: 2, WaitTime: 2, HoldTime: 1},
	}
	for order, want := range map[TopSortOrder][]string{
		SortByQueueLength: {"/b", "/c", "/a"}, SortByWaitTime: {"/a", "/c", "/b"}, SortByHoldTime: {"/b", "/a", "/c"},
	} {
		top.Sort(order)
		var got []string
		for _, l := range top.Locks {
			got = append(got, l.Path)
		}
		assert.Equal(t, want, got, order)
	}
	top.TruncateLists(2)
	assert.Len(t, top.Locks, 2)
	cmd := new(cobra.Command)
	order, set := AddTopSortFlag(cmd), cmd.Flag("sort").Value.Set
	require.ErrorContains(t, set("hodl"), `did you mean "hold"?`)
	for range topSortOrders {
		require.NoError(t, set(string(order.Next())))
	}
	assert.Equal(t, SortByQueueLength, *order)
}

func TestTopShowsSortColumnFirst(t *testing.T) {
	for order, want := range map[TopSortOrder]string{
		SortByQueueLength: "(?s)Locks by .*Sessions by .*Principals by ",
		SortByRequestRate: "(?s)Sessions by .*Principals by .*Locks by ",
	} {
		var b strings.Builder
		require.NoError(t, WriteTop(&b, FormatTable, newBusyTopSample(), order, 0 /* width */))
		assert.Regexp(t, want, b.String())
	}
}

func TestClipToScreen(t *testing.T) {
	assert.Equal(t, "äb\ncd", ClipToScreen("äbc\ncd\nefg\n", 2, 2))
	assert.Empty(t, ClipToScreen("a\n", 0, 5))
	assert.Equal(t, "a\nb", ClipToScreen("a\nb", 9, 9))
}
