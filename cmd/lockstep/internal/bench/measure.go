package bench

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lockstep/client"
)

// DialFunc opens a client with the given number of connections.
type DialFunc func(ctx context.Context, connections int) (*client.Client, error)

// Run measures every workload of a valid Config and returns one result for each, in order. It calls
// progress before each measurement, and stops at the first error.
func Run(ctx context.Context, cfg Config, dial DialFunc, progress func(workload Workload, run int)) ([]Measurement, error) {
	results := make([]Measurement, 0, len(cfg.Workloads))
	for _, workload := range cfg.Workloads {
		var runs []Measurement
		for run := range cfg.RunsPerWorkload {
			progress(workload, run+1)
			s, err := measureOneRun(ctx, cfg, workload, dial)
			if err != nil {
				return nil, fmt.Errorf("bench: %d clients over %d connections: %w", workload.ClientCount, workload.totalConnections(), err)
			}
			runs = append(runs, s)
		}
		results = append(results, aggregateRuns(workload, runs))
	}
	return results, nil
}

// measureOneRun does not count operations during the warm-up.
func measureOneRun(ctx context.Context, cfg Config, workload Workload, dial DialFunc) (Measurement, error) {
	workers, closeAll, err := connectWorkers(ctx, cfg, workload, dial)
	defer closeAll()
	if err != nil {
		return Measurement{}, err
	}
	ctx, cancel := context.WithTimeout(ctx, cfg.Warmup+cfg.Duration)
	defer cancel()
	var counting atomic.Bool
	begin := time.AfterFunc(cfg.Warmup, func() { counting.Store(true) })
	defer begin.Stop()

	var group errgroup.Group
	for _, w := range workers {
		group.Go(func() error { return w.runLockCycles(ctx, &counting) })
	}
	if err := group.Wait(); err != nil {
		return Measurement{}, err
	}
	return computeRunResult(workers, cfg.Duration), nil
}

// worker is one session that repeatedly acquires and releases one lock.
type worker struct {
	session          *client.Session
	lock             *client.Lock
	acquireLatencies []time.Duration
	releaseLatencies []time.Duration
}

func connectWorkers(ctx context.Context, cfg Config, workload Workload, dial DialFunc) (workers []*worker, closeAll func(), err error) {
	var clients []*client.Client
	closeAll = func() {
		var wg sync.WaitGroup // close sessions concurrently, since there may be many
		for _, w := range workers {
			wg.Go(func() { _ = w.session.End(ctx) }) // on failure, the session expires
		}
		wg.Wait()
		for _, c := range clients {
			_ = c.Close() // the sessions are already closed
		}
	}
	for i := range workload.ClientCount {
		if len(clients) == 0 || workload.ConnectionCount == 0 {
			c, err := dial(ctx, workload.connectionsPerPool())
			if err != nil {
				return workers, closeAll, err
			}
			clients = append(clients, c)
		}
		path := fmt.Sprintf("%s/%d", cfg.PathPrefix, i%cmp.Or(workload.LockCount, workload.ClientCount))
		owner, err := clients[len(clients)-1].ClusterFor(ctx, path)
		if err != nil {
			return workers, closeAll, err
		}
		s, err := owner.NewSession(ctx, client.WithTTL(sessionTTL), client.WithLabel("bench"))
		if err != nil {
			return workers, closeAll, err
		}
		workers = append(workers, &worker{session: s, lock: s.Lock(path)})
	}
	return workers, closeAll, nil
}

func (w *worker) runLockCycles(ctx context.Context, counting *atomic.Bool) error {
	for ctx.Err() == nil {
		t0 := time.Now()
		grant, err := w.lock.Acquire(ctx)
		if ctx.Err() != nil && errors.Is(err, ctx.Err()) {
			return nil
		}
		if err != nil {
			return err
		}
		t1 := time.Now()
		// Release the lock even if the run has ended, so that it does not block the next run.
		if err := grant.Release(context.WithoutCancel(ctx)); err != nil {
			return err
		}
		if counting.Load() && ctx.Err() == nil {
			w.acquireLatencies = append(w.acquireLatencies, t1.Sub(t0))
			w.releaseLatencies = append(w.releaseLatencies, time.Since(t1))
		}
	}
	return nil
}
