package serving

import (
	"time"

	"lockstep/api/lockpath"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/linearizability/history"
)

// A cache may serve hits for at most 98% of its staleness limit, measured from when it sent the last
// request that the server confirmed. A cache.Guard may only serve hits while it holds a lease.
var ruleCacheHitsAreFresh = newRule("CacheHitsAreFresh")

type cacheTracker struct {
	// pendingReads holds the in-flight reads, keyed by operation number.
	pendingReads map[uint64]cachedRead
	// watchConfirmedAt is the send time of the last confirmed request. loadedAtByPath is the send time of
	// the last successful read of each path. For a listing, the key is the prefix followed by a slash.
	watchConfirmedAt bootTime
	loadedAtByPath   map[string]bootTime
	leasesBySecret   map[string]*sharedLease
}

type cachedRead struct {
	path         string
	maxStaleness time.Duration
	startedAt    bootTime
}

type sharedLease struct {
	path       string
	validUntil bootTime
}

func newCacheTracker() cacheTracker {
	return cacheTracker{
		pendingReads: map[uint64]cachedRead{}, loadedAtByPath: map[string]bootTime{}, leasesBySecret: map[string]*sharedLease{},
	}
}

func (c *clientMonitor) newWatchObserver() *streamObserver {
	var pending []bootTime
	request := func(q *lockstepv1.WatchRequest) {
		if q.GetConfirm() != nil {
			pending = append(pending, c.now())
		}
	}
	reply := decodeAndObserve(func(f *lockstepv1.WatchFrame) {
		if f.GetConfirmed() != nil {
			c.caches.watchConfirmedAt = max(c.caches.watchConfirmedAt, pending[0])
		}
		if f.GetConfirmed() != nil || f.GetUnconfirmed() != nil {
			pending = pending[1:]
		}
	})
	return &streamObserver{decodeAndObserve(request), func(payload []byte) {
		if len(pending) > 0 {
			reply(payload)
		}
	}}
}

func (c *cacheTracker) recordResponse(a *requestAttempt, f *lockstepv1.NodeFrame) {
	if path := a.frame.GetListLocks().GetPrefix() + "/"; f.GetLockList().GetReadInfo().GetLinearizable() {
		c.loadedAtByPath[path] = max(c.loadedAtByPath[path], a.sentAt)
	}
	if path := a.frame.GetGetLock().GetPath(); f.GetLockInfo().GetReadInfo().GetLinearizable() {
		c.loadedAtByPath[path] = max(c.loadedAtByPath[path], a.sentAt)
	}
	if q := a.frame.GetAcquireLease(); q.GetMode() == lockstepv1.Mode_MODE_SHARED && f.GetLeased().GetGrant() != nil {
		l := getOrCreate(c.leasesBySecret, string(q.GetSecret()))
		l.path = q.GetPath()
		l.validUntil = max(l.validUntil, a.sentAt+subtractDriftMargin(time.Duration(f.GetLeased().GetHoldRemainingNs())))
	}
}

func (c *cacheTracker) recordLeaseRelease(secret []byte, sentAt bootTime) {
	if l := c.leasesBySecret[string(secret)]; l != nil {
		l.validUntil = min(l.validUntil, sentAt)
	}
}

// checkCachedRead checks that a completed cached read was served while the cache was valid. It ignores other
// operations.
func (c *clientMonitor) checkCachedRead(e history.Return) {
	r, cached := c.caches.pendingReads[e.Op]
	delete(c.caches.pendingReads, e.Op)
	if !cached || e.Outcome != history.OutcomeOK {
		return
	}
	loadedAt := max(c.caches.loadedAtByPath[r.path], c.caches.loadedAtByPath[lockpath.Namespace(r.path)+"/"])
	validUntil := max(loadedAt, c.caches.watchConfirmedAt+subtractDriftMargin(r.maxStaleness))
	for _, l := range c.caches.leasesBySecret {
		if l.path == r.path && r.maxStaleness == 0 {
			validUntil = max(validUntil, l.validUntil)
		}
	}
	c.require(ruleCacheHitsAreFresh, r.startedAt <= validUntil, "%s read %s from a cache %v after its validity expired",
		c.name, r.path, r.startedAt-validUntil)
}
