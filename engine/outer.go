package engine

import (
	"cmp"
	"slices"
)

// Outer is an owner in which a session is nested, as when one `lockstep lock` runs another. The outer owner releases
// nothing until the nested session's requests are served. Deadlock detection therefore treats it as waiting whenever the
// session waits.
type Outer struct {
	Session SessionID
	Owner   OwnerID
}

// outers returns the owners in which the session is nested.
func (s *session) outers() []Outer {
	if s.within == nil {
		return nil
	}
	return *s.within
}

// outersOf returns the outer owners that count for a new session. They belong to the same principal: otherwise a client
// could have the requests of others rejected because of deadlocks that do not exist.
func (e *Engine) outersOf(c *OpenSession) (outers []Outer) {
	for _, o := range c.Outers {
		s, lives := e.sessions.Get(o.Session)
		if lives && s.lease == nil && s.client.Principal == c.Principal && !slices.Contains(outers, o) {
			outers = append(outers, o)
		}
	}
	return outers
}

// innerKey finds the requests of the sessions nested in an owner.
type innerKey struct {
	Outer
	waiter WaiterID
}

func (k innerKey) compare(l innerKey) int {
	return cmp.Or(cmp.Compare(k.Session, l.Session), cmp.Compare(k.Owner, l.Owner), cmp.Compare(k.waiter, l.waiter))
}

// carries reports whether requests may wait for an owner's request because of what is held, by it or by an outer owner.
func (s *session) carries(owner OwnerID) bool { return len(s.outers()) > 0 || s.holdsAnything(owner) }

// waitsOf appends the requests for which an owner waits: its own, and those of the sessions nested in it.
func (e *Engine) waitsOf(o Outer, dst []*waiter) []*waiter {
	if w := e.waitOf(o.Session, o.Owner); w != nil {
		dst = append(dst, w)
	}
	if s, lives := e.sessions.Get(o.Session); !lives || s.state == SessionExpired {
		return dst
	}
	for k, w := range e.inner.From(innerKey{Outer: o}) {
		if k.Outer != o || !e.spendStep() {
			break
		}
		if s, _ := e.sessions.Get(w.session); e.fit(s, w) {
			dst = append(dst, w)
		}
	}
	return dst
}

// unfinished returns the node that has to be served before an owner releases anything, or false if the owner does not
// wait. The requests of several inner sessions form a group.
func (g *graph) unfinished(o Outer) (n int32, waits bool) {
	if g.inner.Len() == 0 { // as nearly always
		if w := g.waitOf(o.Session, o.Owner); w != nil {
			return g.request(w), true
		}
		return 0, false
	}
	of := groupOf{outer: o}
	if n, known := g.groups[of]; known {
		return n, true
	}
	g.found = g.waitsOf(o, g.found[:0])
	switch len(g.found) {
	case 0:
		return 0, false
	case 1:
		return g.request(g.found[0]), true
	}
	n, _ = g.group(of)
	for _, w := range g.found {
		g.link(edge{from: n, to: g.request(w), blocks: true})
	}
	return n, true
}
