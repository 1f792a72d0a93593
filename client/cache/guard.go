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

// rejectedPause is how long a guard bypasses the cache after failing to acquire its lease. Retries are
// limited because each one writes to the log.
const rejectedPause = 250 * time.Millisecond

// Lease is the TTL of a guard's shared lease, up to 30 days. If a reader dies, writers may be blocked
// for this long.
type Lease time.Duration

// Guarded keeps data in memory while it holds a shared lease on a lock. It is safe for concurrent use.
type Guarded[T any] struct {
	client *client.Client
	path   string
	ttl    time.Duration
	load   func(context.Context, *client.GrantInfo) (T, error)
	// life is canceled by Close, or by Guard if an argument is invalid.
	life    context.Context
	end     context.CancelCauseFunc
	running sync.WaitGroup

	uncached sharedLoads[T]

	mu sync.Mutex
	// term is nil unless the guard holds or is acquiring a lease.
	term *term[T]
}

// term holds one lease attempt and the data loaded under that lease.
type term[T any] struct {
	began time.Time
	// decided is closed when lease or err is set.
	decided chan struct{}
	lease   *client.Lease
	err     error
	loads   sharedLoads[T]
	data    atomic.Pointer[T]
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
	c *client.Client, path string, lease Lease, load func(ctx context.Context, grant *client.GrantInfo) (T, error),
) *Guarded[T] {
	g := &Guarded[T]{client: c, path: path, ttl: time.Duration(lease), load: load}
	g.life, g.end = context.WithCancelCause(context.Background())
	switch {
	case g.ttl <= 0:
		g.end(invalid(path, "the lease must be positive, got %v", g.ttl))
	case load == nil:
		g.end(invalid(path, "the load function is nil"))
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
	t, err := g.heldTerm(ctx)
	switch {
	case err != nil:
		return data, err
	case t == nil:
		return g.loadUncached(ctx)
	}
	// The lease was held at some point during this call. The data is current because it was either
	// loaded earlier under that lease or is loaded during this call.
	if kept := t.data.Load(); kept != nil {
		return *kept, nil
	}
	return t.loads.do(ctx, g.path, func() (T, error) { return g.fill(ctx, t) })
}

// fill loads the term's data if it has not been loaded yet.
func (g *Guarded[T]) fill(ctx context.Context, t *term[T]) (data T, err error) {
	if kept := t.data.Load(); kept != nil {
		return *kept, nil
	}
	if !t.lease.Held() {
		return g.loadUncached(ctx)
	}
	data, err = g.load(ctx, &t.lease.Grants()[0])
	switch {
	case err == nil:
		t.data.Store(&data)
	case !t.lease.Held(): // the fence may have rejected our expired grant
		return g.loadUncached(ctx)
	}
	return data, err
}

func (g *Guarded[T]) loadUncached(ctx context.Context) (T, error) {
	return g.uncached.do(ctx, g.path, func() (T, error) { return g.load(ctx, nil) })
}

// Close discards the data and releases the lease, waiting up to about a second. It always returns nil.
func (g *Guarded[T]) Close() error {
	g.mu.Lock()
	g.end(closed(g.path))
	g.mu.Unlock()
	g.running.Wait()
	return nil
}

// heldTerm returns a term with a valid lease, or nil if the lease is unavailable.
func (g *Guarded[T]) heldTerm(ctx context.Context) (*term[T], error) {
	t, err := g.currentTerm()
	if err != nil {
		return nil, err
	}
	select {
	case <-t.decided:
	default:
		clock := clientapi.Of(g.client).Clock()
		select {
		case <-t.decided:
		case <-clock.After(patience - clock.Since(t.began)):
			return nil, nil
		case <-ctx.Done():
			return nil, unanswered(ctx, opRead, g.path)
		}
	}
	if errors.Is(t.err, client.ErrInvalid) || errors.Is(t.err, client.ErrNotPermitted) {
		return nil, t.err
	}
	// Check the clocks on every call, because timers fire late after a process pause.
	if t.lease != nil && t.lease.Held() {
		return t, nil
	}
	return nil, nil
}

func (g *Guarded[T]) currentTerm() (*term[T], error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.life.Err() != nil {
		return nil, context.Cause(g.life)
	}
	if g.term == nil {
		t := &term[T]{began: clientapi.Of(g.client).Clock().Now(), decided: make(chan struct{})}
		g.term = t
		g.running.Go(func() { g.run(t) })
	}
	return g.term, nil
}

// run acquires the term's lease and holds it until it expires or a writer needs the lock.
func (g *Guarded[T]) run(t *term[T]) {
	request := client.LeaseRequest{Path: g.path, TTL: g.ttl}
	t.lease, t.err = g.client.AcquireLease(g.life, request, client.WithMode(client.ModeShared), client.WithWait(0))
	close(t.decided)
	switch {
	case t.err != nil:
		sleep(g.life, g.client, rejectedPause)
	case awaitWriter(g.life, g.client, t.lease):
		release(g.client, t.lease)
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	g.term = nil
}
