package model

import "lockstep/linearizability/history"

// revoke asks a holder to release its grant. The grant is removed immediately if it has no session or
// c.Now is set.
func (s *Service) revoke(_ *session, c *history.Command) history.Result {
	g := s.holder(c.Path, c.Token)
	switch {
	case g == nil:
		return s.reject(history.ReasonNoGrant)
	case g.session == s.ownerless:
		s.endGrant(g, history.EndRevoked)
	case c.Immediate:
		s.endGrant(g, history.EndBroken)
	default:
		if g.revocation == 0 {
			s.revocation(g, history.EndRevoked)
		}
		s.settle()
	}
	r := history.Result{Kind: history.ResultRevoked, Position: s.position()}
	if !c.Immediate {
		r.RevocationNumber = g.revocation
	}
	return r
}

// revocation starts revoking a grant and cancels any pending conversion.
func (s *Service) revocation(g *grant, why history.EndReason) {
	s.lastRevocation++
	g.revocation, g.revocationReason = s.lastRevocation, why
	g.session.grantsChanged = s.change(history.Change{
		Kind: history.ChangeRevoking, Path: g.lock.path, Session: g.session.id, Owner: g.owner, Mode: g.mode,
		Token: g.token, RevocationNumber: g.revocation, Reason: why, OwnerAge: ageAfter(why, g.age),
	})
	if ageAfter(why, g.age) != 0 {
		s.gaveWay(g.session, g.owner, g.age)
	}
	if w := g.session.waitOf(g.owner); w != nil && w.converts == g {
		s.endWait(w, history.EndRevoked)
	}
}

// revocationSeen removes a revoked grant once the client has acknowledged the revocation.
func (s *Service) revocationSeen(x *session, c *history.Command) history.Result {
	g := first(x.grants, func(g *grant) bool { return g.revocation == c.RevocationNumber })
	if g == nil {
		return s.done()
	}
	s.endGrant(g, g.revocationReason)
	return s.done()
}

// leaveBehind keeps a persistent grant without an owner after its session has ended.
func (s *Service) leaveBehind(g *grant, why history.EndReason) {
	x := g.session
	x.grantsChanged = s.change(history.Change{
		Kind: history.ChangeOrphaned, Path: g.lock.path, Session: x.id, Owner: g.owner, Mode: g.mode, Token: g.token,
		Reason: why,
	})
	x.grants = remove(x.grants, g)
	g.session = s.ownerless
	g.owner = 0
	g.maker = x.principal
	s.ownerless.grants = append(s.ownerless.grants, g)
}
