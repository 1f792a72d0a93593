package engine

import (
	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// issueGrants grants a request that is not blocked, and returns the first token. A multi-lock request gets
// consecutive tokens in path order. s must be writable.
func (e *Engine) issueGrants(s *session, w *waiter) Token {
	if len(w.requestedLocks) == 1 {
		locks, floor := e.mutableLockAndAncestors(w.queueSlots)
		e.issueGrant(s, w, &w.requestedLocks[0], w.queueSlots, locks, floor)
	} else {
		e.issueMultiLockGrants(s, w)
	}
	if w.queueKey.HoldsDrainingLock {
		e.lastReorderPosition = e.position()
	}
	s.clearVictimAge(w.owner)
	first := e.lastToken + 1 - Token(len(w.requestedLocks))
	if w.id != 0 {
		e.recordWaitOutcome(s, WaitOutcome{Waiter: w.id, Sequence: w.sequence, Token: first, Position: s.lastGrantChange})
	}
	return first
}

// issueMultiLockGrants grants a multi-lock request. It computes all floors first so that the locks in the
// request do not fence each other out.
func (e *Engine) issueMultiLockGrants(s *session, w *waiter) {
	floors := make([]Token, len(w.requestedLocks))
	slots := make([]queueSlot, 0, len(w.queueSlots))
	for i := range w.requestedLocks {
		_, floors[i] = e.mutableLockAndAncestors(e.appendQueueSlots(slots, w.requestedLocks[i:i+1]))
	}
	for i := range w.requestedLocks {
		lockSlots := e.appendQueueSlots(slots, w.requestedLocks[i:i+1])
		locks, _ := e.mutableLockAndAncestors(lockSlots)
		e.issueGrant(s, w, &w.requestedLocks[i], lockSlots, locks, floors[i])
	}
}

// mutableLockAndAncestors returns writable records for a lock and its ancestors, as listed in slots. Missing records are
// created. The slice is valid until the next call. floor is the token of the most recent conflicting
// grant on any of those locks.
func (e *Engine) mutableLockAndAncestors(slots []queueSlot) (locks []*lock, floor Token) {
	locks = e.buffers.lockAndAncestors[:0]
	floor = e.routeTokenFloor(slots[len(slots)-1].path)
	for _, p := range slots {
		l := e.ensureMutableLock(p.path)
		floor = max(floor, l.tokenFloorFor(p.mode))
		locks = append(locks, l)
	}
	e.buffers.lockAndAncestors = locks
	return locks, floor
}

// issueGrant grants one lock with the next fencing token. locks holds the writable record for each slot.
func (e *Engine) issueGrant(s *session, w *waiter, req *LockRequest, slots []queueSlot, locks []*lock, floor Token) {
	l := locks[len(locks)-1]
	e.lastToken++
	addIntents(locks, slots, e.lastToken)
	g := grant{
		session: s.id, owner: w.owner, mode: req.Mode, holdCount: 1,
		token: e.lastToken, floor: floor, grantedAt: e.logTime, ownerAge: w.ownerAge, persistent: w.persistent,
	}
	t := grantExtras{lockDelay: w.lockDelay, waiterID: w.id, permits: req.Permits}
	if w.holdLimit > 0 {
		t.expiresAt = logtime.Add(e.logTime, w.holdLimit)
	}
	if w.source != nil && l.holders.len() < MaxSourcesPerLock {
		t.source = w.source
	}
	g.setExtras(t)
	ev := Event{
		Kind: EventGranted, Path: l.path, Session: s.id, Owner: g.owner, Mode: g.mode, Permits: g.extras().permits,
		Token: g.token, Floor: g.floor, HoldCount: 1, ExpiresAt: g.extras().expiresAt, Client: s.client, Source: w.source,
	}
	if w.id != 0 {
		ev.Waiter = w.id
		ev.Sequence = w.sequence
		ev.StartedAt = w.queuedAt
	}
	g.setPosition(e.emitEvent(ev))
	s.lastGrantChange = g.position()
	l.usedPermits = l.usedPermits + req.Permits
	l.unrevokedPermits = l.unrevokedPermits + req.Permits
	l.totalPermits = req.TotalPermits
	l.holders.add(e.viewGeneration, g)
	e.countLockIfNewlyUsed(l)
	e.indexGrant(s, l, &g)
	e.deadlockDetector.deferNestedChecks(s, w.owner)
}

// addIntents records a grant's mode and token on the lock and its ancestors.
func addIntents(locks []*lock, slots []queueSlot, token Token) {
	for i, l := range locks {
		l.heldModes.Add(slots[i].mode)
		l.lastTokens.set(slots[i].mode, token)
	}
}

// removeIntents removes the intent locks that a grant or lock delay placed on its ancestors.
func (e *Engine) removeIntents(path string, m Mode) {
	if e.effectiveRules(path).Hierarchy {
		for ancestor := range lockpath.Ancestors(path) {
			l, _ := e.findLock(ancestor)
			e.mutableLock(l).heldModes.Remove(mode.Intent(m))
		}
	}
}

// markLockAndAncestorsChanged marks l and, if hierarchy is on, its ancestors.
func (e *Engine) markLockAndAncestorsChanged(l *lock) {
	if e.effectiveRules(l.path).Hierarchy {
		for ancestor := range lockpath.Ancestors(l.path) {
			l, _ := e.findLock(ancestor)
			e.markLockChanged(l)
		}
	}
	e.markLockChanged(l)
}

// indexGrant adds a grant to all indexes. s is nil if the grant has no owner.
func (e *Engine) indexGrant(s *session, l *lock, g *grant) {
	var u *principalUsage
	if s != nil {
		u = s.usage
		s.addGrant(l, g)
		s.grantCount++
		u.Grants++
	} else {
		u = e.orphanCreator(OrphanedResource{l.path, OrphanedGrant, g.token})
	}
	e.chargeUsage(u, lockFairShareWeight(l.path), g.memoryBytes())
	e.grantCount++
	if g.extras().expiresAt != 0 {
		cow.Insert(&e.deadlines, 0, deadlineKey{g.extras().expiresAt, g.position()},
			deadlineItem{kind: deadlineHold, path: l.path, token: g.token})
	}
}

// unindexGrant removes a grant from all indexes. It returns the usage that was charged for it.
func (e *Engine) unindexGrant(s *session, l *lock, g *grant) (u *principalUsage) {
	if s != nil {
		u = s.usage
		s.removeGrant(l, g)
		s.grantCount--
		u.Grants--
	} else {
		u = e.removeOrphan(OrphanedResource{l.path, OrphanedGrant, g.token})
	}
	e.chargeUsage(u, -lockFairShareWeight(l.path), -g.memoryBytes())
	e.grantCount--
	e.runStore.interruptRun(g.token)
	if g.extras().expiresAt != 0 {
		cow.Delete(&e.deadlines, 0, deadlineKey{g.extras().expiresAt, g.position()})
	}
	return u
}

// endGrant ends a grant. If the grant expired or was broken, its lock delay starts.
func (e *Engine) endGrant(path string, token Token, reason EndReason) {
	e.endGrantWithRevoker(path, token, reason, nil)
}

// endGrantWithRevoker is like endGrant, but also records the revoking operator, which may be nil.
func (e *Engine) endGrantWithRevoker(path string, token Token, reason EndReason, revoker *Revoker) {
	l, _ := e.findLock(path)
	l = e.mutableLock(l)
	stored, _ := l.holders.get(token)
	g := *stored
	s := e.mutableHolderSession(&g)
	e.cancelConversion(s, &g, EndGrantGone)
	l.holders.remove(e.viewGeneration, token)
	e.uncountLockIfUnused(l)
	if g.extras().revocationNumber == 0 {
		l.unrevokedPermits -= g.extras().permits
	}
	chargedUser := e.unindexGrant(s, l, &g)
	ev := Event{
		Kind: EventGrantEnded, Path: path, Session: g.session, Owner: g.owner, Mode: g.mode, Permits: g.extras().permits, Token: token,
		Reason: reason, StartedAt: g.grantedAt, Revoker: revoker, Source: g.extras().source,
	}
	if s != nil {
		ev.Client = s.client
	}
	position := e.emitEvent(ev)
	if s != nil {
		s.lastGrantChange = position
		e.recordLeaseLoss(s, reason)
		if reason == EndHoldExpired && s.state == SessionJeopardy {
			testprobe.Reached(testprobe.EngineHoldExpiredInJeopardy)
		}
	}
	e.clearEphemeralValue(l, &g, reason, ev.Client)
	if g.extras().lockDelay > 0 && (reason == EndSessionExpired || reason == EndHoldExpired || reason == EndBroken) {
		e.startLockDelay(l, &g, chargedUser) // the lock delay keeps blocking the same requests
	} else {
		l.decrementHeldCounts(g.mode, g.extras().permits)
		e.removeIntents(path, g.mode)
	}
	affectedWaiter := e.reindexAfterGrantLoss(s, path, &g)
	e.markLockAndAncestorsChanged(l)
	e.grantUnblockedWaiters()
	e.recheckDeadlock(affectedWaiter)
}

// mutableHolderSession returns the writable session record for a grant, or nil if the grant has no owner.
func (e *Engine) mutableHolderSession(g *grant) *session {
	if g.session == 0 {
		return nil
	}
	s, _ := cow.Get(&e.sessions, g.session)
	return e.mutableSession(s)
}

func (e *Engine) cancelConversion(s *session, g *grant, reason EndReason) {
	if s == nil {
		return
	}
	if w, isWaiting := cow.Get(&s.index.waitersByOwner, g.owner); isWaiting && w.convertingToken == g.token {
		testprobe.Reached(testprobe.EngineConversionEndedWithGrant)
		e.removeWaiter(w, reason)
	}
}

func (l *lock) decrementHeldCounts(m Mode, permits uint32) {
	l.heldModes.Remove(m)
	l.usedPermits -= permits
	l.resetPermitsIfUnused()
}

// resetPermitsIfUnused clears the semaphore size of an unused lock so that the path can be reused with a different
// size or mode.
func (l *lock) resetPermitsIfUnused() {
	if l.requestCount() == 0 {
		l.totalPermits = 0
	}
}

// startLockDelay charges the delay to the same principal as the grant.
func (e *Engine) startLockDelay(l *lock, g *grant, chargedUser *principalUsage) {
	t := g.extras()
	c := lockDelay{LockDelay: LockDelay{Mode: g.mode, Permits: t.permits, Token: g.token, ExpiresAt: logtime.Add(e.logTime, t.lockDelay)}}
	c.startPosition = e.emitEvent(Event{
		Kind: EventDelayStarted, Path: l.path, Mode: c.Mode, Permits: c.Permits, Token: c.Token, ExpiresAt: c.ExpiresAt,
	})
	if l.queue == nil {
		l.queue = newWaitQueue()
	}
	cow.Insert(&l.queue.lockDelays, e.viewGeneration, c.startPosition, c)
	l.queue.delayFingerprintSum += c.fingerprint()
	e.countLockIfNewlyUsed(l)
	e.addOrphan(OrphanedResource{l.path, OrphanedDelay, c.Token}, chargedUser)
	e.indexLockDelay(l, &c)
}

func (e *Engine) indexLockDelay(l *lock, c *lockDelay) {
	e.chargeUsage(e.orphanCreator(OrphanedResource{l.path, OrphanedDelay, c.Token}), lockFairShareWeight(l.path), lockEntryBytes)
	cow.Insert(&e.deadlines, 0, deadlineKey{c.ExpiresAt, c.startPosition}, deadlineItem{kind: deadlineLockDelay, path: l.path, token: c.Token})
}

func (e *Engine) endLockDelay(path string, since Position) {
	l, _ := e.findLock(path)
	l = e.mutableLock(l)
	c, _ := cow.Get(&l.queue.lockDelays, since)
	cow.Delete(&l.queue.lockDelays, e.viewGeneration, since)
	l.queue.delayFingerprintSum -= c.fingerprint()
	e.uncountLockIfUnused(l)
	if queue.Len(&l.queue.waiters) > 0 {
		testprobe.Reached(testprobe.EngineLockDelayEndedWithWaiters)
	}
	cow.Delete(&e.deadlines, 0, deadlineKey{c.ExpiresAt, c.startPosition})
	e.chargeUsage(e.removeOrphan(OrphanedResource{path, OrphanedDelay, c.Token}), -lockFairShareWeight(path), -lockEntryBytes)
	e.emitEvent(Event{Kind: EventDelayEnded, Path: path, Mode: c.Mode, Permits: c.Permits, Token: c.Token})
	l.decrementHeldCounts(c.Mode, c.Permits)
	e.removeIntents(path, c.Mode)
	e.markLockAndAncestorsChanged(l)
	e.grantUnblockedWaiters()
}

// releaseGrant undoes one acquisition. The token check ensures that a delayed retry cannot release a newer grant.
func (e *Engine) releaseGrant(s *session, c *Release) Result {
	l, found := e.findLock(c.Path)
	if !found {
		return e.reject(ReasonNotHolder)
	}
	g, found := l.findGrantByAnyToken(s, c.Owner, c.Token)
	if !found {
		return e.reject(ReasonNotHolder)
	}
	if g.holdCount == 1 {
		e.endGrant(c.Path, g.token, EndReleased)
		return &Released{Position: e.position()}
	}
	l = e.mutableLock(l)
	g = l.holders.updateGrant(e.viewGeneration, g.token, func(g *grant) { g.holdCount-- })
	s.lastGrantChange = e.emitEvent(Event{
		Kind: EventReentryReleased, Path: l.path, Session: s.id, Owner: g.owner, Mode: g.mode, Token: g.token, HoldCount: g.holdCount,
	})
	return &Released{RemainingHolds: g.holdCount, Position: e.position()}
}
