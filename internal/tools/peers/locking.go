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

// worker is a session that locks and unlocks its own mutex again and again.
type worker struct {
	session  *concurrency.Session
	mutex    *concurrency.Mutex
	acquires []time.Duration
}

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
	workers := make([]*worker, clients)
	for i := range workers {
		session, err := concurrency.NewSession(connections[i%len(connections)], concurrency.WithTTL(ttl))
		if err != nil {
			return sample{}, err
		}
		defer func() { _ = session.Close() }()
		workers[i] = &worker{session: session, mutex: concurrency.NewMutex(session, fmt.Sprintf("/bench/%d", i))}
	}

	before := c.computed() + ownTime()
	ctx, cancel := context.WithTimeout(ctx, o.warmup+o.duration)
	defer cancel()
	var counting atomic.Bool
	defer time.AfterFunc(o.warmup, func() { counting.Store(true) }).Stop()
	errs := make([]error, clients)
	var wg sync.WaitGroup
	for i, w := range workers {
		wg.Go(func() { errs[i] = w.work(ctx, &counting) })
	}
	wg.Wait()
	computed := c.computed() + ownTime() - before
	if err := cmp.Or(errs...); err != nil {
		return sample{}, err
	}
	var acquires []time.Duration
	for _, w := range workers {
		acquires = append(acquires, w.acquires...)
	}
	slices.Sort(acquires)
	pairs := float64(len(acquires)) / o.duration.Seconds()
	return sample{pairs, median(acquires), perPair(computed, pairs, o)}, nil
}

func (w *worker) work(ctx context.Context, counting *atomic.Bool) error {
	for ctx.Err() == nil {
		began := time.Now()
		if err := w.mutex.Lock(ctx); err != nil {
			if ctx.Err() != nil {
				return nil
			}
			return err
		}
		took := time.Since(began)
		// An unlock in progress at the end is completed, so that the next row starts clean.
		if err := w.mutex.Unlock(context.WithoutCancel(ctx)); err != nil {
			return err
		}
		if counting.Load() && ctx.Err() == nil {
			w.acquires = append(w.acquires, took)
		}
	}
	return nil
}
