package main

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// The names of the experiments, for --rows.
const (
	experimentLockCycles  = "pairs"
	experimentHandOffs    = "hand-offs"
	experimentIdleCluster = "idle"
	experimentIdleClients = "idle-clients"
	experimentConnect     = "connect"
	experimentOverload    = "overload"
	experimentRedisPort   = "redis-port"
)

const (
	contenderCount     = 16
	idleSettleDelay    = 7 * time.Second
	idleSampleDuration = 2 * time.Second
)

type experiment struct {
	name           string
	services       []string
	run            func(*benchRunner, context.Context) error
	roundTripDelay time.Duration
}

var (
	replicatedServices = []string{lockstepName, zooKeeperName, natsName, etcdName}
	sessionServices    = []string{lockstepName, zooKeeperName, etcdName}

	// sharedConfigs is for experiments in which Lockstep shares its connections. ZooKeeper and NATS
	// get both modes, because they process each connection's requests in order.
	sharedConfigs = []serviceConfig{
		configLockstepShared, configBaselineShared, configZooKeeperShared, configZooKeeperPerClient,
		configNATSShared, configNATSPerClient, configEtcdShared,
	}
	perClientConfigs = []serviceConfig{
		configLockstepPerClient, configBaselinePerClient, configZooKeeperPerClient, configNATSPerClient, configEtcdPerClient,
	}
)

var experiments = []experiment{
	{name: experimentLockCycles, services: append([]string{redisName}, replicatedServices...), run: (*benchRunner).measureCycles},
	{name: experimentHandOffs, services: replicatedServices, run: (*benchRunner).measureHandOffs},
	{name: experimentIdleCluster, services: replicatedServices, run: (*benchRunner).measureIdleCluster},
	{name: experimentIdleClients, services: sessionServices, run: (*benchRunner).measureIdleClients},
	{name: experimentConnect, services: sessionServices, run: (*benchRunner).measureConnect},
	{name: experimentOverload, services: []string{lockstepName}, run: (*benchRunner).measureOverload},
	{name: experimentRedisPort, services: []string{leaderRedisPortName, redisName}, run: (*benchRunner).measureRedisPorts},
	newRoundTripExperiment(2 * time.Millisecond),
	newRoundTripExperiment(30 * time.Millisecond),
	newRoundTripExperiment(80 * time.Millisecond),
}

func (b *benchRunner) measureCycles(ctx context.Context) error {
	measure := func(ctx context.Context, c benchCase, _ int) (metricSample, error) {
		return b.measureLoad(ctx, c, b.defaultTopology(c), b.warmupDuration)
	}
	for _, n := range b.clientCounts {
		if err := b.measureInterleaved(ctx, b.newBenchCases(experimentLockCycles, n, comparedConfigs...), measure); err != nil {
			return err
		}
	}
	return nil
}

func (b *benchRunner) measureHandOffs(ctx context.Context) error {
	return b.measureInterleaved(ctx, b.newBenchCases(experimentHandOffs, contenderCount, sharedConfigs...),
		func(ctx context.Context, c benchCase, _ int) (metricSample, error) {
			topology := b.defaultTopology(c)
			topology.lockCount = 1
			return b.measureLoad(ctx, c, topology, b.warmupDuration)
		})
}

func (b *benchRunner) measureIdleCluster(ctx context.Context) error {
	return b.measureIdleCPU(ctx, b.newBenchCases(experimentIdleCluster, 0, perClientConfigs...), idleSampleDuration)
}

// measureIdleClients measures the CPU cost of idle clients. It samples for a full TTL, because clients that
// connect together send their heartbeats in bursts.
func (b *benchRunner) measureIdleClients(ctx context.Context) error {
	return b.measureIdleCPU(ctx, b.newBenchCases(experimentIdleClients, b.idleClientCount, perClientConfigs...), lockTTL)
}

// measureIdleCPU measures all services concurrently, since they use too little CPU to affect each other.
func (b *benchRunner) measureIdleCPU(ctx context.Context, cells []benchCase, span time.Duration) (failure error) {
	for _, c := range cells {
		clients, err := connectClients(ctx, b.servicesByName[c.Service], b.defaultTopology(c))
		if err != nil {
			return fmt.Errorf("%s: %w", c.Service, err)
		}
		defer func() {
			if n := clients.disconnect(ctx); n > 0 && failure == nil {
				failure = fmt.Errorf("%s lost %d idle sessions", c.Service, n)
			}
		}()
	}
	sleep(ctx, idleSettleDelay)
	for run := range b.repetitions {
		before, began := make([]time.Duration, len(cells)), time.Now()
		for i, c := range cells {
			before[i] = b.servicesByName[c.Service].serverCPUTime()
		}
		sleep(ctx, span)
		for i, c := range cells {
			b.recordResult(c, run, metricSample{
				metricCPUPercent: 100 * float64(b.servicesByName[c.Service].serverCPUTime()-before[i]) / float64(time.Since(began)),
			})
		}
	}
	return ctx.Err()
}

// measureConnect measures how long it takes for all clients to open a session, maxConcurrentDials at a time.
func (b *benchRunner) measureConnect(ctx context.Context) error {
	return b.measureInterleaved(ctx, b.newBenchCases(experimentConnect, b.idleClientCount, perClientConfigs...),
		func(ctx context.Context, c benchCase, _ int) (metricSample, error) {
			topology, s := b.defaultTopology(c), b.servicesByName[c.Service]
			before, began := s.serverCPUTime(), time.Now()
			clients, err := connectClients(ctx, s, topology)
			if err != nil {
				return nil, err
			}
			took, cpu := time.Since(began), s.serverCPUTime()-before
			return metricSample{
				metricElapsedSeconds: took.Seconds(), metricServerCPUSeconds: cpu.Seconds(), metricLostSessions: float64(clients.disconnect(ctx)),
			}, nil
		})
}

func (b *benchRunner) measureOverload(ctx context.Context) error {
	measure := func(ctx context.Context, c benchCase, run int) (metricSample, error) {
		warmup := b.warmupDuration
		if run == 0 && c.ClientCount == slices.Max(b.overloadClientCounts) {
			warmup += lockTTL // allow enough time for sessions to expire
		}
		return b.measureLoad(ctx, c, b.defaultTopology(c), warmup)
	}
	for _, isShared := range []bool{true, false} {
		var all []benchCase
		for _, n := range b.overloadClientCounts {
			all = append(all, b.newBenchCases(experimentOverload, n,
				serviceConfig{lockstepName, isShared}, serviceConfig{baselineName, isShared})...)
		}
		if err := b.measureInterleaved(ctx, all, measure); err != nil {
			return err
		}
	}
	return nil
}
