package redis

import (
	"hash/maphash"
	"sync/atomic"
	"time"
)

const maxCachedValueBytes = 512

// keyStateCache is a direct-mapped cache of the key states that the leader has reported. It is safe
// for concurrent use. Entries may be stale: a right guess saves a round trip, and a wrong one costs
// no more than a miss. Entries are per principal, because a script's running time could otherwise
// leak a value that the principal may not read.
type keyStateCache struct {
	hashSeed maphash.Seed
	slots    [1 << 14]atomic.Pointer[keyStateCacheEntry]
}

type keyStateCacheEntry struct {
	principal, path string
	keyState
	// cachedAt is a reading of clocks.Boot.
	cachedAt time.Duration
}

func (c *keyStateCache) slotFor(principal, path string) *atomic.Pointer[keyStateCacheEntry] {
	return &c.slots[(maphash.String(c.hashSeed, principal)+maphash.String(c.hashSeed, path))%uint64(len(c.slots))]
}

// get returns the cached state of a key. On a miss, it guesses that the key does not exist.
func (c *keyStateCache) get(principal, path string) keyState {
	if last := c.slotFor(principal, path).Load(); last != nil && last.principal == principal && last.path == path {
		return last.keyState
	}
	return keyState{}
}

// wasCachedBy reports whether the key is known to have had state s at time t or earlier.
func (c *keyStateCache) wasCachedBy(t time.Duration, principal, path string, s keyState) bool {
	last := c.slotFor(principal, path).Load()
	return last != nil && last.principal == principal && last.path == path && last.keyState == s && last.cachedAt <= t
}

// put caches the state from a response. expected is the token that the request assumed. Responses to a release
// and the next acquire can arrive out of order, so an entry with a newer token is not overwritten.
func (c *keyStateCache) put(principal, path string, s keyState, expected uint64, now time.Duration) {
	slot := c.slotFor(principal, path)
	last := slot.Load()
	same := last != nil && last.principal == principal && last.path == path
	switch {
	case same && (last.keyState == s || last.token > max(s.token, expected)):
	case s.token != 0 && len(s.value) <= maxCachedValueBytes:
		slot.Store(&keyStateCacheEntry{principal, path, s, now})
	case same:
		slot.CompareAndSwap(last, nil)
	}
}
