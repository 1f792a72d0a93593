package cache

import "lockstep/api/lockpath"

// pendingLoad is a cluster read shared by all callers for the same key. Events use a separate stream, so they
// can arrive before the response.
type pendingLoad struct {
	sequence uint64
	// done is closed when cacheEntry, lastPagePositions and err are set.
	done chan struct{}
	cacheEntry
	lastPagePositions clusterPositions
	err               error

	// Guarded by Cache.mu.

	// minCacheablePositions is the log position of the latest known change. An older response must not be cached.
	minCacheablePositions clusterPositions
	// mayMissEvents is set if the watch may have missed events after the response.
	mayMissEvents bool
}

func (c *Cache) getOrStartLoadLocked(wanted entryKey) *pendingLoad {
	if l := c.pendingLoads[wanted]; l != nil {
		return l
	}
	c.loadCount++
	l := &pendingLoad{sequence: c.loadCount, done: make(chan struct{}), mayMissEvents: c.freshness.confirmedSeq == 0}
	l.cacheEntry = cacheEntry{key: wanted, sizeBytes: 2*itemOverheadBytes + len(wanted.path)}
	c.pendingLoads[wanted] = l
	maxBytes := c.entries.maxBytes
	c.goroutines.Go(func() {
		l.err = c.runLoad(l, maxBytes)
		c.finishLoad(l)
	})
	return l
}

func (c *Cache) runLoad(l *pendingLoad, maxBytes int) error {
	var err error
	if l.key.isSubtree {
		err = c.fetchList(l, maxBytes)
	} else {
		err = c.fetchLock(l)
	}
	if err == nil && l.sizeBytes > maxBytes {
		tooLarge := newInvalidError(l.key.path, "it needs more than %d bytes: raise cache.MaxBytes, or read fewer locks at once", maxBytes)
		tooLarge.Reason = ErrTooLarge
		return tooLarge
	}
	return err
}

func (c *Cache) fetchLock(l *pendingLoad) error {
	lock, read, err := c.client.GetLock(c.ctx, l.key.path)
	if err != nil {
		return err
	}
	l.addLock(lock)
	l.readPositions = positionsFromReadInfo(read)
	l.lastPagePositions = l.readPositions
	return nil
}

// fetchList reads all locks in a subtree. It stops early if their size exceeds maxBytes.
func (c *Cache) fetchList(l *pendingLoad, maxBytes int) error {
	listing := c.client.ListLocks(c.ctx, l.key.path)
	for lock, err := range listing.All() {
		if err != nil {
			return err
		}
		if len(l.locks) == 0 {
			l.readPositions = positionsFromReadInfo(listing.ReadInfo())
		}
		l.addLock(lock)
		if l.sizeBytes > maxBytes {
			break
		}
	}
	l.lastPagePositions = positionsFromReadInfo(listing.ReadInfo())
	if len(l.locks) == 0 {
		l.readPositions = l.lastPagePositions
	}
	return nil
}

// finishLoad delivers the result, and caches it if the watch is guaranteed to report the next change.
func (c *Cache) finishLoad(l *pendingLoad) {
	c.mu.Lock()
	defer c.mu.Unlock()
	defer close(l.done)
	delete(c.pendingLoads, l.key)
	if l.err != nil {
		l.locks = nil
		return
	}
	// The watch may lag behind this response, so drop older entries to keep reads monotonic.
	c.invalidateOverlapsLocked(l.key, l.lastPagePositions)
	isCurrent := l.readPositions.isAtLeast(l.minCacheablePositions)
	if isCurrent && !l.mayMissEvents {
		c.entries.put(&l.cacheEntry)
	}
}

// invalidateOverlapsLocked invalidates all entries and loads that overlap a key and are older than at.
func (c *Cache) invalidateOverlapsLocked(newer entryKey, at clusterPositions) {
	c.invalidateKeyLocked(newer, at)
	for path := range lockpath.Prefixes(newer.path) {
		c.invalidateKeyLocked(entryKey{path: path, isSubtree: true}, at)
	}
	if !newer.isSubtree {
		return
	}
	for other := range c.entries.byKey {
		if newer.covers(other) {
			c.invalidateKeyLocked(other, at)
		}
	}
	for other := range c.pendingLoads {
		if newer.covers(other) {
			c.invalidateKeyLocked(other, at)
		}
	}
}

// invalidateKeyLocked invalidates a key's entry and in-flight load if they are older than at.
func (c *Cache) invalidateKeyLocked(key entryKey, at clusterPositions) {
	c.entries.removeIfOlder(key, at)
	if l := c.pendingLoads[key]; l != nil {
		l.minCacheablePositions = l.minCacheablePositions.mergeMax(at...)
	}
}

// invalidateAllLocked clears the cache and prevents in-flight loads from being cached.
func (c *Cache) invalidateAllLocked() {
	c.entries.clear()
	for _, l := range c.pendingLoads {
		l.mayMissEvents = true
	}
}
