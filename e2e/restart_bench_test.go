//go:build unix

package e2e

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/e2e/harness"
)

// BenchmarkRestart fills a cluster with 400,000 session locks, leases or Redis keys (40,000 with
// -short) and kills all nodes. It reports the time from restart to the first grant, the largest node's
// resident memory before and after, and how long `lockstep locks` takes when piped.
func BenchmarkRestart(b *testing.B) {
	n := 400_000
	if testing.Short() {
		n /= 10
	}
	for _, kind := range []struct {
		name string
		fill func(*testing.B, *harness.Cluster, int)
	}{{"locks", holdSessionLocks}, {"leases", holdLeases}, {"keys", holdRedisKeys}} {
		b.Run(kind.name, func(b *testing.B) {
			c := harness.StartCluster(b, harness.Options{EnableRedis: true})
			kind.fill(b, c, n)
			c.WaitCaughtUp(b, c.Nodes...)
			filled := maxResidentMB(b, c)
			for b.Loop() {
				b.StopTimer()
				for _, node := range c.Nodes {
					node.Kill(b)
				}
				b.StartTimer()
				for _, node := range c.Nodes {
					node.Start(b)
				}
				harness.Eventually(b, "the first lock", func() bool {
					code, _ := c.RunCLI(b, "lock", "/first", "--", "true")
					return code == 0
				})
			}
			c.WaitCaughtUp(b, c.Nodes...)
			b.ReportMetric(b.Elapsed().Seconds()/float64(b.N), "s/restart")
			b.ReportMetric(filled, "MB-filled")
			b.ReportMetric(maxResidentMB(b, c), "MB-restarted")
			b.ReportMetric(timeLockListing(b, c, n).Seconds(), "s/listing")
		})
	}
}

func maxResidentMB(b *testing.B, c *harness.Cluster) (mb float64) {
	b.Helper()
	for _, n := range c.Nodes {
		mb = max(mb, 1024*parseNumberAfter(b, readProcStatus(b, n), "VmRSS:")/1e6)
	}
	return mb
}

// timeLockListing runs `lockstep locks`, which must print at least n lines.
func timeLockListing(b *testing.B, c *harness.Cluster, n int) time.Duration {
	b.Helper()
	cmd := exec.CommandContext(b.Context(), harness.BinaryPath(b, "lockstep"), "locks")
	cmd.Env = append(os.Environ(), "LOCKSTEP_DATA="+c.DataDir)
	cmd.Stderr = os.Stderr
	began := time.Now()
	out, err := cmd.Output()
	took := time.Since(began)
	require.NoError(b, err)
	require.GreaterOrEqual(b, bytes.Count(out, []byte("\n")), n)
	return took
}

// fillConcurrency is the number of requests in flight while a cluster is being filled.
const fillConcurrency = 200

// newScatteredNameGenerator returns a generator of unique names. Like real IDs, they are not in sorted order.
func newScatteredNameGenerator() func() string {
	var last atomic.Uint32
	return func() string { return fmt.Sprintf("job:%08x", last.Add(0x9e3779b1)) }
}

func holdLeases(b *testing.B, c *harness.Cluster, n int) {
	b.Helper()
	cl := c.NewClient(b)
	defer cl.Close()
	name := newScatteredNameGenerator()
	runConcurrently(b, n, fillConcurrency, func() error {
		_, err := cl.AcquireLease(b.Context(), client.LeaseRequest{Path: "/held/" + name(), TTL: time.Hour})
		return err
	})
}

func holdRedisKeys(b *testing.B, c *harness.Cluster, n int) {
	b.Helper()
	leader := c.WaitLeader(b)
	pool := make(chan func(string) string, fillConcurrency)
	for range fillConcurrency {
		send := dialRedis(b, leader.RedisAddress, nil)
		require.Equal(b, "+PONG", send("PING"))
		pool <- send
	}
	name := newScatteredNameGenerator()
	runConcurrently(b, n, fillConcurrency, func() error {
		send := <-pool
		defer func() { pool <- send }()
		if reply := send("SET " + name() + " v NX PX 3600000"); reply != "+OK" {
			return fmt.Errorf("SET returned %q", reply)
		}
		return nil
	})
}
