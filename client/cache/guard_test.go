package cache_test

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"lockstep/client"
	"lockstep/client/admin"
	"lockstep/client/cache"
)

type guardedCounter struct {
	*cache.Guarded[int64]
	storedValue, loadCount atomic.Int64
	failLoads              atomic.Bool
}

var errDatabaseDown = errors.New("the database is down")

func (f *fixture) newGuardedCounter(path string, lease time.Duration) *guardedCounter {
	r := new(guardedCounter)
	r.Guarded = cache.Guard(f.reader, path, cache.LeaseTTL(lease), func(context.Context, *client.GrantInfo) (int64, error) {
		defer clock.Sleep(time.Millisecond)
		if r.failLoads.Load() {
			return 0, errDatabaseDown
		}
		r.loadCount.Add(1)
		return r.storedValue.Load(), nil
	})
	f.t.Cleanup(func() { _ = r.Close() })
	return r
}

func (f *fixture) assertReadIsCurrent(r *guardedCounter) {
	f.t.Helper()
	got, err := r.Get(f.t.Context())
	assert.NoError(f.t, err)
	assert.Equal(f.t, r.storedValue.Load(), got)
}

// incrementUnderLocks returns how long it had to wait for the locks.
func (f *fixture) incrementUnderLocks(r *guardedCounter, locks ...client.LockRequest) (waited time.Duration) {
	f.t.Helper()
	start := clock.Now()
	require.NoError(f.t, f.session.Locks(locks).Do(f.t.Context(), func(context.Context, *client.Grants) error {
		waited = clock.Since(start)
		f.assertReadIsCurrent(r)
		r.storedValue.Add(1)
		f.assertReadIsCurrent(r)
		return nil
	}))
	return waited
}

func TestGuardYieldsToWriters(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		r := b.newGuardedCounter("/db/row", time.Minute)
		for _, locks := range [][]client.LockRequest{
			{{Path: "/db/row"}}, {{Path: "/db"}}, {{Path: "/db/row/field"}}, {{Path: "/a"}, {Path: "/db/row"}},
		} {
			clock.Sleep(time.Second)
			loads := r.loadCount.Load()
			var readers sync.WaitGroup
			for range 20 {
				readers.Go(func() { b.assertReadIsCurrent(r) })
			}
			readers.Wait()
			require.Equal(t, loads+1, r.loadCount.Load())
			require.Less(t, b.incrementUnderLocks(r, locks...), time.Second, "%v", locks)
		}
		clock.Sleep(time.Second)
		b.assertReadIsCurrent(r)
		require.ErrorIs(t, errOf(b.session.SetValue(t.Context(), "/db/row", []byte("x"))), client.ErrHeld)
		require.NoError(t, errOf(b.writer.UpdateValue(t.Context(), "/db/row", func([]byte) ([]byte, error) { return []byte("y"), nil })))
		clock.Sleep(time.Second)
		b.assertReadIsCurrent(r)
		require.NoError(t, r.Close())
		b.setValue("/db/row", "x")
	})
}

func TestPartitionedGuardBlocksWriterForOneLeaseTTL(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		r := b.newGuardedCounter("/row", 5*time.Second)
		b.assertReadIsCurrent(r)
		b.partitionReader()
		require.InDelta(t, 5, b.incrementUnderLocks(r, client.LockRequest{Path: "/row"}).Seconds(), 0.2)
		start := clock.Now()
		for range 100 {
			b.assertReadIsCurrent(r)
		}
		require.Less(t, clock.Since(start), time.Second, "readers do not wait for the service")
	})
}

func TestGuardSharesTheNextLoadDuringAWrite(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		require.NoError(t, errOf(b.writer.Acquire(t.Context(), "/row")))
		var loads atomic.Int64
		g := cache.Guard(b.reader, "/row", cache.LeaseTTL(time.Minute), func(ctx context.Context, _ *client.GrantInfo) (int64, error) {
			number := loads.Add(1)
			clock.Sleep(10 * time.Second)
			return number, ctx.Err()
		})
		defer g.Close()
		var readers sync.WaitGroup
		read := func(callers int, wantLoad int64) {
			for range callers {
				readers.Go(func() {
					got, err := g.Get(t.Context())
					assert.NoError(t, err)
					assert.Equal(t, wantLoad, got)
				})
			}
			clock.Sleep(2 * time.Second)
		}
		read(1, 1)
		read(100, 3)
		// This caller runs the second load, and is canceled during it. The others must not get its error.
		canceledCtx, cancel := context.WithCancel(t.Context())
		readers.Go(func() { assert.ErrorIs(t, errOf(g.Get(canceledCtx)), context.Canceled) })
		clock.Sleep(10 * time.Second)
		cancel()
		readers.Wait()
		read(1, 4)
		readers.Wait()
	})
}

