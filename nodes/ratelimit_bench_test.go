package nodes_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/nodestest"
)

// takePermitsFrame returns the nth request, spreading requests across 10,000 limiters.
func takePermitsFrame(path string, n int64) *lockstepv1.ClientFrame {
	return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_TakePermits{TakePermits: &lockstepv1.TakePermits{
		RequestId: fmt.Sprintf("%026d", n),
		Limits: []*lockstepv1.RateLimit{
			{Path: path, Key: fmt.Append(nil, n%10_000), Rate: 1000, PeriodNs: int64(time.Hour), Burst: 1000, Cost: 1},
		},
	}}}
}

// BenchmarkTakeVersusAcquire compares a rate limit call with an acquire, through three nodes as in
// BenchmarkAcquireRelease. The locks are not released.
func BenchmarkTakeVersusAcquire(b *testing.B) {
	b.Run("take", func(b *testing.B) {
		benchmarkCalls(b, func(_ *lockstepv1.RequestHeader, n int64) *lockstepv1.ClientFrame {
			return takePermitsFrame("/bench", n)
		})
	})
	b.Run("acquire", func(b *testing.B) {
		benchmarkCalls(b, func(h *lockstepv1.RequestHeader, n int64) *lockstepv1.ClientFrame {
			return &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
				Header: h, Owner: 1, Path: fmt.Sprintf("/bench/%x", uint64(n)*0x9e3779b97f4a7c15), Mode: lockstepv1.Mode_MODE_EXCLUSIVE,
			}}}
		})
	})
}

func benchmarkCalls(b *testing.B, frame func(h *lockstepv1.RequestHeader, n int64) *lockstepv1.ClientFrame) {
	b.Helper()
	c := nodestest.Start(b, nodestest.Config{})
	network, _ := c.NewClientHost("bench")
	caller := nodestest.NewRawClient(b, c.Connect(network, c.AwaitLeader()))
	sessions := make([]uint64, 64)
	for i := range sessions {
		sessions[i] = caller.MustCall(openSessionFrame(fmt.Appendf(nil, "the secret of worker %d", i))).GetSessionOpened().GetSession()
	}
	b.ReportAllocs()
	b.ResetTimer()
	var calls atomic.Int64
	var group sync.WaitGroup
	for _, session := range sessions {
		group.Go(func() {
			var sequence uint64
			for n := calls.Add(1); n <= int64(b.N); n = calls.Add(1) {
				sequence++
				f := caller.MustCall(frame(&lockstepv1.RequestHeader{Session: session, Sequence: sequence, AckedThrough: sequence - 1}, n))
				if f.GetGranted() == nil && !f.GetRateDecision().GetAllowed() {
					b.Error(f)
					return
				}
			}
		})
	}
	group.Wait()
	b.StopTimer()
}
