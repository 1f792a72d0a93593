package engine

import (
	"cmp"
	"errors"

	"lockstep/engine/cow"
)

// recordsWellFormed checks that keyed records are valid, indexed, counted and within limits.
func recordsWellFormed(e *Engine) error {
	var expiring, waiters int
	for key, r := range cow.All(&e.records) {
		if err := e.recordStore.checkStoredRecord(r); err != nil {
			return violated("%v: %w", key, err)
		}
		if r.expires != 0 {
			expiring++
		}
		waiters += len(r.waiters)
	}
	if indexed := cow.Len(&e.recordStore.expiries); expiring != indexed || waiters != e.rateWaiters {
		return violated("%d records expire, %d indexed; %d waiters, %d counted", expiring, indexed, waiters, e.rateWaiters)
	}
	if limiters, runs := e.recordTotals(); uint64(limiters) > e.limits.Limiters() || uint64(runs) > e.limits.Runs() {
		return violated("%d limiters, %d run records", limiters, runs)
	}
	return nil
}

func (rs *recordStore) checkStoredRecord(r *keyedRecord) error {
	_, indexed := cow.Get(&rs.expiries, expiryKey{r.expires, r.key})
	switch {
	case indexed != (r.expires != 0) || indexed && (r.key.Kind == RecordFloor || r.isRunning()):
		return errors.New("wrong expiry")
	case r.key.Kind == RecordLimiter && (!indexed || r.updated > rs.time || len(r.waiters) > MaxRateWaiters || checkBucket(r.bucket) != nil):
		return errors.New("invalid limiter")
	}
	for i, w := range r.waiters {
		if w.cost > MaxRate || w.arrival > rs.lastArrival || i > 0 && w.arrival < r.waiters[i-1].arrival {
			return errors.New("invalid queue")
		}
	}
	v := r.copyAt(rs.time)
	return cmp.Or(checkPath(v.Path), checkPrincipal(v.Principal), checkSome("content", v.hasRecord()), v.checkRecord())
}

// runsHoldTheirLock checks that each active run has its own exclusive grant, so that a job's runs never overlap.
func runsHoldTheirLock(e *Engine) error {
	running := 0
	for key, r := range cow.All(&e.records) {
		if !r.isRunning() {
			continue
		}
		running++
		l, found := cow.Get(&e.locks, key.Path)
		if !found {
			return violated("%v is running without a lock", key)
		}
		if g, held := l.holders.get(r.run.Token); !held || g.mode != Exclusive || e.recordStore.running[g.token] != key {
			return violated("%v is running without its own exclusive grant, token %d", key, r.run.Token)
		}
	}
	if running != len(e.recordStore.running) {
		return violated("%d runs are running, %d indexed", running, len(e.recordStore.running))
	}
	return nil
}

// rateReceiptsWellFormed checks that rate limit receipts are indexed and in time order.
func rateReceiptsWellFormed(e *Engine) error {
	var last LogTime
	for number, r := range e.rateReceipts.All() {
		if r.at < last || r.at > e.time || e.rateLimiter.rateReceiptOf(r.request) != r {
			return violated("rate limit receipt %d from %d follows one from %d, or is not indexed", number, r.at, last)
		}
		last = r.at
	}
	return nil
}

