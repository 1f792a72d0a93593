package metrics

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/testutil/promlint"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client"
	"lockstep/client/clienttest"
	"lockstep/engine"
	"lockstep/nodes"
	"lockstep/nodes/group/raftwire"
	"lockstep/nodes/group/raftwire/memstore"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/nodestest"
)

// scrape returns the value of each series.
func scrape(t *testing.T, m *Metrics, node *nodes.Node) map[string]float64 {
	t.Helper()
	m.SetDataSources(Deps{
		NodeID: "n1", ClusterName: "test", Version: "v1", Stats: node.Stats, Problems: node.HealthProblems,
		ReplicationLag: node.Lag, BlockedRequests: node.BlockingAges,
		CapacityUsage:     node.Capacity,
		RejectedCertCount: func() uint64 { return 7 },
		DiskFreeBytes:     func() (uint64, error) { return 4 << 30, nil },
		Certificates:      func() []Certificate { return []Certificate{{"node", time.Unix(2e9, 0)}} },
	})
	w := httptest.NewRecorder()
	m.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
	require.Equal(t, http.StatusOK, w.Code, w.Body)
	series := map[string]float64{}
	for line := range strings.Lines(w.Body.String()) {
		if strings.HasPrefix(line, "#") {
			continue
		}
		i := strings.LastIndexByte(line, ' ')
		value, err := strconv.ParseFloat(strings.TrimSpace(line[i:]), 64)
		require.NoError(t, err, line)
		series[line[:i]] = value
	}
	return series
}

func TestLeaderMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New()
		store := memstore.New()
		c := clienttest.Start(t, nodestest.Config{
			NodeCount: 1, NewObserver: func(string) nodes.MetricsObserver { return m },
			NewStores: func(string) raftwire.Stores {
				return raftwire.Stores{Log: m.InstrumentLogStore(store), Stable: store, Snapshots: store}
			},
		})
		ctx := t.Context()
		holder, waiter := c.Session(t), c.Session(t)
		grant, err := holder.Lock("/jobs/a").Acquire(ctx)
		require.NoError(t, err)
		_, err = waiter.Locks([]client.LockRequest{{Path: "/jobs/a"}, {Path: "/jobs/b"}}, client.WithWait(2*time.Second)).Acquire(ctx)
		require.ErrorIs(t, err, client.ErrTimeout)
		_, err = waiter.Lock("/jobs/a").TryAcquire(ctx)
		require.ErrorIs(t, err, client.ErrHeld)
		released := make(chan error, 1)
		time.AfterFunc(10*time.Second, func() { released <- grant.Release(ctx) })
		_, err = waiter.Lock("/jobs/a").Acquire(ctx)
		require.NoError(t, err)
		require.NoError(t, <-released)

		s := scrape(t, m, c.Node("n1"))
		for series, want := range map[string]float64{
			`lockstep_acquire_duration_seconds_count{lock_namespace="/jobs"}`:             2,
			`lockstep_queue_length_count{lock_namespace="/jobs"}`:                         2,
			`lockstep_attempts_rejected_total{lock_namespace="/jobs"}`:                    1,
			`lockstep_hold_duration_seconds_count{lock_namespace="/jobs"}`:                1,
			`lockstep_waits_failed_total{lock_namespace="/jobs",reason="wait_timed_out"}`: 1,
			`lockstep_grants_ended_total{lock_namespace="/jobs",reason="released"}`:       1,
			`lockstep_certificate_expiry_timestamp_seconds{certificate="node"}`:           2e9,
			`lockstep_client_connections{route="direct"}`:                                 2,
			`lockstep_failed_logins_total{protocol="tls"}`:                                7,
			`lockstep_requests_total{outcome="failed",protocol="redis"}`:                  0,
			`lockstep_capacity_used{limit="sessions"}`:                                    2,
			`lockstep_capacity_limit{limit="sessions"}`:                                   100_000,
			`lockstep_lag_entries`:           0,
			`lockstep_leaderships_total`:     1,
			`lockstep_sessions_opened_total`: 2,
			`lockstep_sessions`:              2,
			`lockstep_grants`:                1,
			`lockstep_leader`:                1,
			`lockstep_ready`:                 1,
			`lockstep_disk_free_bytes`:       4 << 30,
			`lockstep_build_info{go_version="` + runtime.Version() + `",version="v1"}`: 1,
			`lockstep_rejected_tokens_total{command="release"}`:                        0,
		} {
			got, served := s[series]
			assert.True(t, served, "%s is missing", series)
			assert.InDelta(t, want, got, 0, series)
		}
		assert.InDelta(t, 10, s[`lockstep_acquire_duration_seconds_sum{lock_namespace="/jobs"}`], 0.1, "the second holder waited")
		assert.InDelta(t, 12, s[`lockstep_hold_duration_seconds_sum{lock_namespace="/jobs"}`], 0.1)
		assert.Positive(t, s["lockstep_heartbeat_duration_seconds_count"])
		assert.Positive(t, s["lockstep_log_write_duration_seconds_count"])
		assert.Positive(t, s["lockstep_commit_duration_seconds_count"])
		assert.Positive(t, s["lockstep_client_requests_total"])
		assert.Positive(t, s[`lockstep_request_duration_seconds_count{protocol="native"}`])

		families, err := m.registry.Gather()
		require.NoError(t, err)
		problems, err := promlint.NewWithMetricFamilies(families).Lint()
		require.NoError(t, err)
		assert.Empty(t, problems)
	})
}

