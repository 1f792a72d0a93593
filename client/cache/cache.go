package cache

import (
	"cmp"
	"context"
	"fmt"
	"sync"
	"time"

	"lockstep/api/lockpath"
	"lockstep/client"
	"lockstep/internal/clientapi"
)

const (
	// DefaultMaxStaleness is the default staleness limit. See MaxStaleness.
	DefaultMaxStaleness = 2 * time.Second
	// DefaultMaxBytes is the default memory limit. See MaxBytes.
	DefaultMaxBytes = 16 << 20

	opRead = "read cache"
)

// ErrTooLarge is reported with [client.ErrInvalid] when a single response exceeds the cache's memory limit.
const ErrTooLarge client.Reason = "the response is larger than the cache"

// Option configures New.
type Option func(*Cache)

// MaxStaleness sets the maximum staleness of cached results. It must be positive, and should be longer than a
// few round trips for the cache to be effective.
func MaxStaleness(d time.Duration) Option { return func(k *Cache) { k.maxStaleness = d } }

// MaxBytes limits the cache's estimated memory use. It must be positive. The least recently used
// entries are evicted first.
func MaxBytes(n int) Option { return func(k *Cache) { k.entries.maxBytes = n } }

// Cache caches the state of the locks at or below a prefix, including locks that are not in use. It is
// safe for concurrent use.
//
// Results are never staler than the [MaxStaleness], and successive reads of a path never go back in time.
// Reads of different paths do not form a consistent snapshot. If the cache cannot meet these
// guarantees, it reads from the cluster or returns an error.
//
// The cache uses a watch to invalidate entries, so changes usually appear after one network delay. While in use,
// it confirms that the watch is up to date twice per staleness interval. If the watch fails, for example because
// of a quota, every read goes to the cluster and [Cache.Sync] returns the error.
//
// Methods can return these errors:
//   - [client.ErrInvalid]: an option is invalid, the path is outside the prefix, or the response is
//     too large ([ErrTooLarge]).
//   - [client.ErrUnavailable]: no node responded in time, or the cache is closed.
//   - [client.ErrNotPermitted]: the client is not allowed to read the path.
type Cache struct {
	client       *client.Client
	prefix       string
	maxStaleness time.Duration
	// ctx is canceled by Close, or by New if an option is invalid.
	ctx        context.Context
	cancel     context.CancelCauseFunc
	goroutines sync.WaitGroup

	mu                  sync.Mutex
	entries             entryLRU
	freshness           watchFreshness
	pendingLoads        map[entryKey]*pendingLoad
	hitCount, loadCount uint64
}

// New returns a cache for the locks at or below prefix. It does not contact the cluster until the
// first read. The caller must call Close when finished.
func New(c *client.Client, prefix string, opts ...Option) *Cache {
	k := &Cache{client: c, prefix: prefix, maxStaleness: DefaultMaxStaleness, pendingLoads: map[entryKey]*pendingLoad{}}
	k.entries.maxBytes = DefaultMaxBytes
	k.freshness.changedCh = make(chan struct{})
	k.ctx, k.cancel = context.WithCancelCause(context.Background())
	for _, o := range opts {
		o(k)
	}
	switch {
	case lockpath.ValidatePrefix(prefix) != nil:
		k.cancel(newInvalidError(prefix, "the prefix must be a path such as /services, or /"))
	case k.maxStaleness <= 0:
		k.cancel(newInvalidError(prefix, "the bound must be positive, got %v: use cache.Guard for data that is always current", k.maxStaleness))
	case k.entries.maxBytes <= 0:
		k.cancel(newInvalidError(prefix, "MaxBytes must be positive, got %d", k.entries.maxBytes))
	}
	return k
}

// Lock returns the state of a lock, which is [client.LockFree] if it is not in use. As with List, the
// Now and LastToken fields reflect the time at which the entry was loaded.
func (c *Cache) Lock(ctx context.Context, path string) (client.LockInfo, error) {
	locks, err := c.get(ctx, entryKey{path: path})
	if err != nil {
		return client.LockInfo{}, err
	}
	return locks[0].Clone(), nil
}

