package serving

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/linearizability/history"
)

// A cache may serve hits for at most 98% of its staleness limit, measured from when it sent the last
// request that the server confirmed. A cache.Guard may only serve hits while it holds a lease.
var cachesNeedAProof = newRule("CachesNeedAProof")

// caches tracks the freshness of a client's caches.
type caches struct {
	// reads holds the in-flight reads, keyed by operation number.
	reads map[uint64]cachedRead
	// confirmed is the send time of the last confirmed request. loaded is the send time of the last
	// successful read of each path.
	confirmed instant
	loaded    map[string]instant
	// leases holds the client's shared leases, keyed by secret.
	leases map[string]*lease
}

type cachedRead struct {
	path  string
	bound time.Duration
	began instant
}

type lease struct {
	path  string
	until instant
}

func newCaches() caches {
	return caches{reads: map[uint64]cachedRead{}, loaded: map[string]instant{}, leases: map[string]*lease{}}
}

// watching monitors confirmations on a client's watch stream.
func (c *client) watching() *decoder {
	var pending []instant
	request := func(q *lockstepv1.WatchRequest) {
		if q.GetConfirm() != nil {
			pending = append(pending, c.now())
		}
	}
	reply := decoding(func(f *lockstepv1.WatchFrame) {
		if f.GetConfirmed() != nil {
			c.caches.confirmed = max(c.caches.confirmed, pending[0])
		}
		if f.GetConfirmed() != nil || f.GetUnconfirmed() != nil {
			pending = pending[1:]
		}
	})
	return &decoder{decoding(request), func(payload []byte) {
		if len(pending) > 0 {
			reply(payload)
		}
	}}
}

func (c *caches) responded(a *attempt, f *lockstepv1.NodeFrame) {
	if path := a.frame.GetListLocks().GetPrefix(); f.GetLockList().GetReadInfo().GetLinearizable() {
		c.loaded[path] = max(c.loaded[path], a.sent)
	}
	if path := a.frame.GetGetLock().GetPath(); f.GetLockInfo().GetReadInfo().GetLinearizable() {
		c.loaded[path] = max(c.loaded[path], a.sent)
	}
	if q := a.frame.GetAcquireLease(); q.GetMode() == lockstepv1.Mode_MODE_SHARED && f.GetLeased().GetGrant() != nil {
		l := valueOf(c.leases, string(q.GetSecret()))
		l.path = q.GetPath()
		l.until = max(l.until, a.sent+reliable(time.Duration(f.GetLeased().GetHoldRemainingNs())))
	}
}

func (c *caches) released(secret []byte, sent instant) {
	if l := c.leases[string(secret)]; l != nil {
		l.until = min(l.until, sent)
	}
}

// returned checks that a completed cached read was served while the cache was valid. It ignores other
// operations.
func (c *client) returned(e history.Return) {
	r, cached := c.caches.reads[e.Op]
	delete(c.caches.reads, e.Op)
	if !cached || e.Outcome != history.OutcomeOK {
		return
	}
	until := max(c.caches.loaded[r.path], c.caches.confirmed+reliable(r.bound))
	for _, l := range c.caches.leases {
		if l.path == r.path && r.bound == 0 {
			until = max(until, l.until)
		}
	}
	c.require(cachesNeedAProof, r.began <= until, "%s read %s from a cache %v after its validity expired", c.name, r.path, r.began-until)
}