// An alert compares the last backup's age with the interval. It must not fire for nodes without
// scheduled backups.
func TestBackupMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodestest.Start(t, nodestest.Config{NodeCount: 1})
		defer c.Stop()
		m := New()
		for series := range scrape(t, m, c.Node("n1")) {
			assert.NotRegexp(t, `^\w*backup`, series)
		}
		m.SetBackupStatus(&lockstepv1.ScheduledBackups{IntervalNs: int64(6 * time.Hour), LastUnixNs: 2e18, Failures: 3})
		s := scrape(t, m, c.Node("n1"))
		assert.InDelta(t, 2e9, s["lockstep_last_backup_timestamp_seconds"], 0)
		assert.InDelta(t, 21600, s["lockstep_backup_interval_seconds"], 0)
		assert.InDelta(t, 3, s["lockstep_backup_failures_total"], 0)
	})
}

// Clients control namespace names, so the number of label values must be limited.
func TestNamespaceLabelCardinalityIsLimited(t *testing.T) {
	m := New()
	for i := range 10 * MaxNamespaceLabels {
		m.ObserveLeaderApply(nil, &replica.AppliedEntry{Outcome: engine.ApplyResult{Events: []engine.Event{
			{Kind: engine.EventGranted, Path: fmt.Sprintf("/n%d/a/b", i)},
			{Kind: engine.EventGranted, Path: fmt.Sprintf("/n%d", i)},
		}}}, 0)
	}
	series := make(chan prometheus.Metric, 100*MaxNamespaceLabels)
	m.leaderMetrics.acquireDuration.Collect(series)
	assert.Len(t, series, MaxNamespaceLabels+1)
}

// A full disk must not hide all other metrics.
func TestScrapeSucceedsWhenDiskQueryFails(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodestest.Start(t, nodestest.Config{NodeCount: 1})
		defer c.Stop()
		c.AwaitLeader()
		m := New()
		m.SetDataSources(Deps{
			Stats: c.Node("n1").Stats, Problems: c.Node("n1").HealthProblems, Certificates: func() []Certificate { return nil },
			ReplicationLag: c.Node("n1").Lag, BlockedRequests: c.Node("n1").BlockingAges, RejectedCertCount: func() uint64 { return 0 },
			DiskFreeBytes: func() (uint64, error) { return 0, errors.New("broken") }, CapacityUsage: c.Node("n1").Capacity,
		})
		w := httptest.NewRecorder()
		m.Handler().ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/metrics", nil))
		assert.Contains(t, w.Body.String(), "\nlockstep_leader 1\n")
		assert.NotContains(t, w.Body.String(), "lockstep_disk_free_bytes")
	})
}

func TestLeaseMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New()
		c := clienttest.Start(t, nodestest.Config{NodeCount: 1, NewObserver: func(string) nodes.MetricsObserver { return m }})
		caller, _ := c.Connect(t)
		acquire := func() *client.Lease {
			lease, err := caller.AcquireLease(t.Context(), client.LeaseRequest{Path: "/jobs/a", TTL: 10 * time.Second})
			require.NoError(t, err)
			return lease
		}
		acquire()
		require.NoError(t, acquire().Release(t.Context())) // the request is retried several times while it waits
		acquire()
		s := scrape(t, m, c.Node("n1"))
		for series, want := range map[string]float64{
			`lockstep_leases_expired_total{lock_namespace="/jobs"}`: 1,
			`lockstep_leases`:   1,
			`lockstep_sessions`: 0,
			`lockstep_queue_length_count{lock_namespace="/jobs"}`:      1,
			`lockstep_lease_grants_ended_total{reason="hold_expired"}`: 1,
			`lockstep_lease_grants_ended_total{reason="released"}`:     1,
			`lockstep_lease_grants_ended_total{reason="abandoned"}`:    0,
		} {
			got, served := s[series]
			assert.True(t, served, "%s is missing", series)
			assert.InDelta(t, want, got, 0, series)
		}
	})
}

// Metrics must not use label names that scrapers add themselves, because conflicting labels are renamed.
func TestNoReservedLabels(t *testing.T) {
	for _, d := range Descriptions() {
		for _, label := range d.Labels {
			assert.NotContains(t, []string{"namespace", "pod", "container", "service", "endpoint", "job", "instance"}, label, d.Name)
		}
	}
}

