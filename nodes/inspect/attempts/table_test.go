package attempts

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/engine"
)

func logTimeSeconds(n int) engine.LogTime { return engine.LogTime(time.Duration(n) * time.Second) }

func exclusiveRequest(path string) engine.LockRequest {
	return engine.LockRequest{Path: path, Mode: engine.Exclusive}
}

func TestRecentCountsDuringRejections(t *testing.T) {
	var table TryLockTracker
	for now := 1; now <= 600; now++ {
		table.RecordRejection("p", exclusiveRequest("/a"), logTimeSeconds(now))
	}
	require.Equal(t, TryLockCounts{Rejected: 240, RejectionStreakStart: logTimeSeconds(1)}, table.PathCounts("/a", logTimeSeconds(600)))
	table.RecordEvents([]engine.Event{
		{Kind: engine.EventGranted, Path: "/a", Mode: engine.Exclusive, Time: logTimeSeconds(601)},
		{Kind: engine.EventGranted, Path: "/b", Time: logTimeSeconds(601)},
	})
	require.Equal(t, map[string]TryLockCounts{"/a": {Granted: 1, Rejected: 120}}, table.AllCounts(logTimeSeconds(601)))
	require.Empty(t, table.ActivePollers(logTimeSeconds(601)))
	table.RecordEvents([]engine.Event{{Kind: engine.EventSessionOpened, Time: logTimeSeconds(720)}})
	require.Empty(t, table.statsByPath)
	require.Empty(t, table.lruByPrincipal)
}

func TestPollerActivityUsesRetryInterval(t *testing.T) {
	var table TryLockTracker
	table.RecordRejection("cron", exclusiveRequest("/a"), logTimeSeconds(1))
	require.Len(t, table.ActivePollers(logTimeSeconds(11)), 1)
	require.Empty(t, table.ActivePollers(logTimeSeconds(12)), "it may have been a single attempt")
	table.RecordRejection("cron", exclusiveRequest("/a"), logTimeSeconds(61))
	require.Equal(t, []engine.PolledLock{{LockRequest: exclusiveRequest("/a"), RejectedSince: logTimeSeconds(1)}},
		table.ActivePollers(logTimeSeconds(121)))
	table.RecordEvents([]engine.Event{{Kind: engine.EventLeadershipBegan, Time: logTimeSeconds(121)}})
	require.Empty(t, table.ActivePollers(logTimeSeconds(121)))
}

func TestHourlyPollerCountsAsActive(t *testing.T) {
	var table TryLockTracker
	for _, now := range []int{1, 2, 3601, 3602} {
		table.RecordRejection("cron", exclusiveRequest("/a"), logTimeSeconds(now))
	}
	require.Equal(t, TryLockCounts{Rejected: 2, RejectionStreakStart: logTimeSeconds(1)}, table.PathCounts("/a", logTimeSeconds(7200)))
	require.Empty(t, table.AllCounts(logTimeSeconds(3*3600)))
}

func TestSharedGrantKeepsExclusivePollerActive(t *testing.T) {
	var table TryLockTracker
	table.RecordRejection("writer", exclusiveRequest("/a"), logTimeSeconds(1))
	table.RecordEvents([]engine.Event{{Kind: engine.EventGranted, Path: "/a", Mode: engine.Shared, Time: logTimeSeconds(2)}})
	require.Len(t, table.ActivePollers(logTimeSeconds(3)), 1)
}

func TestFloodingPrincipalEvictsOnlyOwnPaths(t *testing.T) {
	var table TryLockTracker
	table.RecordRejection("early", exclusiveRequest("/early"), 1)
	for i := range 10 * maxPathsPerPrincipal {
		table.RecordRejection(fmt.Sprint("flood", i%5), exclusiveRequest(fmt.Sprint("/", i)), 2)
		table.RecordRejection("flood0", exclusiveRequest("/hot"), 2)
	}
	table.RecordRejection("late", exclusiveRequest("/late"), 3)
	all := table.AllCounts(3)
	require.LessOrEqual(t, len(all), 2*maxPathsPerPrincipal)
	require.Equal(t, []uint64{1, 1, 10 * maxPathsPerPrincipal}, []uint64{all["/early"].Rejected, all["/late"].Rejected, all["/hot"].Rejected})
}

func BenchmarkReject(b *testing.B) {
	var table TryLockTracker
	b.ReportAllocs()
	for b.Loop() {
		table.RecordRejection("p", exclusiveRequest("/redis/0/orders"), 1)
	}
}
