//go:build linux

package e2e

import (
	"encoding/json"
	"flag"
	"fmt"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin/federation"
	"lockstep/e2e/harness"
)

var nodeCPUPercent = flag.Int("node-percent", 5, "share of a core for each capped node of BenchmarkFederation, from 2")

// cpuQuotaPeriod is short enough that throttling does not trigger Raft timeouts. The kernel's
// minimum quota is 1ms.
const cpuQuotaPeriod = 50 * time.Millisecond

// BenchmarkFederation measures how throughput scales with the number of clusters. On a single machine, this
// requires capping each node's CPU and having cores to spare. With -short, it is only a smoke test.
func BenchmarkFederation(b *testing.B) {
	nodes, length, locks := 3, 15*time.Second, 50_000
	if testing.Short() {
		nodes, length, locks = 1, time.Second, 2000
	}
	for _, kind := range []string{"capped", "uncapped"} {
		for _, n := range []int{1, 2, 4} {
			b.Run(fmt.Sprintf("%s/clusters=%d", kind, n), func(b *testing.B) {
				clusters := startShardedClusters(b, n, nodes)
				if kind == "capped" {
					limitNodeCPU(b, clusters)
				}
				measureCycleThroughput(b, clusters, length)
			})
		}
	}
	for _, n := range []int{2, 4} {
		b.Run(fmt.Sprint("memory/clusters=", n), func(b *testing.B) { measureMemoryBalance(b, startShardedClusters(b, n, 1), locks) })
	}
	b.Run("pause/clusters=2", func(b *testing.B) { measureRangeMovePause(b, startShardedClusters(b, 2, nodes)[0]) })
}

// startShardedClusters starts n clusters and shards /orders evenly across them.
func startShardedClusters(b *testing.B, n, nodes int) (clusters []*harness.Cluster) {
	names := strings.Split("abcd"[:n], "")
	f := harness.StartFederation(b, harness.Options{NodeCount: nodes}, names...)
	f["a"].MustRunCLI(b, "routes", "spread", "/orders", "--yes")
	f["a"].MustRunCLI(b, "routes", "balance")
	for _, name := range names {
		clusters = append(clusters, f[name])
	}
	return clusters
}

// limitNodeCPU puts each node in a separate cgroup (v1 or v2).
func limitNodeCPU(b *testing.B, clusters []*harness.Cluster) {
	period := cpuQuotaPeriod.Microseconds()
	quota := period * int64(*nodeCPUPercent) / 100
	root, limits := "/sys/fs/cgroup", [][2]string{{"cpu.max", fmt.Sprint(quota, period)}}
	if _, err := os.Stat(root + "/cpu/cpu.cfs_quota_us"); err == nil {
		root, limits = root+"/cpu", [][2]string{{"cpu.cfs_period_us", fmt.Sprint(period)}, {"cpu.cfs_quota_us", fmt.Sprint(quota)}}
	}
	for _, c := range clusters {
		for _, n := range c.Nodes {
			group, err := os.MkdirTemp(root, "lockstep-bench-") //nolint:usetesting // a cgroup is a directory below root
			if err != nil {
				b.Skip("needs root")
			}
			b.Cleanup(func() {
				n.Kill(b)
				require.NoError(b, os.Remove(group))
			})
			for _, file := range append(limits, [2]string{"cgroup.procs", strconv.Itoa(n.Process.Pid())}) {
				require.NoError(b, os.WriteFile(filepath.Join(group, file[0]), []byte(file[1]), 0o600))
			}
		}
	}
}

