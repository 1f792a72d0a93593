package engine

import (
	"cmp"
	"slices"

	"lockstep/engine/cow"
	"lockstep/engine/waitfor"
)

// EnclosingOwner identifies an owner that a session is nested in, for example when one `lockstep lock` command
// runs another. The outer owner cannot release its locks until the nested requests complete, so
// deadlock detection treats it as waiting whenever the nested session is.
type EnclosingOwner struct {
	Session SessionID
	Owner   OwnerID
}

// outers returns the owners in which the session is nested.
func (s *session) outers() []EnclosingOwner {
	if s.within == nil {
		return nil
	}
	return *s.within
}

// outersOf returns the valid outer owners for a new session. Other principals' owners are ignored,
// because a client could otherwise fabricate deadlocks to get their requests rejected.
func (st *state) outersOf(c *OpenSession) (outers []EnclosingOwner) {
	for _, o := range c.EnclosingOwners {
		s, lives := cow.Get(&st.sessions, o.Session)
		if lives && s.lease == nil && s.client.Principal == c.Principal && !slices.Contains(outers, o) {
			outers = append(outers, o)
		}
	}
	return outers
}

// innerKey indexes the waiters of nested sessions by outer owner.
type innerKey struct {
	EnclosingOwner
	waiter WaiterID
}

func (k innerKey) compare(l innerKey) int {
	return cmp.Or(cmp.Compare(k.Session, l.Session), cmp.Compare(k.Owner, l.Owner), cmp.Compare(k.waiter, l.waiter))
}

// carries reports whether the owner or one of its outer owners may be holding locks that block other requests.
func (s *session) carries(owner OwnerID) bool { return len(s.outers()) > 0 || s.holdsAnything(owner) }

// waitsOf appends an owner's waiting requests to dst, including requests from nested sessions.
func (lr *lockReader) waitsOf(o EnclosingOwner, dst []*waiter) []*waiter {
	if w := lr.waitOf(o.Session, o.Owner); w != nil {
		dst = append(dst, w)
	}
	if s, lives := cow.Get(&lr.sessions, o.Session); !lives || s.state == SessionExpired {
		return dst
	}
	for k, w := range cow.From(&lr.inner, innerKey{EnclosingOwner: o}) {
		if k.EnclosingOwner != o || !lr.spendStep() {
			break
		}
		if s, _ := cow.Get(&lr.sessions, w.session); lr.fit(s, w) {
			dst = append(dst, w)
		}
	}
	return dst
}

// unfinished returns the node that an owner is waiting on, or false if the owner is not waiting.
// Multiple requests from nested sessions are combined into a group node.
func (g *graph) unfinished(o EnclosingOwner) (n int32, waits bool) {
	if cow.Len(&g.inner) == 0 { // fast path: no nested waiters
		if w := g.waitOf(o.Session, o.Owner); w != nil {
			return g.request(w), true
		}
		return 0, false
	}
	of := groupKey{outer: o}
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
		g.link(waitfor.Edge{From: n, To: g.request(w), Blocks: true})
	}
	return n, true
}
