package metrics

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"lockstep/api/capacity"
	"lockstep/api/health"
	"lockstep/engine"
	"lockstep/nodes"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/serve"
)

// BenchmarkLeaderMetrics measures the leader's metrics overhead per acquire and release.
func BenchmarkLeaderMetrics(b *testing.B) {
	m := New()
	const pairs = 16
	a := &replica.AppliedEntry{Entry: engine.Entry{Batch: engine.Batch{Time: 1}}}
	for range pairs {
		a.Entry.Commands = append(a.Entry.Commands, &engine.Acquire{Path: "/bench/1"}, &engine.Release{Path: "/bench/1"})
		a.Outcome.Results = append(a.Outcome.Results, &engine.Granted{}, &engine.Released{})
		a.Outcome.Events = append(a.Outcome.Events,
			engine.Event{Kind: engine.EventGranted, Path: "/bench/1"},
			engine.Event{Kind: engine.EventGrantEnded, Path: "/bench/1", Reason: engine.EndReleased})
	}
	b.ReportAllocs()
	for b.Loop() {
		m.ObserveLeaderApply(nil, a, 1000)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*pairs), "ns/pair")
}

// BenchmarkScrape measures scraping a leader with the maximum number of namespaces.
func BenchmarkScrape(b *testing.B) {
	m := New()
	for i := range 2 * MaxNamespaceLabels {
		m.ObserveLeaderApply(nil,
			&replica.AppliedEntry{
				Outcome: engine.ApplyResult{Events: []engine.Event{{Kind: engine.EventGranted, Path: "/" + string(rune('A'+i))}}},
			}, 0)
	}
	m.SetDataSources(Deps{
		Stats: func() nodes.Stats { return nodes.Stats{} }, Problems: func() health.Problems { return nil },
		ReplicationLag: func() serve.ReplicationLag { return serve.ReplicationLag{} }, RejectedCertCount: func() uint64 { return 0 },
		BlockedRequests: func() serve.BlockingAges { return serve.BlockingAges{} }, CapacityUsage: func() capacity.UsageReport { return nil },
		DiskFreeBytes: func() (uint64, error) { return 0, nil }, Certificates: func() []Certificate { return nil },
	})
	for b.Loop() {
		m.Handler().ServeHTTP(httptest.NewRecorder(), httptest.NewRequest(http.MethodGet, "/metrics", nil))
	}
}
