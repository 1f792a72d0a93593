package fairshare

import "sync"

// Cache keeps what principals can send again, such as scripts. When it is full, the principal that has most in it loses its oldest
// item. All methods may be called from any goroutine.
type Cache[V any] struct {
	// each bounds the bytes of one principal, and all bounds the total.
	each, all int

	mu    sync.RWMutex
	bytes int
	of    map[string]*cached[V]
}

// cached holds the items of one principal. order has the oldest first.
type cached[V any] struct {
	bytes int
	items map[string]V
	order []sized
}

type sized struct {
	name  string
	bytes int
}

// itemBytes is what an item takes beside its own bytes.
const itemBytes = 256

// NewCache returns an empty Cache with a limit in bytes for each principal, and one for all together.
func NewCache[V any](each, all int) *Cache[V] {
	return &Cache[V]{each: each, all: all, of: map[string]*cached[V]{}}
}

// Get returns an item of a principal.
func (c *Cache[V]) Get(principal, name string) (item V, found bool) {
	c.mu.RLock()
	defer c.mu.RUnlock()
	if own := c.of[principal]; own != nil {
		item, found = own.items[name]
	}
	return item, found
}

// Put adds an item, unless the principal has one of that name.
func (c *Cache[V]) Put(principal, name string, item V, bytes int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	own := c.of[principal]
	if own == nil {
		own = &cached[V]{items: map[string]V{}}
		c.of[principal] = own
	} else if _, found := own.items[name]; found {
		return
	}
	bytes += itemBytes
	own.items[name], own.order = item, append(own.order, sized{name, bytes})
	own.bytes, c.bytes = own.bytes+bytes, c.bytes+bytes
	for own.bytes > c.each {
		c.dropOldest(principal)
	}
	for c.bytes > c.all {
		c.dropOldest(c.largest())
	}
}

// Forget drops all items of a principal.
func (c *Cache[V]) Forget(principal string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for c.of[principal] != nil {
		c.dropOldest(principal)
	}
}

func (c *Cache[V]) largest() (principal string) {
	limit := 0
	for name, own := range c.of {
		if own.bytes > limit || own.bytes == limit && name < principal {
			principal, limit = name, own.bytes
		}
	}
	return principal
}

func (c *Cache[V]) dropOldest(principal string) {
	own := c.of[principal]
	oldest := own.order[0]
	delete(own.items, oldest.name)
	own.bytes, c.bytes = own.bytes-oldest.bytes, c.bytes-oldest.bytes
	own.order = own.order[1:]
	if len(own.order) == 0 {
		delete(c.of, principal)
	}
}
