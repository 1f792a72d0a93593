package model

import (
	"time"

	"lockstep/linearizability/history"
)

func invalidExtend(c *history.Command) bool {
	return namesNoGrant(c) || !within(c.Hold, minHold, maxHold)
}

// extend extends a grant's hold limit to at least c.Hold from now, unless the grant has expired or is
// being revoked.
func (s *Service) extend(x *session, c *history.Command) history.Result {
	g := s.grantNamed(x, c.Owner, c.Path, c.Token)
	switch {
	case g == nil || g.until != 0 && g.until <= s.now:
		return s.reject(history.ReasonNotHolder)
	case g.revocation != 0:
		return s.reject(history.ReasonRevoked)
	case g.until != 0 && s.remaining(g.until) < c.Hold:
		s.moveEnd(g, s.now+c.Hold)
	}
	return s.granted(g)
}

func (s *Service) moveEnd(g *grant, until time.Duration) {
	g.until = until
	s.deadline(until)
	g.session.grantsChanged = s.change(history.Change{
		Kind: history.ChangeExtended, Path: g.lock.path, Session: g.session.id, Owner: g.owner, Mode: g.mode, Token: g.token, ExpiresAt: until,
	})
}