func TestGuardRecoversFromAStalledLoad(t *testing.T) {
	for name, locked := range map[string]string{"during a write": "/row", "with a lease": "/other"} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, b *fixture) {
				require.NoError(t, errOf(b.writer.Acquire(t.Context(), locked)))
				var loads, failures atomic.Int64
				g := cache.Guard(b.reader, "/row", cache.LeaseTTL(time.Minute), func(ctx context.Context, _ *client.GrantInfo) (int, error) {
					if loads.Add(1) == 1 {
						<-ctx.Done()
					}
					select {
					case <-clock.After(150 * time.Millisecond):
					case <-ctx.Done():
					}
					return 0, ctx.Err()
				})
				defer g.Close()
				var readers sync.WaitGroup
				for range 100 {
					readers.Go(func() {
						ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second)
						defer cancel()
						if errOf(g.Get(ctx)) != nil {
							failures.Add(1)
						}
					})
					clock.Sleep(100 * time.Millisecond)
				}
				readers.Wait()
				require.Less(t, failures.Load(), int64(5))
			})
		})
	}
}

func TestGuardSharesFailedLoadResult(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		var loads atomic.Int64
		g := cache.Guard(b.reader, "/row", cache.LeaseTTL(time.Hour), func(context.Context, *client.GrantInfo) (int, error) {
			if loads.Add(1) == 1 {
				panic(errDatabaseDown)
			}
			clock.Sleep(time.Second)
			return 0, errDatabaseDown
		})
		defer g.Close()
		require.Panics(t, func() { _, _ = g.Get(t.Context()) })
		var readers sync.WaitGroup
		for range 100 {
			readers.Go(func() { assert.ErrorIs(t, errOf(g.Get(t.Context())), errDatabaseDown) })
		}
		readers.Wait()
		require.EqualValues(t, 3, loads.Load(), "the panic, the first reader, and all other readers")
	})
}

func TestGuardDoesNotCacheErrors(t *testing.T) {
	withFixture(t, func(t *testing.T, b *fixture) {
		r := b.newGuardedCounter("/row", time.Minute)
		r.storedValue.Store(7)
		r.failLoads.Store(true)
		require.ErrorIs(t, errOf(r.Get(t.Context())), errDatabaseDown)
		r.failLoads.Store(false)
		b.assertReadIsCurrent(r)
	})
}

// The random policy is excluded because it lets any new reader overtake a writer.
func TestBusyGuardsDoNotStarveWriters(t *testing.T) {
	for name, rule := range map[string]admin.Rule{
		"fifo": admin.RulePolicy(admin.PolicyFIFO), "priority": admin.RulePolicy(admin.PolicyPriority),
		"hybrid": admin.RulePolicy(admin.PolicyHybrid), "deadline": admin.RulePolicy(admin.PolicyDeadline),
		"wound-wait": admin.RuleDeadlocks(admin.DeadlocksWoundWait),
	} {
		t.Run(name, func(t *testing.T) {
			withFixture(t, func(t *testing.T, b *fixture) {
				require.NoError(t, admin.New(b.writer).SetRules(t.Context(), "/db", rule))
				ctx, stop := context.WithTimeout(t.Context(), time.Minute)
				var readers sync.WaitGroup
				defer readers.Wait()
				defer stop()
				for range 5 {
					r := b.newGuardedCounter("/db/row", 5*time.Second)
					readers.Go(func() {
						for ; ctx.Err() == nil; clock.Sleep(20 * time.Millisecond) {
							b.assertReadIsCurrent(r)
						}
					})
				}
				for _, path := range []string{"/db/row", "/db", "/db/row/field"} {
					clock.Sleep(time.Second)
					// While this reader keeps the writer waiting, the guards try again.
					slow := client.LeaseRequest{Path: "/db/row", TTL: time.Second}
					require.NoError(t, errOf(b.writer.AcquireLease(ctx, slow, client.WithMode(client.ModeShared))))
					start := clock.Now()
					require.NoError(t, b.writer.Do(ctx, path, func(context.Context, *client.Grant) error { return nil }))
					require.Less(t, clock.Since(start), 2*time.Second, path)
				}
			})
		})
	}
}
