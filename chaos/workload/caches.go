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

// workerCaches holds a worker's caches, keyed by staleness limit, and its guards, keyed by path.
type workerCaches struct {
	mu           sync.Mutex
	byStaleness  map[time.Duration]*cache.Cache
	guardsByPath map[string]*cache.Guarded[client.Value]
	closers      []io.Closer
}

func (c *workerCaches) close() {
	for _, closer := range c.closers {
		_ = closer.Close() // never fails
	}
}

func findOrOpenCache[K comparable, C io.Closer](c *workerCaches, byKey *map[K]C, key K, open func() C) C {
	c.mu.Lock()
	defer c.mu.Unlock()
	if *byKey == nil {
		*byKey = map[K]C{}
	}
	if _, found := (*byKey)[key]; !found {
		(*byKey)[key] = open()
		c.closers = append(c.closers, (*byKey)[key])
	}
	return (*byKey)[key]
}

func (w *worker) readViaCache(ctx context.Context, step *plan.ReadValue) (client.Value, error) {
	c := findOrOpenCache(&w.caches, &w.caches.byStaleness, step.CacheStaleness,
		func() *cache.Cache { return cache.New(w.client, "/", cache.MaxStaleness(step.CacheStaleness)) })
	if step.SyncCache {
		if err := c.Sync(ctx); err != nil {
			return client.Value{}, err
		}
	}
	if !step.ViaCacheList {
		return c.Value(ctx, step.Path)
	}
	locks, err := c.List(ctx, plan.NamespaceOf(step.Path))
	for _, l := range locks {
		if l.Path == step.Path && l.Value != nil {
			return *l.Value, nil
		}
	}
	return client.Value{}, err
}

func (w *worker) readViaGuardedCache(ctx context.Context, step *plan.ReadValue) (client.Value, error) {
	load := func(ctx context.Context, _ *client.GrantInfo) (client.Value, error) {
		return w.client.Value(ctx, step.Path)
	}
	open := func() *cache.Guarded[client.Value] {
		return cache.Guard(w.client, step.Path, cache.LeaseTTL(step.GuardTTL), load)
	}
	return findOrOpenCache(&w.caches, &w.caches.guardsByPath, step.Path, open).Get(ctx)
}
