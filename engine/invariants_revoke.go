package engine

import "lockstep/engine/cow"

// revocationsNameGrants checks that each grant being revoked is indexed by its session and has no
// pending conversion.
func revocationsNameGrants(e *Engine, l *lock) error {
	for g := range l.holders.all() {
		if g.terms().revocation == 0 {
			if g.revocationReason != 0 {
				return violated("token %d has no revocation but has revocation reason %d", g.token, g.revocationReason)
			}
			continue
		}
		s, found := cow.Get(&e.sessions, g.session)
		if !found || g.terms().revocation > e.lastRevocation || g.revocationReason == 0 {
			return violated("token %d of session %d: revocation %d of %d for reason %d",
				g.token, g.session, g.terms().revocation, e.lastRevocation, g.revocationReason)
		}
		if token, known := cow.Get(&s.own.revocations, g.terms().revocation); !known || token != g.token {
			return violated("session %d indexes revocation %d of token %d under token %d", s.id, g.terms().revocation, g.token, token)
		}
		if w, asks := cow.Get(&s.own.asking, g.owner); asks && w.convert == g.token {
			return violated("token %d is being revoked but has a queued conversion", g.token)
		}
	}
	return nil
}

// revocationsAreAnswerable checks that every revocation in a session's index belongs to a grant that the
// session holds.
func revocationsAreAnswerable(e *Engine, s *session) error {
	for number, token := range cow.All(&s.own.revocations) {
		path, held := s.grantPath(token)
		if !held {
			return violated("revocation %d of token %d, which the session does not hold", number, token)
		}
		l, _ := cow.Get(&e.locks, path)
		if g, found := l.holders.get(token); !found || g.terms().revocation != number {
			return violated("revocation %d of token %d does not match the grant", number, token)
		}
	}
	return nil
}

// ownerlessArePersistent checks that every grant without an owner is persistent.
func ownerlessArePersistent(_ *Engine, l *lock) error {
	for g := range l.holders.all() {
		if nobodys := g.session == 0; nobodys != (g.owner == 0) || nobodys && !g.persistent {
			return violated("token %d of session %d, owner %d: persistent %v", g.token, g.session, g.owner, g.persistent)
		}
	}
	return nil
}
