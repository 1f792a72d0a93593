package main

import (
	"context"
	"fmt"
	"slices"
	"time"
)

// The names of the experiments, for --rows.
const (
	rowPairs       = "pairs"
	rowHandOffs    = "hand-offs"
	rowIdle        = "idle"
	rowIdleClients = "idle-clients"
	rowConnect     = "connect"
	rowOverload    = "overload"
	rowPort        = "redis-port"
)

const (
	// waiters is how many clients contend for one lock.
	waiters = 16
	// settling is how long to wait before measuring an idle server.
	settling = 7 * time.Second
	// idleSpan is the duration of each measurement of an idle cluster.
	idleSpan = 2 * time.Second
)

type experiment struct {
	name     string
	services []string
	conduct  func(*bench, context.Context) error
	// roundTrip is the delay to add between nodes, if any.
	roundTrip time.Duration
}

// Most experiments omit Redis because it has no queues or sessions.
var experiments = []experiment{
	{name: rowPairs, services: []string{lockstepName, etcdName, redisName}, conduct: (*bench).pairs},
	{name: rowHandOffs, services: []string{lockstepName, etcdName}, conduct: (*bench).handOffs},
	{name: rowIdle, services: []string{lockstepName, etcdName}, conduct: (*bench).idleCluster},
	{name: rowIdleClients, services: []string{lockstepName, etcdName}, conduct: (*bench).idleClients},
	{name: rowConnect, services: []string{lockstepName, etcdName}, conduct: (*bench).connect},
	{name: rowOverload, services: []string{lockstepName}, conduct: (*bench).overloaded},
	{name: rowPort, services: []string{leaderName, redisName}, conduct: (*bench).ports},
	roundTripExperiment(2 * time.Millisecond),
	roundTripExperiment(30 * time.Millisecond),
	roundTripExperiment(80 * time.Millisecond),
}

func cells(row string, clients int, columns ...column) (all []cell) {
	for _, c := range columns {
		all = append(all, cell{row, clients, c})
	}
	return all
}

func (b *bench) pairs(ctx context.Context) error {
	measure := func(ctx context.Context, c cell, _ int) (sample, error) { return b.load(ctx, c, b.shape(c), b.warmup) }
	for _, n := range b.clients {
		// Run Redis between the two configurations that it is compared with.
		if err := b.inTurns(ctx, cells(rowPairs, n, lockstepShared, redisEach, lockstepEach, etcdShared), measure); err != nil {
			return err
		}
	}
	return nil
}

func (b *bench) handOffs(ctx context.Context) error {
	return b.inTurns(ctx, cells(rowHandOffs, waiters, lockstepShared, etcdShared), func(ctx context.Context, c cell, _ int) (sample, error) {
		of := b.shape(c)
		of.locks = 1
		return b.load(ctx, c, of, b.warmup)
	})
}

func (b *bench) idleCluster(ctx context.Context) error {
	return b.idle(ctx, cells(rowIdle, 0, lockstepEach, etcdEach), idleSpan)
}

// idleClients measures the CPU cost of idle clients. It samples for a full TTL, because clients that
// connect together send their heartbeats in bursts.
func (b *bench) idleClients(ctx context.Context) error {
	return b.idle(ctx, cells(rowIdleClients, b.many, lockstepEach, etcdEach), ttl)
}

// idle measures all services concurrently, since they use too little CPU to affect each other.
func (b *bench) idle(ctx context.Context, cells []cell, span time.Duration) (failure error) {
	for _, c := range cells {
		clients, err := gather(ctx, b.services[c.Service], b.shape(c))
		if err != nil {
			return fmt.Errorf("%s: %w", c.Service, err)
		}
		defer func() {
			if n := clients.leave(ctx); n > 0 && failure == nil {
				failure = fmt.Errorf("%s lost %d idle sessions", c.Service, n)
			}
		}()
	}
	sleep(ctx, settling)
	for run := range b.runs {
		before, began := make([]time.Duration, len(cells)), time.Now()
		for i, c := range cells {
			before[i] = b.services[c.Service].computed()
		}
		sleep(ctx, span)
		for i, c := range cells {
			b.record(c, run, sample{core: 100 * float64(b.services[c.Service].computed()-before[i]) / float64(time.Since(began))})
		}
	}
	return ctx.Err()
}

// connect measures how long it takes for all clients to open a session, concurrentDials at a time.
func (b *bench) connect(ctx context.Context) error {
	return b.inTurns(ctx, cells(rowConnect, b.many, lockstepEach, etcdEach), func(ctx context.Context, c cell, _ int) (sample, error) {
		of, s := b.shape(c), b.services[c.Service]
		before, began := s.computed(), time.Now()
		clients, err := gather(ctx, s, of)
		if err != nil {
			return nil, err
		}
		took, computed := time.Since(began), s.computed()-before
		return sample{seconds: took.Seconds(), serverSeconds: computed.Seconds(), lost: float64(clients.leave(ctx))}, nil
	})
}

func (b *bench) overloaded(ctx context.Context) error {
	measure := func(ctx context.Context, c cell, run int) (sample, error) {
		warmup := b.warmup
		if run == 0 && c.Clients == slices.Max(b.overload) {
			warmup += ttl // allow enough time for sessions to expire
		}
		return b.load(ctx, c, b.shape(c), warmup)
	}
	for _, column := range []column{lockstepShared, lockstepEach} {
		var all []cell
		for _, n := range b.overload {
			all = append(all, cell{rowOverload, n, column})
		}
		if err := b.inTurns(ctx, all, measure); err != nil {
			return err
		}
	}
	return nil
}
