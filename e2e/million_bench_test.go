//go:build unix

package e2e

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"lockstep/client"
	"lockstep/e2e/harness"
)

// envLockCount sets the number of background locks in BenchmarkMillionLocks. The default is one million.
const envLockCount = "LOCKSTEP_E2E_LOCKS"

// minMeasuredRequests is the minimum number of requests measured in each phase of BenchmarkMillionLocks.
const minMeasuredRequests = 20_000

// BenchmarkMillionLocks measures acquire and release latency with a million locks held: at baseline, during
// `lockstep backup save`, and while replacing a wiped node. It also times the backup and the replacement.
func BenchmarkMillionLocks(b *testing.B) {
	held := 1_000_000
	if text := os.Getenv(envLockCount); text != "" {
		var err error
		held, err = strconv.Atoi(text)
		require.NoError(b, err, envLockCount)
	}
	c := harness.StartCluster(b, harness.Options{})
	holdSessionLocks(b, c, held)
	require.GreaterOrEqual(b, int(c.NodeStatus(c.WaitLeader(b)).Locks), held)
	session, err := c.NewClient(b).NewSession(b.Context())
	require.NoError(b, err)

	before := measureLatenciesDuring(b, session, func() { time.Sleep(10 * time.Millisecond) })
	file, backups, began := filepath.Join(b.TempDir(), "x.backup"), 0, time.Now()
	during := measureLatenciesDuring(b, session, func() {
		code, out := c.RunCLI(b, "backup", "save", file, "--replace")
		require.Zero(b, code, out)
		backups++
	})
	b.ReportMetric(time.Since(began).Seconds()/float64(backups), "s/backup")
	failed := c.Followers(c.WaitLeader(b))[0]
	failed.Kill(b)
	c.WipeNodeData(b, failed)
	replaced := false
	replacing := measureLatenciesDuring(b, session, func() {
		if replaced {
			time.Sleep(10 * time.Millisecond)
			return
		}
		replaced, began = true, time.Now()
		failed.Start(b)
		for code, out := 1, ""; code != 0; code, out = c.RunCLI(b, "members", "replace", failed.Name) {
			require.Less(b, time.Since(began), time.Minute, out)
		}
		c.WaitCaughtUp(b, failed)
		b.ReportMetric(time.Since(began).Seconds(), "s/replacement")
	})
	for name, took := range map[string][]time.Duration{"before": before, "during-backups": during, "while-replacing": replacing} {
		for quantile, d := range map[string]time.Duration{"p50": took[len(took)/2], "p99": took[len(took)*99/100], "max": took[len(took)-1]} {
			b.ReportMetric(float64(d.Microseconds())/1000, "ms-"+quantile+"-"+name)
		}
	}
}

// holdSessionLocks acquires n locks in sessions with a one-day TTL, then closes the client so that
// it adds no load.
func holdSessionLocks(b *testing.B, c *harness.Cluster, n int) {
	b.Helper()
	cl := c.NewClient(b, client.WithLogger(slog.New(slog.DiscardHandler))) // it would warn about each dropped grant
	defer cl.Close()
	const locksPerSession = 100_000 // locks per session
	for first := 0; first < n; first += locksPerSession {
		session, err := cl.NewSession(b.Context(), client.WithTTL(24*time.Hour))
		require.NoError(b, err)
		var next atomic.Int64
		next.Store(int64(first))
		end := min(first+locksPerSession, n)
		acquiring, ctx := errgroup.WithContext(b.Context())
		for range 50 {
			acquiring.Go(func() error {
				for {
					from := int(next.Add(client.MaxLocksPerRequest)) - client.MaxLocksPerRequest
					if from >= end {
						return nil
					}
					var batch []client.LockRequest
					for k := from; k < min(from+client.MaxLocksPerRequest, end); k++ {
						batch = append(batch, client.LockRequest{Path: fmt.Sprintf("/held/%d/%d", k/1000, k%1000)})
					}
					if _, err := session.Locks(batch).Acquire(ctx); err != nil {
						return err
					}
				}
			})
		}
		require.NoError(b, acquiring.Wait())
	}
}

// measureLatenciesDuring calls do repeatedly until enough concurrent requests have been measured,
// and returns their sorted latencies.
func measureLatenciesDuring(b *testing.B, session *client.Session, do func()) (took []time.Duration) {
	b.Helper()
	var requestCount atomic.Int64
	var stopped atomic.Bool
	var requests errgroup.Group
	requests.Go(func() error {
		defer stopped.Store(true)
		for i := 0; !stopped.Load(); i++ {
			began := time.Now()
			grant, err := session.Lock(fmt.Sprintf("/other/%d", i%10)).Acquire(b.Context())
			if err != nil {
				return err
			}
			acquired := time.Now()
			if err := grant.Release(b.Context()); err != nil {
				return err
			}
			took = append(took, acquired.Sub(began), time.Since(acquired))
			requestCount.Add(2)
		}
		return nil
	})
	for requestCount.Load() < minMeasuredRequests && !stopped.Load() {
		do()
	}
	stopped.Store(true)
	require.NoError(b, requests.Wait())
	slices.Sort(took)
	return took
}