func TestBucketsMatchDocs(t *testing.T) {
	for _, bounds := range [][]float64{latencyBuckets, waitAndHoldBuckets} {
		for i, upper := range bounds[1:] {
			limit := 1.601
			if upper > 0.001 && upper <= 100 {
				limit = 1.281
			}
			assert.Less(t, upper/bounds[i], limit)
			assert.LessOrEqual(t, len(fmt.Sprint(upper)), len("0.000125"))
		}
	}
}

func TestPasswordExpiryMetricSkipsLongExpiredPasswords(t *testing.T) {
	now := time.Unix(2e9, 0)
	var all []nodes.PasswordExpiry
	for day := 100; day > -100; day-- {
		all = append(all, nodes.PasswordExpiry{ID: strconv.Itoa(day), ExpiresAt: now.AddDate(0, 0, day)})
	}
	next := nextPasswordsToExpire(all, now.Add(time.Minute))
	require.Len(t, next, maxPasswordExpirySeries)
	assert.Equal(t, "0", next[0].ID)
}

func TestAlertMetricsExcludeOnlyIgnoredPaths(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m := New("/shop/primary", "/shop/leader:*")
		c := clienttest.Start(t, nodestest.Config{NodeCount: 1, NewObserver: func(string) nodes.MetricsObserver { return m }})
		caller, _ := c.Connect(t)
		_, err := caller.AcquireLease(t.Context(), client.LeaseRequest{Path: "/shop/leader:rate", TTL: time.Second})
		require.NoError(t, err)
		for _, path := range []string{"/shop/primary/eu", "/shop/leader:1", "/shop/primary-key", "/shop/young"} {
			_, err := c.Session(t).Lock(path).Acquire(t.Context())
			require.NoError(t, err)
			time.Sleep(20 * time.Second)
			go c.Session(t).Lock(path).Acquire(t.Context())
			time.Sleep(10 * time.Second)
		}
		s := scrape(t, m, c.Node("n1"))
		assert.InDelta(t, 60, s[`lockstep_oldest_blocking_grant_seconds{lock_namespace="/shop"}`], 2)
		assert.InDelta(t, 40, s[`lockstep_oldest_wait_seconds{lock_namespace="/shop"}`], 2)
		assert.Zero(t, s[`lockstep_leases_expired_total{lock_namespace="/shop"}`])
	})
}

func TestRunAndRateLimitMetrics(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := nodestest.Start(t, nodestest.Config{NodeCount: 1})
		defer c.Stop()
		request := &engine.TakePermits{Limits: []engine.RateLimit{{Path: "/api/login"}}}
		applied := &replica.AppliedEntry{Outcome: engine.ApplyResult{
			Results: []engine.Result{
				&engine.RateDecision{Allowed: true}, &engine.RateDecision{Queued: true}, &engine.RateDecision{}, &engine.RateDecision{},
			},
			RunChanges: []engine.RunChange{
				{Run: engine.Run{Path: "/good/job", State: engine.RunRunning}},
				{Run: engine.Run{Path: "/good/job", State: engine.RunSucceeded}},
				{Run: engine.Run{Path: "/good/job", State: engine.RunFailed}, Deleted: true},
				{Run: engine.Run{Path: "/bad/job", State: engine.RunFailed}},
				{Run: engine.Run{Path: "/crashed/job", State: engine.RunUnfinished}},
			},
		}}
		applied.Entry.Commands = []engine.Command{request, request, request, &engine.TakePermits{Limits: request.Limits, Withdraw: true}}
		m, now := New(), float64(time.Now().Unix())
		m.ObserveLeaderApply(nil, applied, 0)

		s := scrape(t, m, c.Node("n1"))
		for series, want := range map[string]float64{
			`lockstep_rate_limit_decisions_total{decision="allowed",lock_namespace="/api"}`: 1,
			`lockstep_rate_limit_decisions_total{decision="queued",lock_namespace="/api"}`:  1,
			`lockstep_rate_limit_decisions_total{decision="denied",lock_namespace="/api"}`:  1,
			`lockstep_runs_ended_total{lock_namespace="/good",outcome="succeeded"}`:         1,
			`lockstep_runs_ended_total{lock_namespace="/bad",outcome="failed"}`:             1,
			`lockstep_runs_ended_total{lock_namespace="/crashed",outcome="unfinished"}`:     1,
			`lockstep_last_failed_run_timestamp_seconds{lock_namespace="/good"}`:            0,
			`lockstep_last_failed_run_timestamp_seconds{lock_namespace="/bad"}`:             now,
			`lockstep_last_failed_run_timestamp_seconds{lock_namespace="/crashed"}`:         now,
		} {
			assert.InDelta(t, want, s[series], 0, series)
		}
	})
}
