package main

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"time"
)

type benchRunner struct {
	options
	startTime      time.Time
	results        runResults
	servicesByName map[string]service
}

// runExperiment runs an experiment against fresh servers to isolate it from earlier experiments. Results are
// discarded if it fails.
func (b *benchRunner) runExperiment(ctx context.Context, e experiment) error {
	dir, err := os.MkdirTemp("", "lockstep-peers-") // all services use the same disk
	if err != nil {
		return err
	}
	defer func() { _ = os.RemoveAll(dir) }()
	names := b.selectServices(e)
	b.logProgress("%s: starting %v", e.name, names)
	b.servicesByName = map[string]service{}
	for _, name := range names {
		s, err := serviceStarters[name](serviceSetup{dir, b.lockstepdPath, b.baselinePath, b.workersDir, e.roundTripDelay})
		if err != nil {
			return err
		}
		defer s.stop()
		b.servicesByName[name] = s
	}
	for name, s := range b.servicesByName {
		if err := retryUntilReady(ctx, s.checkReady); err != nil {
			return fmt.Errorf("%s: %w", name, err)
		}
	}
	if s, ok := b.servicesByName[zooKeeperName]; ok {
		if err := b.warmUpZooKeeper(ctx, s); err != nil {
			return fmt.Errorf("warm up %s: %w", zooKeeperName, err)
		}
	}
	before := b.results
	err = e.run(b, ctx)
	if err != nil {
		b.results = before
		b.logProgress("%s: %v", e.name, err)
	}
	return err
}

// newBenchCases returns a case for each configuration whose service is running.
func (b *benchRunner) newBenchCases(row string, clients int, configs ...serviceConfig) (all []benchCase) {
	for _, c := range configs {
		if b.servicesByName[c.Service] != nil {
			all = append(all, benchCase{row, clients, c})
		}
	}
	return all
}

// measureInterleaved measures every case once per run, rotating the order between runs. Interleaving spreads
// machine noise across all cases, which keeps their ratios stable.
func (b *benchRunner) measureInterleaved(
	ctx context.Context, cells []benchCase, measure func(ctx context.Context, c benchCase, run int) (metricSample, error),
) error {
	for run := range b.repetitions {
		for i := range cells {
			c := cells[(run+i)%len(cells)]
			if err := retryUntilReady(ctx, b.servicesByName[c.Service].checkReady); err != nil {
				return fmt.Errorf("%s: %w", c.Service, err)
			}
			runtime.GC() // collect garbage from the previous clients
			s, err := measure(ctx, c, run)
			if err != nil {
				return fmt.Errorf("%v, %d clients: %w", c.serviceConfig, c.ClientCount, err)
			}
			b.recordResult(c, run, s)
		}
	}
	return ctx.Err()
}

func (b *benchRunner) recordResult(c benchCase, run int, s metricSample) {
	b.results = append(b.results, runResult{c, run + 1, s})
	b.logProgress("%s, run %d of %d, %d clients, %v: %v", c.Scenario, run+1, b.repetitions, c.ClientCount, c.serviceConfig, s)
}

func (b *benchRunner) logProgress(format string, args ...any) {
	fmt.Fprintf(os.Stderr, "%4.0f s  %s\n", time.Since(b.startTime).Seconds(), fmt.Sprintf(format, args...))
}

// defaultTopology returns the default client setup for a case, with one lock per client.
func (b *benchRunner) defaultTopology(c benchCase) clientTopology {
	s := clientTopology{clientCount: c.ClientCount, connCount: c.ClientCount, lockCount: c.ClientCount}
	if c.SharedConnections {
		s.connCount = min(c.ClientCount, b.sharedConnCount)
	}
	return s
}

// measureLoad connects a new set of clients, runs the workload and returns the measurements.
func (b *benchRunner) measureLoad(ctx context.Context, c benchCase, topology clientTopology, warmup time.Duration) (metricSample, error) {
	clients, err := connectClients(ctx, b.servicesByName[c.Service], topology)
	if err != nil {
		return nil, err
	}
	s, err := clients.runLoad(ctx, warmup, b.duration)
	if n := clients.disconnect(ctx); err == nil {
		s[metricLostSessions] = float64(n)
	}
	return s, err
}
