package fairshare

import "sync"

// PerPrincipalCache stores items that clients can resend, such as scripts. When it is full, it evicts the oldest
// item of the principal using the most space. It is safe for concurrent use.
type PerPrincipalCache[V any] struct {
	maxPrincipalBytes, maxTotalBytes int

	mu                    sync.RWMutex
	totalBytes            int
	partitionsByPrincipal map[string]*cachePartition[V]
}

// cachePartition holds one principal's items. insertionOrder is sorted oldest first.
type cachePartition[V any] struct {
	usedBytes      int
	items          map[string]V
	insertionOrder []cacheEntry
}

type cacheEntry struct {
	name      string
	sizeBytes int
}

const itemOverheadBytes = 256

// NewPerPrincipalCache returns an empty PerPrincipalCache with the given per-principal and total byte limits.
func NewPerPrincipalCache[V any](maxPrincipalBytes, maxTotalBytes int) *PerPrincipalCache[V] {
	return &PerPrincipalCache[V]{
		maxPrincipalBytes: maxPrincipalBytes, maxTotalBytes: maxTotalBytes, partitionsByPrincipal: map[string]*cachePartition[V]{},
	}
}

// Get looks up a principal's item by name.
func (c *PerPrincipalCache[V]) Get(principal, name string) (item V, found bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if own := c.partitionsByPrincipal[principal]; own != nil {
		item, found = own.items[name]
	}
	return item, found
}

// Put adds an item unless it is already cached for the principal.
func (c *PerPrincipalCache[V]) Put(principal, name string, item V, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := c.partitionsByPrincipal[principal]
	if own == nil {
		own = &cachePartition[V]{items: map[string]V{}}
		c.partitionsByPrincipal[principal] = own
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
func (c *PerPrincipalCache[V]) RemovePrincipal(principal string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.partitionsByPrincipal[principal] != nil {
		c.evictOldest(principal)
	}
}

func (c *PerPrincipalCache[V]) largestPrincipal() (principal string) {
	maxBytes := 0
	for name, own := range c.partitionsByPrincipal {
		if own.usedBytes > maxBytes || own.usedBytes == maxBytes && name < principal {
			principal, maxBytes = name, own.usedBytes
		}
	}
	return principal
}

func (c *PerPrincipalCache[V]) evictOldest(principal string) {
	own := c.partitionsByPrincipal[principal]
	oldest := own.insertionOrder[0]
	delete(own.items, oldest.name)
	own.usedBytes, c.totalBytes = own.usedBytes-oldest.sizeBytes, c.totalBytes-oldest.sizeBytes
	own.insertionOrder = own.insertionOrder[1:]
	if len(own.insertionOrder) == 0 {
		delete(c.partitionsByPrincipal, principal)
	}
}
