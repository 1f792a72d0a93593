package cache

import (
	"context"
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/client"
	"lockstep/internal/clientapi"
)

// leaseRetryDelay is how long a guard bypasses the cache after failing to acquire its lease. Retries are
// limited because each one writes to the log.
const leaseRetryDelay = 250 * time.Millisecond

// LeaseTTL is the TTL of a guard's shared lease, up to 30 days. If a reader dies, writers may be blocked
// for this long.
type LeaseTTL time.Duration

// Guarded keeps data in memory while it holds a shared lease on a lock. It is safe for concurrent use.
type Guarded[T any] struct {
	client   *client.Client
	path     string
	leaseTTL time.Duration
	loadFunc func(context.Context, *client.GrantInfo) (T, error)
	// ctx is canceled by Close, or by Guard if an argument is invalid.
	ctx        context.Context
	cancel     context.CancelCauseFunc
	goroutines sync.WaitGroup

	uncachedCoalescer loadCoalescer[T]

	mu sync.Mutex
	// leaseAttempt is nil unless the guard holds or is acquiring a lease.
	leaseAttempt *leaseAttempt[T]
}

type leaseAttempt[T any] struct {
	requestedAt time.Time
	// acquireDoneCh is closed when lease or acquireErr is set.
	acquireDoneCh chan struct{}
	lease         *client.Lease
	acquireErr    error
	loadCoalescer loadCoalescer[T]
	data          atomic.Pointer[T]
}

// Guard returns a cache for the result of load. It does not contact the cluster until the first Get.
// The caller must call Close when finished.
//
// Get is linearizable as long as the data only changes under an exclusive lock on path (or, in a
// hierarchical namespace, on an ancestor or descendant). This includes the values of those locks,
// except for an UntilReleased value whose grant was downgraded.
//
// Writers must wait for the lock, as Client.Do does. TryAcquire and writes without a token fail while
// any reader is caching. The guard releases its lease when it sees a waiter and never extends it, so a
// writer that goes unnoticed is still served next. Avoid namespaces that use the random policy, where
// readers can starve a writer, or wait-die, which rejects new writers.
//
// load receives the lease's grant, or nil if the result will not be cached. If the data is stored
// outside Lockstep, load must install the grant's floor at the resource before reading (see package
// fence). Otherwise a paused writer could change the data after losing its lock.
//
// load runs on the goroutine of one Get caller and must be safe for concurrent use. Other callers wait
// for it, so it should have a timeout and must not wait for them.
func Guard[T any](
	c *client.Client, path string, ttl LeaseTTL, load func(ctx context.Context, grant *client.GrantInfo) (T, error),
) *Guarded[T] {
	g := &Guarded[T]{client: c, path: path, leaseTTL: time.Duration(ttl), loadFunc: load}
	g.ctx, g.cancel = context.WithCancelCause(context.Background())
	switch {
	case g.leaseTTL <= 0:
		g.cancel(newInvalidError(path, "the lease must be positive, got %v", g.leaseTTL))
	case load == nil:
		g.cancel(newInvalidError(path, "the load function is nil"))
	}
	return g
}

// Get returns the current data, which is shared between callers and must not be modified. It bypasses
// the cache while a writer holds or is waiting for the lock, or if the cluster does not respond within
// a second. Concurrent uncached calls can share a load, but never one that started before they did.
//
// Errors:
//   - Any error from load. Errors are not cached.
//   - [client.ErrInvalid], [client.ErrNotPermitted]: the lease request was rejected.
//   - [client.ErrUnavailable]: ctx is done or the guard is closed.
func (g *Guarded[T]) Get(ctx context.Context) (data T, err error) {
	t, err := g.awaitHeldLease(ctx)
	switch {
	case err != nil:
		return data, err
	case t == nil:
		return g.loadUncached(ctx)
	}
	// The lease was held at some point during this call. The data is current because it was either
	// loaded earlier under that lease or is loaded during this call.
	if cached := t.data.Load(); cached != nil {
		return *cached, nil
	}
	return t.loadCoalescer.loadShared(ctx, g.path, func() (T, error) { return g.loadAndCache(ctx, t) })
}

// loadAndCache loads the data for a lease if it has not been loaded yet.
func (g *Guarded[T]) loadAndCache(ctx context.Context, t *leaseAttempt[T]) (data T, err error) {
	if cached := t.data.Load(); cached != nil {
		return *cached, nil
	}
	if !t.lease.Held() {
		return g.loadUncached(ctx)
	}
	data, err = g.loadFunc(ctx, &t.lease.Grants()[0])
	switch {
	case err == nil:
		t.data.Store(&data)
	case !t.lease.Held(): // the fence may have rejected our expired grant
		return g.loadUncached(ctx)
	}
	return data, err
}

func (g *Guarded[T]) loadUncached(ctx context.Context) (T, error) {
	return g.uncachedCoalescer.loadShared(ctx, g.path, func() (T, error) { return g.loadFunc(ctx, nil) })
}

// Close discards the data and releases the lease, waiting up to about a second. It always returns nil.
func (g *Guarded[T]) Close() error {
	g.mu.Lock()
	g.cancel(newClosedError(g.path))
	g.mu.Unlock()
	g.goroutines.Wait()
	return nil
}

// awaitHeldLease returns the state of a valid lease, or nil if the lease is unavailable.
func (g *Guarded[T]) awaitHeldLease(ctx context.Context) (*leaseAttempt[T], error) {
	t, err := g.getOrRequestLease()
	if err != nil {
		return nil, err
	}
	select {
	case <-t.acquireDoneCh:
	default:
		clock := clientapi.Of(g.client).Clock()
		select {
		case <-t.acquireDoneCh:
		case <-clock.After(cacheBypassTimeout - clock.Since(t.requestedAt)):
			return nil, nil
		case <-ctx.Done():
			return nil, newNoResponseError(ctx, opRead, g.path)
		}
	}
	if errors.Is(t.acquireErr, client.ErrInvalid) || errors.Is(t.acquireErr, client.ErrNotPermitted) {
		return nil, t.acquireErr
	}
	// Check the clocks on every call, because timers fire late after a process pause.
	if t.lease != nil && t.lease.Held() {
		return t, nil
	}
	return nil, nil
}

func (g *Guarded[T]) getOrRequestLease() (*leaseAttempt[T], error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.ctx.Err() != nil {
		return nil, context.Cause(g.ctx)
	}
	if g.leaseAttempt == nil {
		t := &leaseAttempt[T]{requestedAt: clientapi.Of(g.client).Clock().Now(), acquireDoneCh: make(chan struct{})}
		g.leaseAttempt = t
		g.goroutines.Go(func() { g.acquireAndHoldLease(t) })
	}
	return g.leaseAttempt, nil
}

// acquireAndHoldLease holds the lease until it expires or a writer needs the lock.
func (g *Guarded[T]) acquireAndHoldLease(t *leaseAttempt[T]) {
	request := client.LeaseRequest{Path: g.path, TTL: g.leaseTTL}
	t.lease, t.acquireErr = g.client.AcquireLease(g.ctx, request, client.WithMode(client.ModeShared), client.WithWait(0))
	close(t.acquireDoneCh)
	switch {
	case t.acquireErr != nil:
		sleep(g.ctx, g.client, leaseRetryDelay)
	case awaitWriter(g.ctx, g.client, t.lease):
		releaseLease(g.client, t.lease)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.leaseAttempt = nil
}