// Value returns the value of a lock, or the zero Value if it has none.
func (c *Cache) Value(ctx context.Context, path string) (client.Value, error) {
	lock, err := c.Lock(ctx, path)
	return *cmp.Or(lock.Value, new(client.Value)), err
}

// List returns the locks at or below prefix, sorted by path. A change to any of them invalidates the whole list.
func (c *Cache) List(ctx context.Context, prefix string) ([]client.LockInfo, error) {
	shared, err := c.get(ctx, entryKey{path: prefix, isSubtree: true})
	var locks []client.LockInfo
	for _, l := range shared {
		locks = append(locks, l.Clone())
	}
	return locks, err
}

// Stats holds cache statistics.
type Stats struct {
	// Hits is the number of reads served from memory, and Loads is the number sent to the cluster.
	Hits, Loads uint64
	// Bytes is the estimated memory use.
	Bytes int
}

// Stats returns the current counters.
func (c *Cache) Stats() Stats {
	c.mu.Lock()
	defer c.mu.Unlock()
	return Stats{Hits: c.hitCount, Loads: c.loadCount, Bytes: c.entries.sizeBytes}
}

// Close stops the watch and discards all entries. It does not close the client, and always returns nil.
func (c *Cache) Close() error {
	c.mu.Lock()
	c.cancel(newClosedError(c.prefix))
	c.mu.Unlock()
	c.goroutines.Wait()
	return nil
}

// get returns the locks for a key. The caller must not modify them.
func (c *Cache) get(ctx context.Context, wanted entryKey) ([]client.LockInfo, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.ctx.Err() == nil && (lockpath.ValidatePrefix(wanted.path) != nil || !lockpath.Contains(c.prefix, wanted.path)) {
		return nil, newInvalidError(wanted.path, "the path is outside the cache's prefix %s", c.prefix)
	}
	loadsBefore := c.loadCount
	for {
		isFresh := c.awaitFreshLocked(ctx)
		if c.ctx.Err() != nil {
			return nil, context.Cause(c.ctx)
		}
		if locks, found := c.entries.get(wanted); found && isFresh {
			c.hitCount++
			return locks, nil
		}
		if err := clientapi.Of(c.client).CheckBreaker(ctx, opRead, wanted.path); err != nil {
			return nil, err
		}
		l := c.getOrStartLoadLocked(wanted)
		if !c.waitLocked(ctx, l.done, nil) {
			return nil, newNoResponseError(ctx, opRead, wanted.path)
		}
		// If the load started before this call, its result could be too stale to return directly. In that
		// case, loop and check the cache again.
		if l.sequence > loadsBefore || l.err != nil {
			return l.locks, l.err
		}
	}
}

// waitLocked releases the mutex until done is closed, and then reacquires it, like sync.Cond.Wait. It
// returns false if ctx is done or timeout fires first. timeout may be nil.
func (c *Cache) waitLocked(ctx context.Context, done <-chan struct{}, timeout <-chan time.Time) bool {
	c.mu.Unlock()
	defer c.mu.Lock()
	select {
	case <-done:
		return true
	case <-timeout:
	case <-ctx.Done():
	}
	return false
}

func newInvalidError(path, format string, args ...any) *client.Error {
	return &client.Error{Op: opRead, Path: path, Err: client.ErrInvalid, Detail: fmt.Sprintf(format, args...)}
}

func newClosedError(path string) error {
	return &client.Error{Op: opRead, Path: path, Err: client.ErrUnavailable, Reason: client.ReasonClosed}
}

func newNoResponseError(ctx context.Context, op, path string) error {
	return &client.Error{Op: op, Path: path, Err: client.ErrUnavailable, Detail: "timed out waiting for a response", Cause: context.Cause(ctx)}
}
