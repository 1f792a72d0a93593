package engine

// release undoes one acquisition. The token check ensures that a delayed retry cannot release a newer grant.
func (e *Engine) release(s *session, c *Release) Result {
	l, found := e.findLock(c.Path)
	if !found {
		return e.reject(ReasonNotHolder)
	}
	g, found := l.named(s, c.Owner, c.Token)
	if !found {
		return e.reject(ReasonNotHolder)
	}
	if g.count == 1 {
		e.endGrant(c.Path, g.token, EndReleased)
		return &Released{Position: e.position()}
	}
	l = e.touchLock(l)
	g = l.holders.change(e.generation, g.token, func(g *grant) { g.count-- })
	s.grantsChanged = e.emit(Event{
		Kind: EventReentryReleased, Path: l.path, Session: s.id, Owner: g.owner, Mode: g.mode, Token: g.token, HoldCount: g.count,
	})
	return &Released{RemainingHolds: g.count, Position: e.position()}
}
