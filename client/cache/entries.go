package cache

import (
	"container/list"
	"slices"
	"strings"

	"lockstep/api/lockpath"
	"lockstep/client"
)

// itemOverheadBytes is the estimated size of an entry, lock, holder or lock delay, excluding its path and data.
const itemOverheadBytes = 192

// entryKey identifies a single lock or a subtree.
type entryKey struct {
	path      string
	isSubtree bool
}

// covers reports whether k is equal to other or is a subtree that contains it.
func (k entryKey) covers(other entryKey) bool {
	return k == other || k.isSubtree && lockpath.Contains(k.path, other.path)
}

// cacheEntry is the result of one linearizable read. It does not change once it is stored.
type cacheEntry struct {
	key entryKey
	// locks is ordered by path.
	locks []client.LockInfo
	// readPositions is the log position of the read. For a paginated read, it is the position of the first page.
	readPositions clusterPositions
	sizeBytes     int
}

func (e *cacheEntry) addLock(l client.LockInfo) {
	e.locks = append(e.locks, l)
	e.sizeBytes += (1+len(l.Holders)+len(l.LockDelays))*itemOverheadBytes + len(l.Path)
	if l.Value != nil {
		e.sizeBytes += itemOverheadBytes + len(l.Value.Data)
	}
}

// locksMatching returns the entry's locks that match the given key. The key must be within the entry's key.
func (e *cacheEntry) locksMatching(wanted entryKey) []client.LockInfo {
	if wanted == e.key {
		return e.locks
	}
	between := func(from, before string) []client.LockInfo {
		compare := func(l client.LockInfo, path string) int { return strings.Compare(l.Path, path) }
		i, _ := slices.BinarySearchFunc(e.locks, from, compare)
		j, _ := slices.BinarySearchFunc(e.locks, before, compare)
		return e.locks[i:j]
	}
	exact := between(wanted.path, wanted.path+"\x00")
	if !wanted.isSubtree {
		return exact
	}
	return slices.Concat(exact, between(lockpath.DescendantRange(wanted.path)))
}

// entryLRU is a size-limited LRU cache.
type entryLRU struct {
	byKey map[entryKey]*list.Element
	// lruList lists the *cacheEntry values from most to least recently used.
	lruList             list.List
	sizeBytes, maxBytes int
}

// get looks up a key. If the key has no entry, get looks for a cached subtree that contains it.
func (l *entryLRU) get(wanted entryKey) (locks []client.LockInfo, found bool) {
	element := l.byKey[wanted]
	for path := range lockpath.Prefixes(wanted.path) {
		if element != nil {
			break
		}
		element = l.byKey[entryKey{path: path, isSubtree: true}]
	}
	if element == nil {
		return nil, false
	}
	e := element.Value.(*cacheEntry)
	locks = e.locksMatching(wanted)
	if len(locks) == 0 && e.key != wanted {
		return nil, false // the lock may exist but be hidden from lists by the ACL
	}
	l.lruList.MoveToFront(element)
	return locks, true
}

// put stores an entry of at most maxBytes.
func (l *entryLRU) put(e *cacheEntry) {
	if l.byKey == nil {
		l.byKey = map[entryKey]*list.Element{}
	}
	if old := l.byKey[e.key]; old != nil {
		l.remove(old)
	}
	for l.sizeBytes+e.sizeBytes > l.maxBytes {
		l.remove(l.lruList.Back())
	}
	l.byKey[e.key] = l.lruList.PushFront(e)
	l.sizeBytes += e.sizeBytes
}

// removeIfOlder removes k's entry if it is older than at.
func (l *entryLRU) removeIfOlder(k entryKey, at clusterPositions) {
	if element := l.byKey[k]; element != nil && !element.Value.(*cacheEntry).readPositions.isAtLeast(at) {
		l.remove(element)
	}
}

func (l *entryLRU) remove(element *list.Element) {
	e := l.lruList.Remove(element).(*cacheEntry)
	delete(l.byKey, e.key)
	l.sizeBytes -= e.sizeBytes
}

func (l *entryLRU) clear() { *l = entryLRU{maxBytes: l.maxBytes} }
