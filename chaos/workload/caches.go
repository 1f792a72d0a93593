package workload

import (
	"context"
	"io"
	"sync"
	"time"

	"lockstep/chaos/plan"
	"lockstep/client"
	"lockstep/client/cache"
)

// caches holds a worker's caches, keyed by staleness limit, and its guards, keyed by path.
type caches struct {
	mu      sync.Mutex
	bounded map[time.Duration]*cache.Cache
	guards  map[string]*cache.Guarded[client.Value]
	all     []io.Closer
}

func (c *caches) close() {
	for _, one := range c.all {
		_ = one.Close() // never fails
	}
}

// cacheOf returns the cache for key, opening it on first use.
func cacheOf[K comparable, C io.Closer](c *caches, byKey *map[K]C, key K, open func() C) C {
	c.mu.Lock()
	defer c.mu.Unlock()
	if *byKey == nil {
		*byKey = map[K]C{}
	}
	if _, found := (*byKey)[key]; !found {
		(*byKey)[key] = open()
		c.all = append(c.all, (*byKey)[key])
	}
	return (*byKey)[key]
}

func (w *worker) readCache(ctx context.Context, a *plan.ReadValue) (client.Value, error) {
	k := cacheOf(&w.caches, &w.caches.bounded, a.CacheStaleness, func() *cache.Cache { return cache.New(w.client, "/", cache.Bound(a.CacheStaleness)) })
	if a.SyncCache {
		if err := k.Sync(ctx); err != nil {
			return client.Value{}, err
		}
	}
	if !a.ViaCacheList {
		return k.Value(ctx, a.Path)
	}
	locks, err := k.List(ctx, a.Path)
	if len(locks) == 0 || locks[0].Path != a.Path || locks[0].Value == nil {
		return client.Value{}, err
	}
	return *locks[0].Value, nil
}

func (w *worker) readGuard(ctx context.Context, a *plan.ReadValue) (client.Value, error) {
	load := func(ctx context.Context, _ *client.GrantInfo) (client.Value, error) {
		return w.client.Value(ctx, a.Path)
	}
	open := func() *cache.Guarded[client.Value] {
		return cache.Guard(w.client, a.Path, cache.Lease(a.GuardTTL), load)
	}
	return cacheOf(&w.caches, &w.caches.guards, a.Path, open).Get(ctx)
}
