package engine

import (
	"slices"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/internal/testprobe"
)

// Revocation has two phases so that a lock is not reassigned while its holder considers the grant valid.
// The engine first notifies the holder, and ends the grant only when the client acknowledges or its
// session ends. In between, the grant remains held but cannot be reentered or converted.

// revokeGrant revokes a grant. The token check ensures that a delayed retry cannot revoke a newer grant.
func (e *Engine) revokeGrant(s *session, c *Revoke) Result {
	l, found := e.findLock(c.Path)
	if !found {
		return e.reject(ReasonNoGrant)
	}
	g, found := l.holders.get(c.Token)
	if !found {
		return e.reject(ReasonNoGrant)
	}
	by := &Revoker{Client: s.client, Reason: c.Reason, ForMove: c.ForMove}
	switch {
	case g.session == 0: // no holder to notify
		testprobe.Reached(testprobe.EngineRevokedOrphanedGrant)
		e.endGrantWithRevoker(c.Path, c.Token, EndRevoked, by)
	case c.Immediate:
		e.endGrantWithRevoker(c.Path, c.Token, EndBroken, by)
	default:
		number := e.startRevocation(l, g, EndRevoked, by)
		e.grantUnblockedWaiters()
		return &Revoked{RevocationNumber: number, Position: e.position()}
	}
	return &Revoked{Position: e.position()}
}

// startRevocation starts revoking a grant and returns the revocation number, or the existing number if one
// is pending. The grant must belong to a session, and will end with the given reason. by is nil unless
// an operator requested the revocation.
//
// The caller must call grantUnblockedWaiters, because canceling a pending conversion may unblock other requests.
func (e *Engine) startRevocation(l *lock, g *grant, reason EndReason, by *Revoker) uint64 {
	if number := g.extras().revocationNumber; number != 0 {
		testprobe.Reached(testprobe.EngineRevocationAlreadyPending)
		return number
	}
	l = e.mutableLock(l)
	e.lastRevocationNumber++
	number := e.lastRevocationNumber
	g = l.holders.updateGrant(e.viewGeneration, g.token, func(g *grant) {
		g.updateExtras(func(t *grantExtras) { t.revocationNumber = number })
		g.revocationReason = reason
	})
	l.unrevokedPermits -= g.extras().permits
	s := e.mutableHolderSession(g)
	cow.Insert(&s.mutableIndex().tokensByRevocation, e.viewGeneration, number, g.token)
	if reason.isDeadlockVictim() {
		s.saveVictimAge(g.owner, g.ownerAge)
	}
	s.lastGrantChange = e.emitEvent(Event{
		Kind: EventRevoking, Path: l.path, Session: g.session, Owner: g.owner, Mode: g.mode, Token: g.token,
		RevocationNumber: number, Reason: reason, OwnerAge: reason.ageIfVictim(g.ownerAge), Client: s.client, Revoker: by,
	})
	// Cancel any pending conversion so that the client cannot obtain a new, valid token.
	e.cancelConversion(s, g, EndRevoked)
	return number
}

// ackRevocation ends a grant once its holder has acknowledged the revocation. It does nothing if the
// grant has already ended.
func (e *Engine) ackRevocation(s *session, c *AckRevocation) Result {
	token, revoking := cow.Get(&s.index.tokensByRevocation, c.RevocationNumber)
	if !revoking {
		testprobe.Reached(testprobe.EngineRevocationAckAfterGrantEnd)
		return &Done{Position: e.position()}
	}
	path, _ := s.grantPath(token)
	l, _ := e.findLock(path)
	g, _ := l.holders.get(token)
	e.endGrant(path, token, g.revocationReason)
	return &Done{Position: e.position()}
}

