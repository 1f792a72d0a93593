package raftwire

import (
	"sync"

	"github.com/hashicorp/raft"
)

// cache keeps the newest entries in memory. Without it, the leader would read each entry back from
// disk once per follower, and once more as the predecessor of the next entry.
type cache struct {
	mu      sync.RWMutex
	entries [cacheEntries]raft.Log
	// last is the position of the newest entry, even if it is too large to keep.
	last position
}

// lastPosition returns the position of the newest entry, or the zero value if it is unknown.
func (c *cache) lastPosition() position {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.last
}

func (c *cache) get(index uint64, e *raft.Log) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	kept := &c.entries[index%cacheEntries]
	if kept.Index != index || index == 0 {
		return false
	}
	*e = *kept
	return true
}

func (c *cache) put(entries []*raft.Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range entries {
		c.last = position{e.Index, e.Term}
		slot := &c.entries[e.Index%cacheEntries]
		if len(e.Data) > maxCachedEntry {
			*slot = raft.Log{}
			continue
		}
		*slot = *e
	}
}

func (c *cache) drop(first, last uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.last.index >= first && c.last.index <= last {
		c.last = position{}
	}
	for i := range c.entries {
		if e := &c.entries[i]; e.Index >= first && e.Index <= last {
			*e = raft.Log{}
		}
	}
}
