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

func (k *Cache) getOrStartLoadLocked(wanted entryKey) *pendingLoad {
	if l := k.pendingLoads[wanted]; l != nil {
		return l
	}
	k.loadCount++
	l := &pendingLoad{sequence: k.loadCount, done: make(chan struct{}), mayMissEvents: k.freshness.confirmedSeq == 0}
	l.cacheEntry = cacheEntry{key: wanted, sizeBytes: 2*recordOverheadBytes + len(wanted.path)}
	k.pendingLoads[wanted] = l
	maxBytes := k.entries.maxBytes
	k.goroutines.Go(func() {
		l.err = k.fetchLoad(l, maxBytes)
		k.finishLoad(l)
	})
	return l
}

func (k *Cache) fetchLoad(l *pendingLoad, maxBytes int) error {
	var err error
	if l.key.isSubtree {
		err = k.fetchList(l, maxBytes)
	} else {
		err = k.fetchLock(l)
	}
	if err == nil && l.sizeBytes > maxBytes {
		tooLarge := newInvalidError(l.key.path, "it needs more than %d bytes: raise cache.MaxBytes, or read fewer locks at once", maxBytes)
		tooLarge.Reason = ErrTooLarge
		return tooLarge
	}
	return err
}

func (k *Cache) fetchLock(l *pendingLoad) error {
	lock, read, err := k.client.GetLock(k.ctx, l.key.path)
	if err != nil {
		return err
	}
	l.addLock(lock)
	l.readPositions = positionsFromReadInfo(read)
	l.lastPagePositions = l.readPositions
	return nil
}

// fetchList reads all locks in a subtree. It stops early if their size exceeds maxBytes.
func (k *Cache) fetchList(l *pendingLoad, maxBytes int) error {
	listing := k.client.ListLocks(k.ctx, l.key.path)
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
func (k *Cache) finishLoad(l *pendingLoad) {
	k.mu.Lock()
	defer k.mu.Unlock()
	defer close(l.done)
	delete(k.pendingLoads, l.key)
	if l.err != nil {
		l.locks = nil
		return
	}
	// The watch may lag behind this response, so drop older entries to keep reads monotonic.
	k.invalidateOverlapsLocked(l.key, l.lastPagePositions)
	isCurrent := l.readPositions.isAtLeast(l.minCacheablePositions)
	if isCurrent && !l.mayMissEvents {
		k.entries.put(&l.cacheEntry)
	}
}

// invalidateOverlapsLocked invalidates all entries and loads that overlap a key and are older than at.
func (k *Cache) invalidateOverlapsLocked(newer entryKey, at clusterPositions) {
	k.invalidateKeyLocked(newer, at)
	for path := range lockpath.Prefixes(newer.path) {
		k.invalidateKeyLocked(entryKey{path: path, isSubtree: true}, at)
	}
	if !newer.isSubtree {
		return
	}
	for other := range k.entries.byKey {
		if newer.covers(other) {
			k.invalidateKeyLocked(other, at)
		}
	}
	for other := range k.pendingLoads {
		if newer.covers(other) {
			k.invalidateKeyLocked(other, at)
		}
	}
}

// invalidateKeyLocked invalidates a key's entry and in-flight load if they are older than at.
func (k *Cache) invalidateKeyLocked(key entryKey, at clusterPositions) {
	k.entries.removeIfOlder(key, at)
	if l := k.pendingLoads[key]; l != nil {
		l.minCacheablePositions = l.minCacheablePositions.mergeMax(at...)
	}
}

// invalidateAllLocked clears the cache and prevents in-flight loads from being cached.
func (k *Cache) invalidateAllLocked() {
	k.entries.clear()
	for _, l := range k.pendingLoads {
		l.mayMissEvents = true
	}
}
