package engine

import (
	"slices"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/internal/testprobe"
)

// Revocation has two phases so that a lock is never reassigned while its holder may still be using it.
// The engine first notifies the holder, and ends the grant only when the client acknowledges or its
// session ends. In between, the grant remains held but cannot be reentered or converted.

// revoke revokes a grant. The token check ensures that a delayed retry cannot revoke a newer grant.
func (e *Engine) revoke(s *session, c *Revoke) Result {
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
		testprobe.Reached(testprobe.EngineClearedWhatWasLeftBehind)
		e.endGrantBy(c.Path, c.Token, EndRevoked, by)
	case c.Immediate:
		e.endGrantBy(c.Path, c.Token, EndBroken, by)
	default:
		number := e.revocation(l, g, EndRevoked, by)
		e.settle()
		return &Revoked{RevocationNumber: number, Position: e.position()}
	}
	return &Revoked{Position: e.position()}
}

// revocation starts revoking a grant and returns the revocation number, or the existing number if one
// is pending. The grant must belong to a session, and will end with the given reason. by is nil unless
// an operator requested the revocation.
//
// The caller must call settle, because canceling a pending conversion may unblock other requests.
func (e *Engine) revocation(l *lock, g *grant, reason EndReason, by *Revoker) uint64 {
	if number := g.terms().revocation; number != 0 {
		testprobe.Reached(testprobe.EngineRevokedAgain)
		return number
	}
	l = e.touchLock(l)
	e.lastRevocation++
	number := e.lastRevocation
	g = l.holders.change(e.generation, g.token, func(g *grant) {
		g.amend(func(t *terms) { t.revocation = number })
		g.revocationReason = reason
	})
	l.kept -= g.terms().permits
	s := e.holderOf(g)
	cow.Insert(&s.growing().revocations, e.generation, number, g.token)
	if reason.keepsAge() {
		s.keepAge(g.owner, g.age)
	}
	s.grantsChanged = e.emit(Event{
		Kind: EventRevoking, Path: l.path, Session: g.session, Owner: g.owner, Mode: g.mode, Token: g.token,
		RevocationNumber: number, Reason: reason, OwnerAge: reason.ageAfter(g.age), Client: s.client, Revoker: by,
	})
	// Cancel any pending conversion so that the client cannot obtain a new, valid token.
	e.dropConversion(s, g, EndRevoked)
	return number
}

// revocationSeen ends a grant once its holder has acknowledged the revocation. It does nothing if the
// grant has already ended.
func (e *Engine) revocationSeen(s *session, c *AckRevocation) Result {
	token, revoking := cow.Get(&s.own.revocations, c.RevocationNumber)
	if !revoking {
		testprobe.Reached(testprobe.EngineSawTheRevocationTooLate)
		return &Done{Position: e.position()}
	}
	path, _ := s.grantPath(token)
	l, _ := e.findLock(path)
	g, _ := l.holders.get(token)
	e.endGrant(path, token, g.revocationReason)
	return &Done{Position: e.position()}
}

// wound implements wound-wait for a newly queued request. It revokes conflicting grants from younger
// owners and removes their earlier waiters, skipping owners that w may not preempt. For a semaphore,
// it revokes only as many grants as needed, youngest first. It reports whether w is still waiting.
//
// Preemption happens once, when the request is queued, and is limited by the search budget. A younger
// owner can still get ahead later through the queue policy or its existing grants. Regular deadlock
// detection handles any resulting cycles.
func (e *Engine) wound(w *waiter) (waits bool) {
	type victim struct {
		seniority
		path   string
		token  Token
		permit bool
		ahead  *waiter
	}
	var victims []victim
	add := func(o blocker) {
		v := victim{seniority: o.seniority(), path: o.lock.path, permit: o.permit, ahead: o.ahead}
		if o.grant != nil {
			v.token = o.grant.token
		}
		victims = append(victims, v)
	}
	e.obstacles(w, func(o blocker) bool {
		if e.yields(w.seniority(), o) {
			e.spendSteps(stepsPerWound)
			if e.canPreempt(w.session, o.seniority().session, o.lock.path) {
				add(o)
			}
		}
		return true
	})
	if w.convert != 0 {
		// The search above may have run out of steps before reaching the holders with conflicting
		// upgrades. Add them explicitly, because upgradeConflict assumes that they are always preempted.
		l, _ := e.findLock(w.path())
		for from, to := range upgradeConflicts(w.from, w.mode()) {
			for v := range l.conversions(from, to) {
				if g, _ := l.holders.get(v.convert); v != w {
					add(blocker{lock: l, grant: g})
				}
			}
		}
	}
	slices.SortStableFunc(victims, func(a, b victim) int { return b.compare(a.seniority) })
	for _, v := range victims {
		switch l, _ := cow.Get(&e.locks, v.path); {
		case v.ahead != nil:
			if ahead, waits := cow.Get(&e.waiting, v.ahead.id); waits { // a conversion may already have been canceled along with its grant
				testprobe.Reached(testprobe.EngineWoundedAWaiter)
				e.loseWait(ahead, EndWounded)
			}
		case !v.permit || l.lacksPermits(w.wanted(v.path)):
			testprobe.Reached(testprobe.EngineWoundedAHolder)
			g, _ := l.holders.get(v.token)
			e.revocation(l, g, EndWounded, nil)
		}
	}
	e.settle()
	_, waits = cow.Get(&e.waiting, w.id)
	return waits
}

// stepsPerWound is the number of search steps charged for preempting one owner.
const stepsPerWound = 8

// yields reports whether wound-wait allows an owner with the given seniority to preempt a blocker.
// Persistent grants are never preempted.
func (st *state) yields(to seniority, o blocker) bool {
	return to.compare(o.seniority()) < 0 && (o.grant == nil || !o.grant.persistent && o.grant.terms().revocation == 0) &&
		st.rulesOf(o.lock.path).DeadlockScheme == WoundWait
}

// canPreempt reports whether an owner in session elder may preempt an owner in session younger on path.
// Preempting another principal requires the force permission. Otherwise, a client could become the
// oldest by holding any lock indefinitely, and then preempt everyone else.
func (lr *lockReader) canPreempt(elder, younger SessionID, path string) bool {
	if elder == younger {
		return true
	}
	lr.spendSteps(stepsPerWound)
	s, lives := cow.Get(&lr.sessions, elder)
	if !lives {
		return false // an ownerless grant cannot be part of a deadlock
	}
	other, _ := cow.Get(&lr.sessions, younger)
	return s.client.Principal == other.client.Principal || lr.permissionsOf(s).May(authz.Force, path)
}

// lacksPermits reports whether the lock would have too few permits for a request after all pending
// revocations and lock delays have ended.
func (l *lock) lacksPermits(want *LockRequest) bool { return want.Permits+l.kept > want.TotalPermits }
