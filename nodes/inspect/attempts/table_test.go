package attempts

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
)

func second(n int) engine.LogTime { return engine.LogTime(time.Duration(n) * time.Second) }

func want(path string) engine.LockRequest {
	return engine.LockRequest{Path: path, Mode: engine.Exclusive}
}

func TestRecentCountsDuringRejections(t *testing.T) {
	var table Table
	for now := 1; now <= 600; now++ {
		table.Reject("p", want("/a"), second(now))
	}
	require.Equal(t, Counts{Rejected: 240, RejectedSince: second(1)}, table.Of("/a", second(600)))
	table.Follow([]engine.Event{
		{Kind: engine.EventGranted, Path: "/a", Mode: engine.Exclusive, Time: second(601)},
		{Kind: engine.EventGranted, Path: "/b", Time: second(601)},
	})
	require.Equal(t, map[string]Counts{"/a": {Granted: 1, Rejected: 120}}, table.All(second(601)))
	require.Empty(t, table.Pollers(second(601)))
	table.Follow([]engine.Event{{Kind: engine.EventSessionOpened, Time: second(720)}})
	require.Empty(t, table.rows)
	require.Empty(t, table.added)
}

func TestPollerActivityUsesRetryInterval(t *testing.T) {
	var table Table
	table.Reject("cron", want("/a"), second(1))
	require.Len(t, table.Pollers(second(11)), 1)
	require.Empty(t, table.Pollers(second(12)), "it may have been a single attempt")
	table.Reject("cron", want("/a"), second(61))
	require.Equal(t, []engine.Poller{{LockRequest: want("/a"), RejectedSince: second(1)}}, table.Pollers(second(121)))
	table.Follow([]engine.Event{{Kind: engine.EventLeadershipBegan, Time: second(121)}})
	require.Empty(t, table.Pollers(second(121)))
}

func TestHourlyJobOnTwoHostsIsActive(t *testing.T) {
	var table Table
	for _, now := range []int{1, 2, 3601, 3602} {
		table.Reject("cron", want("/a"), second(now))
	}
	require.Equal(t, Counts{Rejected: 2, RejectedSince: second(1)}, table.Of("/a", second(7200)))
	require.Empty(t, table.All(second(3*3600)))
}

func TestReadersDoNotHideAWriterThatPolls(t *testing.T) {
	var table Table
	table.Reject("writer", want("/a"), second(1))
	table.Follow([]engine.Event{{Kind: engine.EventGranted, Path: "/a", Mode: engine.Shared, Time: second(2)}})
	require.Len(t, table.Pollers(second(3)), 1)
}

func TestFloodsDisplaceOnlyTheirOwnPaths(t *testing.T) {
	var table Table
	table.Reject("early", want("/early"), 1)
	for i := range 10 * maxPaths {
		table.Reject(fmt.Sprint("flood", i%5), want(fmt.Sprint("/", i)), 2)
		table.Reject("flood0", want("/hot"), 2)
	}
	table.Reject("late", want("/late"), 3)
	all := table.All(3)
	require.LessOrEqual(t, len(all), 2*maxPaths)
	require.Equal(t, []uint64{1, 1, 10 * maxPaths}, []uint64{all["/early"].Rejected, all["/late"].Rejected, all["/hot"].Rejected})
}

func BenchmarkReject(b *testing.B) {
	var table Table
	b.ReportAllocs()
	for b.Loop() {
		table.Reject("p", want("/redis/0/orders"), 1)
	}
}
