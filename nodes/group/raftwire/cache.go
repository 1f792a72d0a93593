package raftwire

import (
	"sync"

	"github.com/hashicorp/raft"
)

// entryCache keeps the newest entries in memory. Without it, the leader would read each entry back from
// disk once per follower, and once more as the predecessor of the next entry.
type entryCache struct {
	mu      sync.RWMutex
	entries [entryCacheSize]raft.Log
	// newestPosition is the position of the newest entry, even if it is too large to keep.
	newestPosition logPosition
}

// lastPosition returns the position of the newest entry, or the zero value if it is unknown.
func (c *entryCache) lastPosition() logPosition {
	c.mu.RLock()
	defer c.mu.RUnlock()
	return c.newestPosition
}

func (c *entryCache) get(index uint64, e *raft.Log) bool {
	c.mu.RLock()
	defer c.mu.RUnlock()
	kept := &c.entries[index%entryCacheSize]
	if kept.Index != index || index == 0 {
		return false
	}
	*e = *kept
	return true
}

func (c *entryCache) put(entries []*raft.Log) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, e := range entries {
		c.newestPosition = logPosition{e.Index, e.Term}
		slot := &c.entries[e.Index%entryCacheSize]
		if len(e.Data) > maxCachedEntryBytes {
			*slot = raft.Log{}
			continue
		}
		*slot = *e
	}
}

func (c *entryCache) dropRange(first, last uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.newestPosition.index >= first && c.newestPosition.index <= last {
		c.newestPosition = logPosition{}
	}
	for i := range c.entries {
		if e := &c.entries[i]; e.Index >= first && e.Index <= last {
			*e = raft.Log{}
		}
	}
}
