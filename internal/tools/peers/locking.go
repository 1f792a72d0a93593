package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/client/v3/concurrency"
)

// ttl is the TTL of the sessions in seconds, the same as in `lockstep bench`.
const ttl = 30

// measure does the same as `lockstep bench`, with etcd's lock library.
func (c *etcdCluster) measure(ctx context.Context, clients int, o options) (sample, error) {
	if err := until(ctx, c.findLeader); err != nil { // the leader may have changed
		return sample{}, err
	}
	connections := make([]*clientv3.Client, min(clients, o.connections))
	for i := range connections {
		connection, err := dial(c.leader)
		if err != nil {
			return sample{}, err
		}
		defer func() { _ = connection.Close() }()
		connections[i] = connection
	}
	mutexes := make([]*concurrency.Mutex, clients)
	for i := range mutexes {
		session, err := concurrency.NewSession(connections[i%len(connections)], concurrency.WithTTL(ttl))
		if err != nil {
			return sample{}, err
		}
		defer func() { _ = session.Close() }()
		mutexes[i] = concurrency.NewMutex(session, fmt.Sprintf("/bench/%d", i))
	}

	before := c.computed() + ownTime()
	ctx, cancel := context.WithTimeout(ctx, o.warmup+o.duration)
	defer cancel()
	var counting atomic.Bool
	defer time.AfterFunc(o.warmup, func() { counting.Store(true) }).Stop()
	times, errs := make([][]time.Duration, clients), make([]error, clients)
	var wg sync.WaitGroup
	for i, mutex := range mutexes {
		wg.Go(func() { times[i], errs[i] = work(ctx, mutex, &counting) })
	}
	wg.Wait()
	computed := c.computed() + ownTime() - before
	if err := cmp.Or(errs...); err != nil {
		return sample{}, err
	}
	acquires := slices.Concat(times...)
	slices.Sort(acquires)
	pairs := float64(len(acquires)) / o.duration.Seconds()
	return sample{pairs, median(acquires), perPair(computed, pairs, o)}, nil
}

// work locks and unlocks a mutex again and again, and returns how long the counted acquires took.
func work(ctx context.Context, mutex *concurrency.Mutex, counting *atomic.Bool) (acquires []time.Duration, err error) {
	for ctx.Err() == nil {
		began := time.Now()
		if err := mutex.Lock(ctx); err != nil {
			if ctx.Err() != nil {
				return acquires, nil
			}
			return nil, err
		}
		took := time.Since(began)
		// An unlock in progress at the end is completed, so that the next row starts clean.
		if err := mutex.Unlock(context.WithoutCancel(ctx)); err != nil {
			return nil, err
		}
		if counting.Load() && ctx.Err() == nil {
			acquires = append(acquires, took)
		}
	}
	return acquires, nil
}
