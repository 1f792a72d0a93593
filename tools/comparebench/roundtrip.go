package main

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"
)

const (
	roundTripClientCount = 32
	// writesPerSecond is the mean arrival rate at which write latency is measured.
	writesPerSecond = 80
)

// newRoundTripExperiment compares clusters that have the given round-trip time between any two nodes.
func newRoundTripExperiment(roundTrip time.Duration) experiment {
	name := fmt.Sprint("rtt-", roundTrip)
	return experiment{
		name: name, services: replicatedServices, roundTripDelay: roundTrip,
		run: func(b *benchRunner, ctx context.Context) error {
			return b.measureInterleaved(ctx, b.newBenchCases(name, roundTripClientCount, sharedConfigs...), b.measureCyclesAndWrites)
		},
	}
}

// measureCyclesAndWrites measures throughput in a closed loop, and then latency in an open loop.
func (b *benchRunner) measureCyclesAndWrites(ctx context.Context, c benchCase, run int) (metricSample, error) {
	clients, err := connectClients(ctx, b.servicesByName[c.Service], b.defaultTopology(c))
	if err != nil {
		return nil, err
	}
	s, err := clients.runLoad(ctx, b.warmupDuration, b.roundTripDuration)
	var writes metricSample
	if err == nil {
		writes, err = clients.measureWrites(ctx, poissonArrivalTimes(uint64(run), b.roundTripDuration)) // the same times for every service
	}
	lostSessions := clients.disconnect(ctx)
	if err != nil {
		return nil, err
	}
	maps.Copy(s, writes)
	s[metricLostSessions] = float64(lostSessions)
	return s, nil
}

// lockToggler alternates between acquiring and releasing an uncontended lock. Each is one replicated write.
type lockToggler struct {
	locker
	isHolding bool
}

func (t *lockToggler) acquireOrRelease(ctx context.Context) error {
	t.isHolding = !t.isHolding
	if t.isHolding {
		return t.acquire(ctx)
	}
	return t.release(ctx)
}

// poissonArrivalTimes returns the ascending arrival times of a Poisson process with a fixed total count.
func poissonArrivalTimes(seed uint64, duration time.Duration) []time.Duration {
	random := rand.New(rand.NewPCG(seed, 0))
	arrivals := make([]time.Duration, max(1, int(writesPerSecond*duration.Seconds())))
	for i := range arrivals {
		arrivals[i] = time.Duration(random.Int64N(int64(duration)))
	}
	slices.Sort(arrivals)
	return arrivals
}

// measureWrites starts a write at each arrival time, without waiting for earlier ones to finish. If
// all clients are busy, the wait for one counts as latency. It stops at the first error.
func (c *clientSet) measureWrites(ctx context.Context, arrivals []time.Duration) (metricSample, error) {
	n := len(arrivals)
	ctx, cancel := context.WithTimeout(ctx, arrivals[n-1]+drainTimeout)
	defer cancel()
	idle := make(chan *lockToggler, len(c.lockers))
	for _, l := range c.lockers {
		idle <- &lockToggler{locker: l}
	}
	latencies, began := make([]time.Duration, n), time.Now()
	writes, ctx := errgroup.WithContext(ctx)
	for i, arrival := range arrivals {
		sleep(ctx, time.Until(began.Add(arrival)))
		writes.Go(func() error {
			arrived := time.Now()
			w := <-idle
			err := w.acquireOrRelease(ctx)
			latencies[i] = time.Since(arrived)
			idle <- w
			return err
		})
	}
	if err := writes.Wait(); err != nil {
		return nil, err
	}
	slices.Sort(latencies)
	return metricSample{metricWriteP50: latencies[n/2].Seconds() * 1e3, metricWriteP95: latencies[n*95/100].Seconds() * 1e3}, nil
}

// addRoundTripTables adds a table for each round-trip experiment that was run.
func (r *markdownReport) addRoundTripTables() {
	for _, e := range experiments {
		if e.roundTripDelay > 0 {
			r.addMetricTable(fmt.Sprintf("%d ms between nodes", e.roundTripDelay.Milliseconds()), e.name, roundTripClientCount,
				metricColumn{"write p50, ms", metricWriteP50}, metricColumn{"write p95, ms", metricWriteP95},
				metricColumn{"cycles per second", metricCycleRate})
		}
	}
}