// measureCycleThroughput measures acquire/release throughput. It keeps the average number of callers per cluster
// constant, so that batch sizes are comparable.
func measureCycleThroughput(b *testing.B, clusters []*harness.Cluster, length time.Duration) {
	const callersEach = 128
	c, callers := clusters[0].NewClient(b), callersEach*len(clusters)
	var next, cycles atomic.Int64
	run := func(length time.Duration) {
		end := time.Now().Add(length)
		runConcurrently(b, callers, callers, func() error {
			for time.Now().Before(end) {
				g, err := c.Acquire(b.Context(), fmt.Sprint("/orders/", next.Add(1)))
				if err == nil {
					err = g.Release(b.Context())
				}
				if err != nil {
					return err
				}
				cycles.Add(1)
			}
			return nil
		})
	}
	run(length / 5) // warms up
	cycles.Store(0)
	requests := counterIncreaseByCluster(b, clusters, "/metrics", "lockstep_client_requests_total", func() {
		began := time.Now()
		run(length)
		b.ReportMetric(float64(cycles.Load())/time.Since(began).Seconds(), "pairs/s")
	})
	total, deviation := sumAndMaxDeviation(requests)
	b.ReportMetric(deviation, "commands-off-share-%")
	b.ReportMetric(total/float64(cycles.Load()), "requests/pair") // 2 without redirects
}

func measureMemoryBalance(b *testing.B, clusters []*harness.Cluster, locks int) {
	c := clusters[0].NewClient(b)
	var next atomic.Int64
	total, deviation := sumAndMaxDeviation(counterIncreaseByCluster(b, clusters, "/debug/pprof/heap?gc=1&debug=1", "# HeapAlloc =", func() {
		runConcurrently(b, locks, 256, func() error {
			_, err := c.AcquireLease(b.Context(), client.LeaseRequest{Path: fmt.Sprint("/orders/", next.Add(1)), TTL: time.Hour})
			return err
		})
	}))
	b.ReportMetric(deviation, "memory-off-share-%")
	b.ReportMetric(total/float64(locks), "B/lease")
}

// counterIncreaseByCluster returns the per-cluster increase in an admin endpoint's counter while work runs.
func counterIncreaseByCluster(b *testing.B, clusters []*harness.Cluster, page, label string, work func()) []float64 {
	growth, line := make([]float64, len(clusters)), regexp.MustCompile(`(?m)^`+label+` (\S+)$`)
	add := func(sign float64) {
		for i, c := range clusters {
			for _, n := range c.Nodes {
				value, err := strconv.ParseFloat(string(line.FindSubmatch(fetchAdminPage(b, n, page))[1]), 64)
				require.NoError(b, err)
				growth[i] += sign * value
			}
		}
	}
	add(-1)
	work()
	add(+1)
	return growth
}

// sumAndMaxDeviation returns the total and the largest deviation from an equal share, in percent.
func sumAndMaxDeviation(shares []float64) (sum, deviation float64) {
	for _, share := range shares {
		sum += share
	}
	for _, share := range shares {
		deviation = max(deviation, 100*math.Abs(share*float64(len(shares))/sum-1))
	}
	return sum, deviation
}

// measureRangeMovePause moves an idle namespace with 1,000 values back and forth.
func measureRangeMovePause(b *testing.B, first *harness.Cluster) {
	c := first.NewClient(b)
	var next atomic.Int64
	runConcurrently(b, 1000, 64, func() error {
		_, err := c.SetValue(b.Context(), fmt.Sprint("/idle/", next.Add(1)), make([]byte, 100))
		return err
	})
	var pauses []time.Duration
	for _, to := range slices.Repeat([]string{"b", "a"}, 5) {
		var moves struct {
			Steps []federation.Step `json:"steps"`
		}
		out := first.MustRunCLI(b, "routes", "move", "/idle", "--to", to, "-o", "json")
		require.NoError(b, json.NewDecoder(strings.NewReader(out[strings.IndexByte(out, '{'):])).Decode(&moves))
		pauses = append(pauses, moves.Steps[0].PauseTime)
	}
	slices.Sort(pauses)
	b.ReportMetric(pauses[len(pauses)/2].Seconds()*1000, "median-pause-ms")
	b.ReportMetric(slices.Max(pauses).Seconds()*1000, "longest-pause-ms")
}
