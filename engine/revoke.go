package engine

import (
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
