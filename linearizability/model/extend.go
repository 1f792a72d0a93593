package model

import "lockstep/linearizability/history"

func invalidExtend(c *history.Command) bool {
	return namesNoGrant(c) || !within(c.Hold, minHold, maxHold)
}

// extend lets a hold that is not over last for at least so long from now on.
func (s *Service) extend(x *session, c *history.Command) history.Result {
	g := s.grantNamed(x, c.Owner, c.Path, c.Token)
	switch {
	case g == nil || g.until != 0 && g.until <= s.now:
		return s.refuse(history.ReasonNotHolder)
	case g.revocation != 0:
		return s.refuse(history.ReasonRevoked)
	case g.until != 0 && s.remaining(g.until) < c.Hold:
		g.until = s.now + c.Hold
		x.grantsChanged = s.change(history.Change{
			Kind: history.ChangeExtended, Path: c.Path, Session: x.id, Owner: g.owner, Mode: g.mode, Token: g.token, Until: g.until,
		})
	}
	return s.granted(g)
}
