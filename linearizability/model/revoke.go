package model

import "lockstep/linearizability/history"

// revokeGrant asks a holder to release its grant. The grant is removed immediately if it has no session or
// c.Now is set.
func (s *Service) revokeGrant(_ *session, c *history.Command) history.Result {
	g := s.grantByToken(c.Path, c.Token)
	switch {
	case g == nil:
		return s.reject(history.ReasonNoGrant)
	case g.session == s.orphanSession:
		s.endGrant(g, history.EndRevoked)
	case c.Immediate:
		s.endGrant(g, history.EndBroken)
	default:
		if g.revocationID == 0 {
			s.startRevocation(g, history.EndRevoked)
		}
		s.grantUnblockedWaiters()
	}
	r := history.Result{Kind: history.ResultRevoked, Position: s.currentPosition()}
	if !c.Immediate {
		r.RevocationNumber = g.revocationID
	}
	return r
}

// startRevocation starts revoking a grant and cancels any pending conversion.
func (s *Service) startRevocation(g *grant, reason history.EndReason) {
	s.lastRevocationID++
	g.revocationID, g.revocationReason = s.lastRevocationID, reason
	g.session.grantChangePosition = s.emitChange(history.Change{
		Kind: history.ChangeRevoking, Path: g.lock.path, Session: g.session.id, Owner: g.ownerID, Mode: g.mode,
		Token: g.token, RevocationNumber: g.revocationID, Reason: reason, OwnerAge: ownerAgeIfAborted(reason, g.ownerAge),
	})
	if ownerAgeIfAborted(reason, g.ownerAge) != 0 {
		s.saveAbortedOwnerAge(g.session, g.ownerID, g.ownerAge)
	}
	if w := g.session.waiterOfOwner(g.ownerID); w != nil && w.convertingGrant == g {
		s.endWait(w, history.EndRevoked)
	}
}

// acknowledgeRevocation removes a revoked grant once the client has acknowledged the revocation.
func (s *Service) acknowledgeRevocation(sess *session, c *history.Command) history.Result {
	g := findFirst(sess.grants, func(g *grant) bool { return g.revocationID == c.RevocationNumber })
	if g == nil {
		return s.doneResult()
	}
	s.endGrant(g, g.revocationReason)
	return s.doneResult()
}

// orphanGrant keeps a persistent grant without an owner after its session has ended.
func (s *Service) orphanGrant(g *grant, reason history.EndReason) {
	sess := g.session
	sess.grantChangePosition = s.emitChange(history.Change{
		Kind: history.ChangeOrphaned, Path: g.lock.path, Session: sess.id, Owner: g.ownerID, Mode: g.mode, Token: g.token,
		Reason: reason,
	})
	sess.grants = removeElement(sess.grants, g)
	g.session = s.orphanSession
	g.ownerID = 0
	g.creatorPrincipal = sess.principal
	s.orphanSession.grants = append(s.orphanSession.grants, g)
}
