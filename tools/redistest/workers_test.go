package redistest

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"lockstep/e2e/harness"
)

const (
	// lockTTLMargin is added to the work duration to get the lock TTL.
	lockTTLMargin = 2 * time.Second
	retryDelay    = 100 * time.Millisecond
)

// workDurations returns how long an increment takes for each counter. Short increments ensure that commands
// are in flight when the fault starts, and long ones hold the lock across the failover.
func workDurations() []time.Duration {
	if testing.Short() {
		return []time.Duration{10 * time.Millisecond, 200 * time.Millisecond, time.Second}
	}
	return append(slices.Repeat([]time.Duration{200 * time.Millisecond, time.Second, 4 * time.Second}, 3), 10*time.Millisecond)
}

// lockedCounter is the resource protected by a lock.
type lockedCounter struct {
	library, key string
	workDuration time.Duration

	// mu guards single reads and writes, but not the work between them.
	mu                                sync.Mutex
	value, incrementCount, errorCount int
	lastError                         error
	// lastRequestedAt is when the last increment requested its lock.
	lastRequestedAt time.Time
}

func (c *lockedCounter) runWorker(ctx context.Context, l libraryLock) {
	for rest := rand.N(c.workDuration); sleepUnlessCanceled(ctx, rest); {
		requestedAt := time.Now()
		acquired, err := l.tryAcquire()
		rest = retryDelay
		if acquired {
			c.increment(ctx, requestedAt)
			rest, err = rand.N(3*c.workDuration), l.release()
		}
		if err != nil {
			c.mu.Lock()
			c.errorCount, c.lastError = c.errorCount+1, err
			c.mu.Unlock()
		}
	}
}

func (c *lockedCounter) increment(ctx context.Context, requestedAt time.Time) {
	c.mu.Lock()
	seen := c.value
	c.mu.Unlock()
	done := sleepUnlessCanceled(ctx, c.workDuration)
	c.mu.Lock()
	defer c.mu.Unlock()
	// skip the write if the lock may have expired, such as on a slow machine
	if done && time.Since(requestedAt) < c.workDuration+lockTTLMargin {
		c.value, c.incrementCount, c.lastRequestedAt = seen+1, c.incrementCount+1, requestedAt
	}
}

type workerGroup struct {
	counters []*lockedCounter
	wg       sync.WaitGroup
	stop     context.CancelFunc
}

func startWorkers(t *testing.T, libraries []lockLibrary) *workerGroup {
	ctx, stop := context.WithCancel(t.Context())
	w := &workerGroup{stop: stop}
	for _, library := range libraries {
		newLock := library.start(t)
		for i, work := range workDurations() {
			c := &lockedCounter{library: library.name, key: fmt.Sprintf("%s:%d", library.name, i), workDuration: work}
			w.counters = append(w.counters, c)
			for range 2 {
				l := newLock(c.key, work+lockTTLMargin)
				w.wg.Go(func() { c.runWorker(ctx, l) })
			}
		}
	}
	t.Cleanup(func() { w.logCounters(t) })
	return w
}

// awaitProgress waits until every counter is incremented under a newly acquired lock.
func (w *workerGroup) awaitProgress(t *testing.T, when string) {
	t.Helper()
	now := time.Now()
	for _, c := range w.counters {
		harness.Eventually(t, "an increment of "+c.key+" "+when, func() bool {
			c.mu.Lock()
			defer c.mu.Unlock()
			return c.lastRequestedAt.After(now)
		})
	}
}

func (w *workerGroup) stopAndCollectResults() (results []libraryResult) {
	w.stop()
	w.wg.Wait()
	for counters := range slices.Chunk(w.counters, len(workDurations())) {
		r := libraryResult{library: counters[0].library}
		for _, c := range counters {
			r.incrementCount = r.incrementCount + c.incrementCount
			r.lostIncrements, r.errorCount = r.lostIncrements+c.incrementCount-c.value, r.errorCount+c.errorCount
		}
		results = append(results, r)
	}
	return results
}

func (w *workerGroup) logCounters(t *testing.T) {
	for _, c := range w.counters {
		c.mu.Lock()
		t.Logf("%s is %d after %d increments of %v; %d errors, the last: %v",
			c.key, c.value, c.incrementCount, c.workDuration, c.errorCount, c.lastError)
		c.mu.Unlock()
	}
}
