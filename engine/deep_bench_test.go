package engine

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
)

// deepest returns maximum-depth locks that share only their first segment. Requesting all of them uses
// 1 + 31*locks queues.
func deepest(locks int) []LockRequest {
	requested := make([]LockRequest, locks)
	for i := range requested {
		path := fmt.Sprintf("/eve/%02d%s", i, strings.Repeat("/dddddddddddddd", lockpath.MaxSegments-2))
		requested[i] = LockRequest{Path: path, Mode: Exclusive}
	}
	return requested
}

// BenchmarkDeepest measures the most expensive possible requests, which join 249 queues each.
func BenchmarkDeepest(b *testing.B) {
	requested := deepest(8)
	start := func(b *testing.B) *testDriver {
		b.Helper()
		d := newTestDriver(b, 2, SetRules{DeadlockScheme: Detect})
		d.do(&SetACL{Request: d.header(0), AllowLockout: true, ACL: authz.List{
			Rules: []authz.Rule{
				{Principal: "o", Path: "/", Permissions: authz.Admin},
				{Principal: "bench", Path: "/eve", Permissions: authz.Acquire},
			},
			Quotas: []authz.Quota{{Namespace: "/eve", Locks: 1 << 20}},
		}})
		return d
	}
	ask := func(d *testDriver, owner OwnerID, wait Waiting) {
		d.do(&Acquire{Request: d.header(0), Owner: owner, Path: requested[0].Path, Mode: Exclusive, AdditionalLocks: requested[1:], Wait: wait})
	}
	for _, waiting := range []int{0, 1000} {
		b.Run(fmt.Sprintf("enqueue+cancel/%d", waiting), func(b *testing.B) {
			d := start(b)
			d.acquire(0, 1, requested[0].Path, NoWait)
			before := liveHeap()
			for i := range waiting {
				ask(d, OwnerID(i+10), WaitForever)
			}
			kept := liveHeap() - before
			computed(b, func() {
				ask(d, 2, WaitForever)
				d.do(&Cancel{Request: d.header(0), TargetSequence: d.sequence[0] - 1})
			})
			if waiting > 0 {
				b.ReportMetric(kept/float64(waiting)/1024, "KiB/waiter")
			}
			runtime.KeepAlive(d)
		})
	}
	b.Run("grant+release", func(b *testing.B) {
		d := start(b)
		computed(b, func() {
			ask(d, 2, NoWait)
			for i := range requested {
				d.do(&Release{Request: d.header(0), Owner: 2, Path: requested[i].Path, Token: d.e.LastToken() - Token(len(requested)-1-i)})
			}
		})
		require.Zero(b, d.e.Counts().Grants)
	})
}
