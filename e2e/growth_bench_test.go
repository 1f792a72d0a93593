//go:build linux

package e2e

import (
	"bytes"
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"lockstep/client"
	"lockstep/e2e/harness"
)

// growthFactor is the ratio between the two sizes of a case.
const growthFactor = 10

// growthCase is one feature, used through one interface. Only measure is timed.
type growthCase struct {
	name             string
	smallSize        int
	prepare, measure growthStep
}

// growthQueries are cases that change nothing, so they can share their state.
type growthQueries struct {
	name      string
	smallSize int
	prepare   growthStep
	queries   []growthQuery
}

type growthQuery struct {
	name    string
	measure growthStep
}

type growthStep func(*growthRun)

// growthRun is one run of a case, at one size and on a new single-node cluster.
type growthRun struct {
	*testing.B
	size    int
	cluster *harness.Cluster
	client  *client.Client
	// dir is the working directory of commands.
	dir string
	// connectionEnv is the environment variable that tells commands how to connect.
	connectionEnv string
	// These fields pass state from prepare to measure.
	leases   []*client.Lease
	session  *client.Session
	grant    *client.Grant
	watching errgroup.Group
	waiting  errgroup.Group
	// waiterErr is set if a waiter has failed to acquire its lock.
	waiterErr atomic.Pointer[error]
}

// BenchmarkGrowth runs each case at two sizes. It reports the CPU time of the node and of the clients at the
// larger size, and its ratio to the smaller size. A ratio near 1 is constant, 10 is linear, and 100 is
// quadratic. Fixed costs, such as starting the CLI, lower the ratio.
func BenchmarkGrowth(b *testing.B) {
	for _, group := range slices.Concat(cliGrowthQueries(), httpGrowthQueries(), redisGrowthQueries()) {
		b.Run(group.name, func(b *testing.B) {
			small, large := startGrowthRun(b, group.prepare, group.smallSize), startGrowthRun(b, group.prepare, growthFactor*group.smallSize)
			for _, q := range group.queries {
				b.Run(q.name, func(b *testing.B) {
					small.B, large.B = b, b
					reportGrowth(b, large.size, small.measureBestOfTwo(q.measure), large.measureBestOfTwo(q.measure))
				})
			}
		})
	}
	for _, c := range slices.Concat(cliGrowthCases(), httpGrowthCases(), redisGrowthCases(), serverGrowthCases()) {
		b.Run(c.name, func(b *testing.B) {
			small := startGrowthRun(b, c.prepare, c.smallSize).measure(c.measure)
			large := startGrowthRun(b, c.prepare, growthFactor*c.smallSize).measure(c.measure)
			reportGrowth(b, growthFactor*c.smallSize, small, large)
		})
	}
}

type growthCost struct{ node, clients time.Duration }

func reportGrowth(b *testing.B, largeSize int, small, large growthCost) {
	b.Helper()
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(float64(largeSize), "size")
	b.ReportMetric(1000*large.node.Seconds(), "node-ms")
	b.ReportMetric(float64(large.node)/float64(small.node), "node-ratio")
	b.ReportMetric(1000*large.clients.Seconds(), "client-ms")
	b.ReportMetric(float64(large.clients)/float64(small.clients), "client-ratio")
}

func startGrowthRun(b *testing.B, prepare growthStep, size int) *growthRun {
	b.Helper()
	cluster := harness.StartCluster(b, harness.Options{NodeCount: 1, EnableRedis: true})
	r := &growthRun{B: b, size: size, cluster: cluster, client: cluster.NewClient(b, client.WithSessionTTL(time.Hour)), dir: b.TempDir()}
	r.connectionEnv = "LOCKSTEP_DATA=" + cluster.DataDir
	prepare(r)
	r.awaitIdleNode()
	return r
}

func (r *growthRun) measure(step growthStep) growthCost {
	node, clients := nodeCPUTime(r.cluster), r.clientCPUTime()
	step(r)
	return growthCost{node: nodeCPUTime(r.cluster) - node, clients: r.clientCPUTime() - clients}
}

// measureBestOfTwo reduces the noise from garbage collection, which can outweigh a short query.
func (r *growthRun) measureBestOfTwo(step growthStep) growthCost {
	first, second := r.measure(step), r.measure(step)
	return growthCost{node: min(first.node, second.node), clients: min(first.clients, second.clients)}
}

// awaitIdleNode waits a few seconds at most for background work, such as snapshots and audit log writes.
func (r *growthRun) awaitIdleNode() {
	for range 20 {
		before := nodeCPUTime(r.cluster)
		time.Sleep(150 * time.Millisecond)
		if nodeCPUTime(r.cluster)-before < 5*time.Millisecond {
			return
		}
	}
}

// clientCPUTime returns the CPU time of this process and of the commands that have exited.
func (r *growthRun) clientCPUTime() (sum time.Duration) {
	for _, who := range []int{syscall.RUSAGE_SELF, syscall.RUSAGE_CHILDREN} {
		var usage syscall.Rusage
		require.NoError(r, syscall.Getrusage(who, &usage))
		sum += time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
	}
	return sum
}

// forEach calls do concurrently for each number below count.
func (r *growthRun) forEach(count int, do func(ctx context.Context, i int) error) {
	var all errgroup.Group
	all.SetLimit(256)
	for i := range count {
		all.Go(func() error { return do(r.Context(), i) })
	}
	require.NoError(r, all.Wait())
}

// command returns a lockstep or lockstepd command for the cluster.
func (r *growthRun) command(line string) *exec.Cmd {
	words := strings.Fields(line)
	for i := range words {
		words[i] = strings.Trim(words[i], `"`)
	}
	cmd := exec.CommandContext(r.Context(), harness.BinaryPath(r, words[0]), words[1:]...)
	cmd.Dir, cmd.Env = r.dir, append(os.Environ(), r.connectionEnv)
	return cmd
}

func (r *growthRun) writeFile(name, text string) {
	require.NoError(r, os.WriteFile(filepath.Join(r.dir, name), []byte(text), 0o600))
}

// commandStep runs a command that has to succeed, and discards its output.
func commandStep(line string) growthStep {
	return func(r *growthRun) {
		var stderr bytes.Buffer
		cmd := r.command(line)
		cmd.Stderr = &stderr
		require.NoError(r, cmd.Run(), "%s: %s", line, &stderr)
	}
}

func inSequence(steps ...growthStep) growthStep {
	return func(r *growthRun) {
		for _, step := range steps {
			step(r)
		}
	}
}
