package model

import (
	"slices"

	"lockstep/linearizability/history"
)

// wound applies wound-wait for a newly queued request. It revokes younger owners' conflicting grants
// and dequeues their conflicting requests, then reports whether w is still waiting.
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

// yields reports whether an owner with the given seniority can preempt o.
func (s *Service) yields(o obstacle, to seniority) bool {
	return s.rulesOf(o.path).scheme == history.WoundWait && to.compare(o.seniority()) < 0 &&
		(o.grant == nil || !o.grant.persistent && o.grant.revocation == 0) && s.canPreempt(to, o.seniority(), o.path)
}

// canPreempt reports whether elder takes precedence over younger at path. If their principals differ,
// elder needs the force permission.
func (s *Service) canPreempt(elder, younger seniority, path string) bool {
	by, other := s.sessions[elder.session], s.sessions[younger.session]
	return by != nil && (by.principal == other.principal || s.acl.May(by.principal, history.PermissionForce, path))
}

// lacksPermits reports whether w would still be short of permits after pending revocations complete.
// It is always true for non-semaphore requests.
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
	return needed > want.TotalPermits
}
