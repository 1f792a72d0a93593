package model

import (
	"slices"

	"lockstep/linearizability/history"
)

// wound revokes the grants of younger owners that block a request which has just begun to wait, and
// removes their requests ahead of it from the queue. It reports whether the request still waits.
func (s *Service) wound(w *waiter) (waits bool) {
	younger := those(s.obstacles(w), func(o obstacle) bool { return s.yields(o, w.seniority()) })
	slices.SortStableFunc(younger, func(a, b obstacle) int { return b.seniority().compare(a.seniority()) })
	for _, o := range younger {
		switch {
		case o.ahead != nil:
			if s.waitsStill(o.ahead) {
				s.endWait(o.ahead, history.EndWounded)
			}
		case o.grant.revocation == 0 && (o.below || o.grant.mode != history.Permit || w.lacksPermits(o.grant.lock)):
			s.revocation(o.grant, history.EndWounded)
		}
	}
	s.settle()
	return s.waitsStill(w)
}

// yields reports whether a grant, or a request ahead, has to yield to an owner.
func (s *Service) yields(o obstacle, to seniority) bool {
	return s.rulesOf(o.path).scheme == history.WoundWait && to.compare(o.seniority()) < 0 &&
		(o.grant == nil || !o.grant.persistent && o.grant.revocation == 0) && s.prevails(to, o.seniority(), o.path)
}

// prevails reports whether a younger owner has to give way to an older one at a path. If they belong to
// different principals, that of the older one needs the permission to take locks away.
func (s *Service) prevails(elder, younger seniority, path string) bool {
	by, other := s.sessions[elder.session], s.sessions[younger.session]
	return by != nil && (by.principal == other.principal || s.acl.May(by.principal, history.Force, path))
}

// lacksPermits reports whether the grants that are not being revoked leave too few permits. A request
// for the whole lock tolerates no other holder.
func (w *waiter) lacksPermits(l *lock) bool {
	want := w.wanted(l.path)
	if want == nil || want.Permits == 0 {
		return true
	}
	needed := want.Permits
	for _, g := range l.holders {
		if g.revocation == 0 {
			needed += g.permits
		}
	}
	return needed > want.Of
}
