package render

import (
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/inspect"
)

func TestWaitGraphIsATree(t *testing.T) {
	const minute = client.LogTime(time.Minute)
	heldBy := func(id client.SessionID) []client.GrantInfo {
		return []client.GrantInfo{{Session: id, Mode: client.ModeExclusive, GrantedAt: minute}}
	}
	waits := func(id client.SessionID, path string, holds ...inspect.BlockingLock) []inspect.BlockedRequest {
		return []inspect.BlockedRequest{{Waiter: client.WaiterInfo{Session: id, Path: path, Mode: client.ModeShared}, HeldLocks: holds}}
	}
	inner := inspect.BlockingLock{Path: "/b", Holders: heldBy(2), Waiters: 1}
	inner.Requests = waits(1, "/b", inspect.BlockingLock{Path: "/a", AlreadyListed: true})
	g := inspect.WaitGraph{
		ReadInfo: client.ReadInfo{Now: 5 * minute},
		Sessions: []inspect.SessionInfo{{Session: 1, Label: "ci-7"}, {Session: 2, Label: "evil\n\x1b[2J"}},
		Roots: []inspect.BlockingLock{
			{Path: "/a", InDeadlock: true, Holders: heldBy(1), Waiters: 5, OmittedRequests: 3, Requests: waits(2, "/a", inner)},
			{Path: "/key", Holders: heldBy(0), Attempts: client.Attempts{Rejected: 91, RejectedSince: 3 * minute}},
			{Path: "/c/d", LockDelay: &client.LockDelayInfo{ExpiresAt: 6 * minute}, Waiters: 1, Requests: waits(3, "/c")},
			{Waiters: 1, Requests: waits(4, "/e/f")},
		},
	}
	var out strings.Builder
	require.NoError(t, WriteWaitGraph(&out, FormatTable, g, "/"))
	require.Equal(t, `DEADLOCK: /a is held by ci-7 for 4m (exclusive); 5 waiters
├─ evil\n\x1b[2J has waited 5m (shared)
│  └─ /b is held by evil\n\x1b[2J for 4m (exclusive); 1 waiter
│     └─ ci-7 has waited 5m (shared)
│        └─ /a again, which closes the cycle
└─ 3 more requests

/key is held by an ended session for 4m (exclusive)
└─ non-blocking attempts have been rejected for 2m (91 recent attempts)

/c/d is blocked by a lock delay that expires in 1m; 1 waiter
└─ session 3 has waited 5m for /c (shared)

Locks you do not have permission to view; 1 waiter
└─ session 4 has waited 5m for /e/f (shared)
`, out.String())
}

func TestWaitGraphLabelsStuckAndExpectedTrees(t *testing.T) {
	g := inspect.WaitGraph{Roots: []inspect.BlockingLock{{Path: "/a", Stuck: true}, {Path: "/b"}, {Path: "/c", LongWaitExpected: true}}}
	var out strings.Builder
	require.NoError(t, WriteWaitGraph(&out, FormatTable, g, "/"))
	require.Regexp(t, `^STUCK: /a.*\n\n/b.*\n\nExpected: /c`, out.String())
}
