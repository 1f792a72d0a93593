package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"
)

// maxConcurrentDials is the number of clients that connect or disconnect concurrently.
const maxConcurrentDials = 16

// drainTimeout is the maximum time to wait for in-flight requests, in case a server stops responding.
const drainTimeout = 30 * time.Second

type clientTopology struct{ clientCount, connCount, lockCount int }

type clientSet struct {
	service     service
	connections []serviceConn
	lockers     []locker
	// fairness tracks fairness. It is nil unless all clients contend for the same lock.
	fairness *fairnessCounter
}

// fairnessCounter counts how often a lock was granted, and how often the previous holder reacquired it.
type fairnessCounter struct{ lastHolder, grantCount, reacquireCount atomic.Int64 }

func (c *fairnessCounter) recordGrant(client int) {
	if c == nil {
		return
	}
	c.grantCount.Add(1)
	if c.lastHolder.Swap(int64(client)) == int64(client) {
		c.reacquireCount.Add(1)
	}
}

// connectClients connects a set of clients. The caller must call disconnect, unless there is an error.
func connectClients(ctx context.Context, s service, topo clientTopology) (*clientSet, error) {
	c := &clientSet{service: s, connections: make([]serviceConn, topo.connCount), lockers: make([]locker, topo.clientCount)}
	if topo.lockCount == 1 && topo.clientCount > 1 {
		c.fairness = new(fairnessCounter)
	}
	dials := make([]func() error, topo.connCount)
	for i := range dials {
		dials[i] = sync.OnceValue(func() (err error) {
			c.connections[i], err = s.dial(ctx)
			return err
		})
	}
	// Use new paths for each client set, because etcd slows down as a key's history grows.
	prefix := time.Now().UnixMilli()
	var broken atomic.Bool
	err := forEachParallel(topo.clientCount, maxConcurrentDials, func(i int) (err error) {
		if broken.Load() { // fail fast instead of waiting for every dial to time out
			return nil
		}
		err = dials[i%topo.connCount]()
		if err == nil {
			c.lockers[i], err = c.connections[i%topo.connCount].newLocker(ctx, fmt.Sprintf("/%x/%d", prefix, i%topo.lockCount))
		}
		broken.CompareAndSwap(false, err != nil)
		return err
	})
	if err != nil {
		c.disconnect(ctx)
		return nil, err
	}
	return c, nil
}

// disconnect ends the sessions and closes the connections. It returns how many sessions were lost.
func (c *clientSet) disconnect(ctx context.Context) int {
	ctx, cancel := context.WithTimeout(ctx, drainTimeout)
	defer cancel()
	var lost atomic.Int64
	_ = forEachParallel(len(c.lockers), len(c.lockers), func(i int) error {
		if c.lockers[i] != nil && c.lockers[i].endSession(ctx) != nil {
			lost.Add(1)
		}
		return nil
	})
	_ = forEachParallel(len(c.connections), maxConcurrentDials, func(i int) error {
		if c.connections[i] == nil {
			return nil
		}
		return c.connections[i].Close()
	})
	return int(lost.Load())
}

// forEachParallel calls do for every i in [0, n), running up to limit calls concurrently. It returns
// the first error.
func forEachParallel(n, limit int, do func(i int) error) error {
	var all errgroup.Group
	all.SetLimit(limit)
	for i := range n {
		all.Go(func() error { return do(i) })
	}
	return all.Wait()
}

// runLoad runs acquire/release cycles on every client, and measures throughput and CPU time after the
// warmup. Each client stops at its first error.
func (c *clientSet) runLoad(ctx context.Context, warmup, duration time.Duration) (metricSample, error) {
	ctx, cancel := context.WithTimeout(ctx, warmup+duration+drainTimeout)
	defer cancel()
	var counting, stopped atomic.Bool
	times, errs := make([][]time.Duration, len(c.lockers)), make([]error, len(c.lockers))
	var all sync.WaitGroup
	for i := range c.lockers {
		all.Go(func() { times[i], errs[i] = c.runClient(ctx, i, &counting, &stopped) })
	}
	sleep(ctx, warmup)
	servers, own, began := c.service.serverCPUTime(), processCPUTime(os.Getpid()), time.Now()
	counting.Store(true)
	sleep(ctx, duration)
	counting.Store(false)
	took := time.Since(began)
	stopped.Store(true)
	own, servers = processCPUTime(os.Getpid())-own, c.service.serverCPUTime()-servers
	all.Wait()

	acquires := slices.Concat(times...)
	n := len(acquires)
	if n == 0 {
		return nil, cmp.Or(cmp.Or(errs...), errors.New("no acquire/release cycle completed"))
	}
	errs = slices.DeleteFunc(errs, func(err error) bool { return err == nil })
	if len(errs) > 0 {
		fmt.Fprintf(os.Stderr, "%d requests failed, such as: %v\n", len(errs), errs[0])
	}
	slices.Sort(acquires)
	s := metricSample{
		metricCycleRate: float64(n) / took.Seconds(), metricAcquireP50: acquires[n/2].Seconds() * 1e3,
		metricAcquireP99:        acquires[n*99/100].Seconds() * 1e3,
		metricServerCPUPerCycle: servers.Seconds() * 1e6 / float64(n), metricClientCPUPerCycle: own.Seconds() * 1e6 / float64(n),
		metricFailedRequests: float64(len(errs)),
	}
	if c.fairness != nil {
		s[metricReacquirePercent] = 100 * float64(c.fairness.reacquireCount.Load()) / float64(c.fairness.grantCount.Load())
	}
	return s, nil
}

// runClient runs one client and returns its measured acquire latencies.
func (c *clientSet) runClient(ctx context.Context, client int, counting, stopped *atomic.Bool) (acquires []time.Duration, err error) {
	l := c.lockers[client]
	ctx, cancel := context.WithCancel(ctx) // avoid contention on a shared context
	defer cancel()
	for !stopped.Load() {
		began := time.Now()
		if err := l.acquire(ctx); err != nil {
			return acquires, err
		}
		took := time.Since(began)
		c.fairness.recordGrant(client)
		if err := l.release(ctx); err != nil {
			return acquires, err
		}
		if counting.Load() {
			acquires = append(acquires, took)
		}
	}
	return acquires, nil
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
