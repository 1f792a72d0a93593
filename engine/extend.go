package engine

import (
	"cmp"
	"time"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/logtime"
)

// Extend extends a grant so that it expires no earlier than Hold from now. Token may be the current
// token or one from before a conversion. The response is Granted.
//
// A hold is never shortened, so any expiry time that a client has received remains safe even if
// requests or responses are reordered.
//
//lockstep:command 23
type Extend struct {
	Request
	Owner OwnerID
	Path  string
	Token Token
	Hold  time.Duration
}

func (c *Extend) lock() (string, authz.Permissions) { return c.Path, authz.Acquire }

func (c *Extend) check() error {
	return cmp.Or(
		c.checkHeader(), checkSome("owner", c.Owner > 0), checkSome("token", c.Token > 0), checkPath(c.Path),
		checkSpan("hold", c.Hold, MinHold, MaxHold),
	)
}

func (e *Engine) extend(s *session, c *Extend) Result {
	l, g, rejection := e.changeable(s, c.Path, c.Owner, c.Token)
	if rejection != nil {
		return rejection
	}
	return e.present(e.prolong(s, l, g, c.Hold))
}

// prolong extends a time-limited grant to at least hold from now. Callers must use the returned
// records instead of l and g.
func (e *Engine) prolong(s *session, l *lock, g *grant, hold time.Duration) (*lock, *grant) {
	if until := logtime.Add(e.time, hold); g.terms().until != 0 && until > g.terms().until {
		return e.moveEnd(s, l, g, until)
	}
	return l, g
}

// moveEnd sets a grant's expiry, or removes it if until is 0. s must be writable. Callers must use the
// returned records instead of l and g.
func (e *Engine) moveEnd(s *session, l *lock, g *grant, until LogTime) (*lock, *grant) {
	l = e.touchLock(l)
	if g.terms().until != 0 {
		cow.Delete(&e.due, 0, dueKey{g.terms().until, g.since()})
	}
	g = l.holders.change(e.generation, g.token, func(g *grant) {
		g.amend(func(t *terms) { t.until = until })
	})
	if until != 0 {
		cow.Insert(&e.due, 0, dueKey{g.terms().until, g.since()}, dueItem{kind: dueHold, path: l.path, token: g.token})
	}
	s.grantsChanged = e.emit(Event{
		Kind: EventExtended, Path: l.path, Session: s.id, Owner: g.owner, Mode: g.mode, Token: g.token, ExpiresAt: until, Client: s.client,
	})
	return l, g
}
