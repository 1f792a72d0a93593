package model

import (
	"time"

	"lockstep/linearizability/history"
)

func isInvalidExtend(c *history.Command) bool {
	return isInvalidGrantRef(c) || !isDurationBetween(c.Hold, minHoldLimit, maxHoldLimit)
}

// extendGrant extends a grant's hold limit to at least c.Hold from now, unless the grant has expired or is
// being revoked.
func (s *Service) extendGrant(sess *session, c *history.Command) history.Result {
	g := s.findOwnerGrant(sess, c.Owner, c.Path, c.Token)
	switch {
	case g == nil || g.expiresAt != 0 && g.expiresAt <= s.now:
		return s.reject(history.ReasonNotHolder)
	case g.revocationID != 0:
		return s.reject(history.ReasonRevoked)
	case g.expiresAt != 0 && s.remainingHoldTime(g.expiresAt) < c.Hold:
		s.setGrantExpiry(g, s.now+c.Hold)
	}
	return s.grantResult(g)
}

func (s *Service) setGrantExpiry(g *grant, expiresAt time.Duration) {
	g.expiresAt = expiresAt
	s.trackDeadline(expiresAt)
	g.session.grantChangePosition = s.emitChange(history.Change{
		Kind: history.ChangeExtended, Path: g.lock.path, Session: g.session.id, Owner: g.ownerID,
		Mode: g.mode, Token: g.token, ExpiresAt: expiresAt,
	})
}
