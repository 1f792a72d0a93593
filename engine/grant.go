package engine

import (
	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// give grants a request that is not blocked, and returns the first token. A multi-lock request gets
// consecutive tokens in path order. s must be writable.
func (e *Engine) give(s *session, w *waiter) Token {
	if len(w.requested) == 1 {
		locks, floor := e.reach(w.places)
		e.giveOne(s, w, &w.requested[0], w.places, locks, floor)
	} else {
		e.giveSeveral(s, w)
	}
	if w.key.Nested {
		e.reordered = e.position()
	}
	s.forgetAge(w.owner)
	first := e.lastToken + 1 - Token(len(w.requested))
	if w.id != 0 {
		e.conclude(s, WaitOutcome{Waiter: w.id, Sequence: w.sequence, Token: first, Position: s.grantsChanged})
	}
	return first
}

// giveSeveral grants a multi-lock request. It computes all floors first so that the locks in the
// request do not fence each other out.
func (e *Engine) giveSeveral(s *session, w *waiter) {
	floors := make([]Token, len(w.requested))
	places := make([]place, 0, len(w.places))
	for i := range w.requested {
		_, floors[i] = e.reach(e.places(places, w.requested[i:i+1]))
	}
	for i := range w.requested {
		at := e.places(places, w.requested[i:i+1])
		locks, _ := e.reach(at)
		e.giveOne(s, w, &w.requested[i], at, locks, floors[i])
	}
}

// reach returns writable records for a lock and its ancestors, as listed in places. Missing records are
// created. The slice is valid until the next call. floor is the token of the most recent conflicting
// grant on any of those locks.
func (e *Engine) reach(places []place) (locks []*lock, floor Token) {
	locks = e.buffers.lockPath[:0]
	floor = e.routeFloor(places[len(places)-1].path)
	for _, p := range places {
		l := e.lockAt(p.path)
		floor = max(floor, l.floor(p.mode))
		locks = append(locks, l)
	}
	e.buffers.lockPath = locks
	return locks, floor
}

// giveOne grants one lock with the next fencing token. locks holds the writable record for each place.
func (e *Engine) giveOne(s *session, w *waiter, want *LockRequest, places []place, locks []*lock, floor Token) {
	l := locks[len(locks)-1]
	e.lastToken++
	announce(locks, places, e.lastToken)
	g := grant{
		session: s.id, owner: w.owner, mode: want.Mode, count: 1,
		token: e.lastToken, floor: floor, sinceTime: e.time, age: w.age, persistent: w.persistent,
	}
	t := terms{delay: w.delay, waiter: w.id, permits: want.Permits}
	if w.hold > 0 {
		t.until = logtime.Add(e.time, w.hold)
	}
	if w.source != nil && l.holders.len() < MaxSources {
		t.source = w.source
	}
	g.setTerms(t)
	ev := Event{
		Kind: EventGranted, Path: l.path, Session: s.id, Owner: g.owner, Mode: g.mode, Permits: g.terms().permits,
		Token: g.token, Floor: g.floor, HoldCount: 1, ExpiresAt: g.terms().until, Client: s.client, Source: w.source,
	}
	if w.id != 0 {
		ev.Waiter = w.id
		ev.Sequence = w.sequence
		ev.StartedAt = w.sinceTime
	}
	g.setSince(e.emit(ev))
	s.grantsChanged = g.since()
	l.taken = l.taken + want.Permits
	l.kept = l.kept + want.Permits
	l.of = want.TotalPermits
	l.holders.add(e.generation, g)
	e.countLockIfNewlyUsed(l)
	e.indexGrant(s, l, &g)
	e.detector.deferNestedChecks(s, w.owner)
}

// announce records a grant's mode and token on the lock and its ancestors.
func announce(locks []*lock, places []place, token Token) {
	for i, l := range locks {
		l.granted.Add(places[i].mode)
		l.last.set(places[i].mode, token)
	}
}

// withdraw removes the intent locks that a grant or lock delay placed on its ancestors.
func (e *Engine) withdraw(path string, m Mode) {
	if e.rulesOf(path).Hierarchy {
		for up := range lockpath.Ancestors(path) {
			l, _ := e.findLock(up)
			e.touchLock(l).granted.Remove(mode.Intent(m))
		}
	}
}

// touchAll calls touch on l and, if hierarchy is on, on its ancestors.
func (e *Engine) touchAll(l *lock) {
	if e.rulesOf(l.path).Hierarchy {
		for up := range lockpath.Ancestors(l.path) {
			l, _ := e.findLock(up)
			e.touch(l)
		}
	}
	e.touch(l)
}

// indexGrant adds a grant to all indexes. s is nil if the grant has no owner.
func (e *Engine) indexGrant(s *session, l *lock, g *grant) {
	var u *user
	if s != nil {
		u = s.user
		s.addGrant(l, g)
		s.grants++
		u.Grants++
	} else {
		u = e.creatorOf(OrphanedResource{l.path, OrphanedGrant, g.token})
	}
	e.charge(u, shareOf(l.path), g.memory())
	e.grants++
	if g.terms().until != 0 {
		cow.Insert(&e.due, 0, dueKey{g.terms().until, g.since()}, dueItem{kind: dueHold, path: l.path, token: g.token})
	}
}

// dropGrant removes a grant from all indexes. It returns the user that was charged for it.
func (e *Engine) dropGrant(s *session, l *lock, g *grant) (u *user) {
	if s != nil {
		u = s.user
		s.removeGrant(l, g)
		s.grants--
		u.Grants--
	} else {
		u = e.removeLeftover(OrphanedResource{l.path, OrphanedGrant, g.token})
	}
	e.charge(u, -shareOf(l.path), -g.memory())
	e.grants--
	e.runRecords.interruptRun(g.token)
	if g.terms().until != 0 {
		cow.Delete(&e.due, 0, dueKey{g.terms().until, g.since()})
	}
	return u
}

// endGrant ends a grant. If the grant expired or was broken, its lock delay starts.
func (e *Engine) endGrant(path string, token Token, reason EndReason) {
	e.endGrantBy(path, token, reason, nil)
}

// endGrantBy is like endGrant, but also records the revoking operator. by may be nil.
func (e *Engine) endGrantBy(path string, token Token, reason EndReason, by *Revoker) {
	l, _ := e.findLock(path)
	l = e.touchLock(l)
	stood, _ := l.holders.get(token)
	g := *stood
	s := e.holderOf(&g)
	e.dropConversion(s, &g, EndGrantGone)
	l.holders.remove(e.generation, token)
	e.uncountLockIfUnused(l)
	if g.terms().revocation == 0 {
		l.kept -= g.terms().permits
	}
	maker := e.dropGrant(s, l, &g)
	ev := Event{
		Kind: EventGrantEnded, Path: path, Session: g.session, Owner: g.owner, Mode: g.mode, Permits: g.terms().permits, Token: token,
		Reason: reason, StartedAt: g.sinceTime, Revoker: by, Source: g.terms().source,
	}
	if s != nil {
		ev.Client = s.client
	}
	at := e.emit(ev)
	if s != nil {
		s.grantsChanged = at
		e.noteLoss(s, reason)
		if reason == EndHoldExpired && s.state == SessionJeopardy {
			testprobe.Reached(testprobe.EngineHoldExpiredInJeopardy)
		}
	}
	e.dropValue(l, &g, reason, ev.Client)
	if g.terms().delay > 0 && (reason == EndSessionExpired || reason == EndHoldExpired || reason == EndBroken) {
		e.close(l, &g, maker) // the lock delay keeps blocking the same requests
	} else {
		l.part(g.mode, g.terms().permits)
		e.withdraw(path, g.mode)
	}
	again := e.reindexWaiter(s, path, &g)
	e.touchAll(l)
	e.settle()
	e.recheckWaiter(again)
}

// holderOf returns the writable session record for a grant, or nil if the grant has no owner.
func (e *Engine) holderOf(g *grant) *session {
	if g.session == 0 {
		return nil
	}
	s, _ := cow.Get(&e.sessions, g.session)
	return e.touchSession(s)
}

// dropConversion cancels the grant's pending conversion, if any.
func (e *Engine) dropConversion(s *session, g *grant, reason EndReason) {
	if s == nil {
		return
	}
	if w, asks := cow.Get(&s.own.asking, g.owner); asks && w.convert == g.token {
		testprobe.Reached(testprobe.EngineConversionLostItsGrant)
		e.loseWait(w, reason)
	}
}

// part subtracts a grant or lock delay from the lock's mode and permit counts.
func (l *lock) part(m Mode, permits uint32) {
	l.granted.Remove(m)
	l.taken -= permits
	l.unbind()
}

// unbind clears the semaphore size of an unused lock so that the path can be reused with a different
// size or mode.
func (l *lock) unbind() {
	if l.requests() == 0 {
		l.of = 0
	}
}

// close starts a lock delay and charges it to the same principal as the grant.
func (e *Engine) close(l *lock, g *grant, maker *user) {
	t := g.terms()
	c := lockDelay{LockDelay: LockDelay{Mode: g.mode, Permits: t.permits, Token: g.token, ExpiresAt: logtime.Add(e.time, t.delay)}}
	c.since = e.emit(Event{Kind: EventDelayStarted, Path: l.path, Mode: c.Mode, Permits: c.Permits, Token: c.Token, ExpiresAt: c.ExpiresAt})
	if l.line == nil {
		l.line = newLine()
	}
	cow.Insert(&l.line.lockDelays, e.generation, c.since, c)
	l.line.delaySum += c.fingerprint()
	e.countLockIfNewlyUsed(l)
	e.addLeftover(OrphanedResource{l.path, OrphanedDelay, c.Token}, maker)
	e.indexLockDelay(l, &c)
}

func (e *Engine) indexLockDelay(l *lock, c *lockDelay) {
	e.charge(e.creatorOf(OrphanedResource{l.path, OrphanedDelay, c.Token}), shareOf(l.path), lockEntryBytes)
	cow.Insert(&e.due, 0, dueKey{c.ExpiresAt, c.since}, dueItem{kind: dueLockDelay, path: l.path, token: c.Token})
}

// reopen ends a lock delay.
func (e *Engine) reopen(path string, since Position) {
	l, _ := e.findLock(path)
	l = e.touchLock(l)
	c, _ := cow.Get(&l.line.lockDelays, since)
	cow.Delete(&l.line.lockDelays, e.generation, since)
	l.line.delaySum -= c.fingerprint()
	e.uncountLockIfUnused(l)
	if queue.Len(&l.line.waiters) > 0 {
		testprobe.Reached(testprobe.EngineReopenedForWaiters)
	}
	cow.Delete(&e.due, 0, dueKey{c.ExpiresAt, c.since})
	e.charge(e.removeLeftover(OrphanedResource{path, OrphanedDelay, c.Token}), -shareOf(path), -lockEntryBytes)
	e.emit(Event{Kind: EventDelayEnded, Path: path, Mode: c.Mode, Permits: c.Permits, Token: c.Token})
	l.part(c.Mode, c.Permits)
	e.withdraw(path, c.Mode)
	e.touchAll(l)
	e.settle()
}

// release undoes one acquisition. The token check ensures that a delayed retry cannot release a newer grant.
func (e *Engine) release(s *session, c *Release) Result {
	l, found := e.findLock(c.Path)
	if !found {
		return e.reject(ReasonNotHolder)
	}
	g, found := l.named(s, c.Owner, c.Token)
	if !found {
		return e.reject(ReasonNotHolder)
	}
	if g.count == 1 {
		e.endGrant(c.Path, g.token, EndReleased)
		return &Released{Position: e.position()}
	}
	l = e.touchLock(l)
	g = l.holders.change(e.generation, g.token, func(g *grant) { g.count-- })
	s.grantsChanged = e.emit(Event{
		Kind: EventReentryReleased, Path: l.path, Session: s.id, Owner: g.owner, Mode: g.mode, Token: g.token, HoldCount: g.count,
	})
	return &Released{RemainingHolds: g.count, Position: e.position()}
}
