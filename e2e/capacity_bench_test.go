//go:build unix

package e2e

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	"lockstep/client"
	"lockstep/e2e/harness"
)

// The workload for the failover figures in docs/deploy/requirements.md. All callers on an application server share one client.
const capacityAppServers, capacityCallersPerServer = 16, 16

// BenchmarkCapacity measures peak acquire/release throughput. It then applies load at fixed rates,
// kills the leader, and measures how long callers take to catch up.
func BenchmarkCapacity(b *testing.B) {
	const steady, afterKill, onTime = 6 * time.Second, 10 * time.Second, 100 * time.Millisecond
	for _, nodes := range []int{3, 5} {
		b.Run(fmt.Sprint("limit/nodes=", nodes), func(b *testing.B) {
			cycles := runCyclesAtRate(b, harness.StartCluster(b, harness.Options{NodeCount: nodes}), 1e9, steady, func() {})
			b.ReportMetric(float64(len(cycles))/steady.Seconds(), "pairs/s")
		})
	}
	for _, rate := range []float64{2000, 6000, 12000} {
		b.Run(fmt.Sprint("failover/rate=", rate), func(b *testing.B) {
			c := harness.StartCluster(b, harness.Options{})
			leader := c.WaitLeader(b)
			var before []time.Duration
			var longest, caughtUp time.Duration
			for _, p := range runCyclesAtRate(b, c, rate, steady+afterKill, func() { time.Sleep(steady); leader.Kill(b) }) {
				switch {
				case p.finishedAt < steady:
					before = append(before, p.finishedAt-p.scheduledAt)
				case p.finishedAt-p.scheduledAt > onTime:
					longest, caughtUp = max(longest, p.finishedAt-p.scheduledAt), max(caughtUp, p.finishedAt-steady)
				}
			}
			slices.Sort(before)
			b.ReportMetric(before[len(before)*99/100].Seconds()*1000, "steady-p99-ms")
			b.ReportMetric(longest.Seconds(), "longest-wait-s")
			b.ReportMetric(caughtUp.Seconds(), "caught-up-s")
		})
	}
}

// cycleTiming holds a cycle's scheduled and completion times, relative to the start of the load.
type cycleTiming struct{ scheduledAt, finishedAt time.Duration }

// runCyclesAtRate runs acquire/release cycles at a fixed rate while calling meanwhile. Late cycles
// are not skipped.
func runCyclesAtRate(b *testing.B, c *harness.Cluster, perSecond float64, length time.Duration, meanwhile func()) []cycleTiming {
	b.Helper()
	nothing := func(context.Context, *client.Grant) error { return nil }
	clients := make([]*client.Client, capacityAppServers)
	for i := range clients {
		clients[i] = c.NewClient(b)
		require.NoError(b, clients[i].Do(b.Context(), "/up", nothing))
	}
	cycles, began := make([][]cycleTiming, capacityAppServers*capacityCallersPerServer), time.Now()
	var callers errgroup.Group
	for i := range cycles {
		callers.Go(func() error {
			for turn := i; time.Since(began) < length; turn += len(cycles) {
				due := time.Duration(float64(turn) / perSecond * float64(time.Second))
				time.Sleep(due - time.Since(began))
				if err := clients[i%len(clients)].Do(b.Context(), fmt.Sprint("/orders/", turn), nothing); err != nil {
					return err
				}
				cycles[i] = append(cycles[i], cycleTiming{due, time.Since(began)})
			}
			return nil
		})
	}
	meanwhile()
	require.NoError(b, callers.Wait())
	return slices.Concat(cycles...)
}
