package nodes_test

import (
	"fmt"
	"sync"
	"sync/atomic"
	"testing"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/nodestest"
)

// BenchmarkAcquireRelease measures acquire/release cycles on a three-node cluster. The network and stores are
// in memory, so it only measures the server code.
func BenchmarkAcquireRelease(b *testing.B) {
	for _, sessions := range []int{1, 16, 64, 256} {
		b.Run(fmt.Sprintf("sessions=%d", sessions), func(b *testing.B) { benchmarkAcquireRelease(b, sessions) })
	}
}

func benchmarkAcquireRelease(b *testing.B, sessions int) {
	c := nodestest.Start(b, nodestest.Config{})
	leader := c.AwaitLeader()
	network, _ := c.NewClientHost("bench")
	callers := make([]*nodestest.RawClient, min(4, sessions))
	for i := range callers {
		callers[i] = nodestest.NewRawClient(b, c.Connect(network, leader))
	}
	type worker struct {
		caller  *nodestest.RawClient
		session uint64
	}
	workers := make([]worker, sessions)
	for i := range workers {
		caller := callers[i%len(callers)]
		opened := caller.MustCall(openSessionFrame(fmt.Appendf(nil, "the secret of worker %d", i))).GetSessionOpened()
		workers[i] = worker{caller, opened.GetSession()}
	}
	b.ReportAllocs()
	b.ResetTimer()
	var left atomic.Int64
	left.Store(int64(b.N))
	var group sync.WaitGroup
	for i, w := range workers {
		group.Go(func() {
			path := fmt.Sprintf("/bench/%d", i)
			for sequence := uint64(1); left.Add(-1) >= 0; sequence += 2 {
				f := w.caller.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Acquire{Acquire: &lockstepv1.Acquire{
					Header: &lockstepv1.RequestHeader{Session: w.session, Sequence: sequence, AckedThrough: sequence - 1},
					Owner:  1, Path: path, Mode: lockstepv1.Mode_MODE_EXCLUSIVE,
				}}})
				w.caller.MustCall(&lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Release{Release: &lockstepv1.Release{
					Header: &lockstepv1.RequestHeader{Session: w.session, Sequence: sequence + 1, AckedThrough: sequence},
					Owner:  1, Path: path, Token: f.GetGranted().GetGrant().GetToken(),
				}}})
			}
		})
	}
	group.Wait()
	b.StopTimer()
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "pairs/s")
}
