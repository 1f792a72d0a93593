package serving

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/linearizability/history"
)

// A cache answers from memory only within 98 % of its bound from the sending of a confirmed request, and a guard only under a lease.
var cachesNeedAProof = newRule("CachesNeedAProof")

// caches holds the proofs of a client's caches.
type caches struct {
	// reads holds the running reads by the number of their operation.
	reads map[uint64]cachedRead
	// confirmed is when it sent the last request that a node has confirmed. loaded says the same of the reads of each path.
	confirmed instant
	loaded    map[string]instant
	// leases holds its shared leases by their secrets.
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

// watching observes the confirmations on a client's stream of watches.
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
	if path := a.frame.GetListLocks().GetPrefix(); f.GetLockList().GetInfo().GetLinearizable() {
		c.loaded[path] = max(c.loaded[path], a.sent)
	}
	if path := a.frame.GetGetLock().GetPath(); f.GetLockInfo().GetInfo().GetLinearizable() {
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

// returned checks the end of an operation, if that is a cached read of this client.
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
	c.require(cachesNeedAProof, r.began <= until, "%s reads %s from a cache %v after the end of its proof", c.name, r.path, r.began-until)
}
