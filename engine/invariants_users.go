package engine

import "lockstep/engine/cow"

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
	u.Wanted += s.wanted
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
