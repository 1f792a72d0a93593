package fairshare

import "sync"

// Cache stores items that clients can resend, such as scripts. When it is full, it evicts the oldest
// item of the principal using the most space. It is safe for concurrent use.
type Cache[V any] struct {
	maxPrincipalBytes, maxTotalBytes int

	mu          sync.RWMutex
	totalBytes  int
	byPrincipal map[string]*principalCache[V]
}

// principalCache holds one principal's items. insertionOrder is sorted oldest first.
type principalCache[V any] struct {
	usedBytes      int
	items          map[string]V
	insertionOrder []cacheEntry
}

type cacheEntry struct {
	name      string
	sizeBytes int
}

const itemOverheadBytes = 256

// NewCache returns an empty Cache with the given per-principal and total byte limits.
func NewCache[V any](maxPrincipalBytes, maxTotalBytes int) *Cache[V] {
	return &Cache[V]{maxPrincipalBytes: maxPrincipalBytes, maxTotalBytes: maxTotalBytes, byPrincipal: map[string]*principalCache[V]{}}
}

// Get looks up a principal's item by name.
func (c *Cache[V]) Get(principal, name string) (item V, found bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if own := c.byPrincipal[principal]; own != nil {
		item, found = own.items[name]
	}
	return item, found
}

// Put adds an item unless it is already cached for the principal.
func (c *Cache[V]) Put(principal, name string, item V, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := c.byPrincipal[principal]
	if own == nil {
		own = &principalCache[V]{items: map[string]V{}}
		c.byPrincipal[principal] = own
	} else if _, found := own.items[name]; found {
		return
	}
	bytes += itemOverheadBytes
	own.items[name], own.insertionOrder = item, append(own.insertionOrder, cacheEntry{name, bytes})
	own.usedBytes, c.totalBytes = own.usedBytes+bytes, c.totalBytes+bytes
	for own.usedBytes > c.maxPrincipalBytes {
		c.evictOldest(principal)
	}
	for c.totalBytes > c.maxTotalBytes {
		c.evictOldest(c.largestPrincipal())
	}
}

// RemovePrincipal removes all of a principal's items.
func (c *Cache[V]) RemovePrincipal(principal string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.byPrincipal[principal] != nil {
		c.evictOldest(principal)
	}
}

func (c *Cache[V]) largestPrincipal() (principal string) {
	maxBytes := 0
	for name, own := range c.byPrincipal {
		if own.usedBytes > maxBytes || own.usedBytes == maxBytes && name < principal {
			principal, maxBytes = name, own.usedBytes
		}
	}
	return principal
}

func (c *Cache[V]) evictOldest(principal string) {
	own := c.byPrincipal[principal]
	oldest := own.insertionOrder[0]
	delete(own.items, oldest.name)
	own.usedBytes, c.totalBytes = own.usedBytes-oldest.sizeBytes, c.totalBytes-oldest.sizeBytes
	own.insertionOrder = own.insertionOrder[1:]
	if len(own.insertionOrder) == 0 {
		delete(c.byPrincipal, principal)
	}
}