// woundYoungerBlockers implements wound-wait for a newly queued request. It revokes conflicting
// grants from younger owners and removes their earlier waiters, skipping owners that w may not
// preempt. For a semaphore, it revokes only as many grants as needed, youngest first. It reports
// whether w is still waiting.
//
// Preemption happens once, when the request is queued, and is limited by the search budget. A younger
// owner can still get ahead later through the queue policy or its existing grants. Regular deadlock
// detection handles any resulting cycles.
func (e *Engine) woundYoungerBlockers(w *waiter) (waits bool) {
	type victim struct {
		ownerSeniority
		path   string
		token  Token
		permit bool
		ahead  *waiter
	}
	var victims []victim
	add := func(o blocker) {
		v := victim{ownerSeniority: o.seniority(), path: o.lock.path, permit: o.isPermitHolder, ahead: o.waiterAhead}
		if o.grant != nil {
			v.token = o.grant.token
		}
		victims = append(victims, v)
	}
	e.forEachBlocker(w, func(o blocker) bool {
		if e.isWoundable(w.seniority(), o) {
			e.spendSearchSteps(searchStepsPerPreemption)
			if e.canPreempt(w.session, o.seniority().session, o.lock.path) {
				add(o)
			}
		}
		return true
	})
	if w.convertingToken != 0 {
		// The search above may have run out of steps before reaching the holders with conflicting
		// upgrades. Add them explicitly, because findUpgradeConflict assumes that they are always preempted.
		l, _ := e.findLock(w.firstPath())
		for from, to := range conflictingUpgrades(w.convertingFromMode, w.firstMode()) {
			for v := range l.queuedConversions(from, to) {
				if g, _ := l.holders.get(v.convertingToken); v != w {
					add(blocker{lock: l, grant: g})
				}
			}
		}
	}
	slices.SortStableFunc(victims, func(a, b victim) int { return b.compare(a.ownerSeniority) })
	for _, v := range victims {
		switch l, _ := cow.Get(&e.locks, v.path); {
		case v.ahead != nil:
			if ahead, waits := cow.Get(&e.waitersByID, v.ahead.id); waits { // a conversion may already have been canceled along with its grant
				testprobe.Reached(testprobe.EngineWoundWaitAbortedWaiter)
				e.removeWaiter(ahead, EndWounded)
			}
		case !v.permit || l.lacksPermits(w.lockRequestFor(v.path)):
			testprobe.Reached(testprobe.EngineWoundWaitRevokedHolder)
			g, _ := l.holders.get(v.token)
			e.startRevocation(l, g, EndWounded, nil)
		}
	}
	e.grantUnblockedWaiters()
	_, waits = cow.Get(&e.waitersByID, w.id)
	return waits
}

// searchStepsPerPreemption is the number of search steps charged for preempting one owner.
const searchStepsPerPreemption = 8

// isWoundable reports whether wound-wait allows an owner with the given seniority to preempt a blocker.
// Persistent grants are never preempted.
func (st *state) isWoundable(requester ownerSeniority, o blocker) bool {
	return requester.compare(o.seniority()) < 0 && (o.grant == nil || !o.grant.persistent && o.grant.extras().revocationNumber == 0) &&
		st.effectiveRules(o.lock.path).DeadlockScheme == SchemeWoundWait
}

// canPreempt reports whether an owner in session older may preempt an owner in session younger on path.
// Preempting another principal requires the force permission. Otherwise, a client could become the
// oldest by holding any lock indefinitely, and then preempt everyone else.
func (lr *lockReader) canPreempt(older, younger SessionID, path string) bool {
	if older == younger {
		return true
	}
	lr.spendSearchSteps(searchStepsPerPreemption)
	s, exists := cow.Get(&lr.sessions, older)
	if !exists {
		return false // an ownerless grant cannot be part of a deadlock
	}
	other, _ := cow.Get(&lr.sessions, younger)
	return s.client.Principal == other.client.Principal || lr.sessionPermissions(s).Allows(authz.Force, path)
}

// lacksPermits reports whether the lock would have too few permits for a request after all pending
// revocations and lock delays have ended.
func (l *lock) lacksPermits(want *LockRequest) bool {
	return want.Permits+l.unrevokedPermits > want.TotalPermits
}