// usersAreCharged checks that each principal's recorded usage matches the resources that it actually owns.
func usersAreCharged(e *Engine) error {
	c := &census{Engine: e, users: map[string]*user{}}
	for _, s := range cow.All(&e.sessions) {
		if e.users[s.client.Principal] != s.user {
			return violated("session %d is not linked to user %q", s.id, s.client.Principal)
		}
		c.session(s)
	}
	for _, w := range cow.All(&e.waiting) {
		s, _ := cow.Get(&e.sessions, w.session)
		c.charge(c.of(s.client.Principal), totalShare(w.requested), w.memory())
	}
	for _, l := range cow.All(&e.locks) {
		c.lock(l)
	}
	for _, r := range e.receipts.All() {
		c.of(r.principal).receipts++
		c.charge(c.of(r.principal), 0, r.memory())
	}
	c.keyedRecords()
	for path := range cow.All(&e.rules) {
		c.maker(OrphanedResource{Path: path, Kind: OrphanedRules})
	}
	if len(c.uncharged) > 0 {
		return violated("no principal is charged for %+v", c.uncharged[0])
	}
	if c.left != cow.Len(&e.left) || c.memory != e.memory {
		return violated("found %d of %d leftovers; %d bytes taken, counted %d", c.left, cow.Len(&e.left), c.memory, e.memory)
	}
	if len(c.users) != len(e.users) {
		return violated("%d users, counted %d", len(c.users), len(e.users))
	}
	for principal, u := range e.users {
		has := c.of(principal)
		if u.Usage != has.Usage || u.share != has.share || u.receipts != has.receipts || u.unclaimed != has.unclaimed ||
			u.rateWaiters != has.rateWaiters || u.rateReceipts != has.rateReceipts {
			return violated("%q is charged for %+v, share %d; want %+v, share %d", principal, u.Usage, u.share, has.Usage, has.share)
		}
	}
	return nil
}

// census recomputes each principal's usage from scratch.
type census struct {
	*Engine
	users        map[string]*user
	left, memory int
	uncharged    []OrphanedResource
}

func (c *census) of(principal string) *user {
	if c.users[principal] == nil {
		c.users[principal] = &user{Usage: Usage{Principal: principal}}
	}
	return c.users[principal]
}

func (c *census) charge(u *user, share, memory int) {
	c.memory += memory
	if u != nil {
		u.share += share
		u.MemoryBytes += memory
	}
}

// maker counts a leftover and returns the user that it is charged to.
func (c *census) maker(l OrphanedResource) *user {
	principal, known := cow.Get(&c.Engine.left, l)
	if !known {
		c.uncharged = append(c.uncharged, l)
		return nil
	}
	c.left++
	u := c.of(principal)
	*u.counterOf(l.Kind)++
	return u
}

func (c *census) session(s *session) {
	u := c.of(s.client.Principal)
	if s.lease == nil {
		u.Sessions++
	} else {
		u.Leases++
		c.charge(u, 0, leaseBytes+len(s.lease.data))
		if s.lease.claimBy != 0 {
			u.unclaimed++
		}
	}
	for _, path := range s.grantsFrom(0) {
		c.charge(u, shareOf(path), lockEntryBytes)
	}
	u.Grants += s.grants
	u.Waiters += s.waiters
	u.RequestedLocks += s.wanted
	memory := len(s.endedWaits) * outcomeBytes
	for i := range s.replies {
		memory += memoryOf(s.replies[i].result)
	}
	c.charge(u, 0, memory)
}

func (c *census) lock(l *lock) {
	for g := range l.holders.all() {
		if g.session == 0 {
			c.charge(c.maker(OrphanedResource{l.path, OrphanedGrant, g.token}), shareOf(l.path), g.memory())
		} else if extra := g.memory() - lockEntryBytes; extra > 0 { // census.session has counted the rest
			s, _ := cow.Get(&c.sessions, g.session)
			c.charge(c.of(s.client.Principal), 0, extra)
		}
	}
	if l.line != nil {
		for _, d := range cow.All(&l.line.lockDelays) {
			c.charge(c.maker(OrphanedResource{l.path, OrphanedDelay, d.Token}), shareOf(l.path), lockEntryBytes)
		}
	}
	if l.value != nil {
		if u := c.maker(OrphanedResource{Path: l.path, Kind: OrphanedValue}); u != nil {
			u.ValueBytes += int(l.valueBytes())
			c.charge(u, shareOf(l.path), 0)
		}
	}
}

func (c *census) keyedRecords() {
	for key, r := range cow.All(&c.records) {
		*c.of(r.principal).recordsOf(key.Kind)++
		for _, w := range r.waiters {
			c.of(w.principal).rateWaiters++
		}
	}
	for _, r := range c.rateReceipts.All() {
		c.of(r.principal).rateReceipts++
	}
}
