package model

import (
	"cmp"

	"lockstep/linearizability/history"
)

// convert changes a grant's mode and issues a new token. Downgrades succeed immediately. Upgrades may
// have to wait, but are queued ahead of new acquires.
func (s *Service) convert(x *session, c *history.Command) history.Result {
	g := s.grantNamed(x, c.Owner, c.Path, c.Token)
	if g == nil || g.until != 0 && g.until <= s.now {
		return s.reject(history.ReasonNotHolder)
	}
	if g.revocation != 0 {
		return s.reject(history.ReasonRevoked)
	}
	l := g.lock
	if x.waitOf(c.Owner) != nil {
		return s.reject(history.ReasonAlreadyWaiting)
	}
	if c.Mode == g.mode {
		return s.granted(g)
	}
	if g.mode == history.Permit {
		return s.reject(history.ReasonPermitsMismatch)
	}
	if s.runningUnder(g.token) != nil {
		return s.reject(history.ReasonRunActive)
	}
	w := &waiter{
		session: x, owner: c.Owner, sequence: c.Sequence, age: g.age, converts: g,
		index: s.index, sinceTime: s.now, deadline: s.endOf(c.Wait), requested: []history.LockRequest{{Path: c.Path, Mode: c.Mode}},
	}
	w.places = s.places(w.requested...)
	w.key = s.keyOf(w, s.lastWaiter+1)
	switch {
	case !history.AddsConflicts(c.Mode, g.mode) || s.free(w):
		s.swap(g, c.Mode, nil)
		s.settle()
		return s.granted(g)
	case c.Wait == 0:
		return s.held(w)
	}
	for _, o := range l.queue {
		if o.converts != nil && o.converts.lock == l &&
			!history.Compatible(o.requested[0].Mode, g.mode) && !history.Compatible(c.Mode, o.converts.mode) &&
			!s.yields(obstacle{path: l.path, grant: o.converts}, g.seniority()) {
			r := s.reject(history.ReasonUpgradeConflict)
			r.Grant = o.converts.info()
			return r
		}
	}
	if other := s.queueConflict(w); other != nil {
		r := s.reject(history.ReasonUpgradeConflict)
		r.Grant = other.info()
		return r
	}
	if r := s.limit(w, true); r.Reason != 0 {
		return r
	}
	return s.enqueue(w)
}

// queueConflict returns the first grant whose conversion is waiting for w's grant. It only applies to
// namespaces without deadlock detection.
func (s *Service) queueConflict(w *waiter) *grant {
	l := w.converts.lock
	if detects(s.rulesOf(l.path).scheme) {
		return nil
	}
	for _, o := range l.queue {
		if o.converts != nil && o.converts.lock == l && !history.Compatible(o.at(l.path), w.converts.mode) {
			return o.converts
		}
	}
	return nil
}

// swap changes g's mode to m and assigns it a new token. w is the queued conversion request, or nil if
// the conversion did not have to wait.
func (s *Service) swap(g *grant, m history.Mode, w *waiter) {
	l, x := g.lock, g.session
	s.unclaim(s.places(g.want()), g, nil)
	places := s.places(history.LockRequest{Path: l.path, Mode: m})
	s.lastToken++
	c := history.Change{
		Kind: history.ChangeConverted, Path: l.path, Session: x.id, Owner: g.owner, Mode: m, Token: s.lastToken,
		PreviousToken: g.token, Floor: s.floor(places), HoldCount: g.count, ExpiresAt: g.until,
	}
	g.first = cmp.Or(g.first, g.token)
	g.mode = m
	g.token = c.Token
	g.floor = c.Floor
	g.waiter = 0
	if w != nil {
		g.waiter = w.id
		c.Waiter = w.id
		c.Sequence = w.sequence
	}
	g.since, g.sinceTime = s.change(c), s.now
	x.grantsChanged = g.since
	s.count(g)
	// Holders and grants are ordered by token.
	l.holders = append(remove(l.holders, g), g)
	x.grants = append(remove(x.grants, g), g)
	s.deadline(g.until)
	s.deferNestedChecks(g)
	if w != nil {
		x.outcomes = append(x.outcomes, history.WaitOutcome{
			Waiter: w.id, Sequence: w.sequence, Token: g.token, Position: g.since,
		})
	}
}

// convertsToken returns the token of the grant to convert, or 0 if the request is not a conversion.
func (w *waiter) convertsToken() uint64 {
	if w.converts == nil {
		return 0
	}
	return w.converts.token
}
