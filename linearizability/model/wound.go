package model

import (
	"slices"

	"lockstep/linearizability/history"
)

// woundYoungerBlockers applies wound-wait for a newly queued request. It revokes younger owners'
// conflicting grants and dequeues their conflicting requests, then reports whether w is still
// waiting.
func (s *Service) woundYoungerBlockers(w *waiter) (stillWaiting bool) {
	younger := filter(s.blockersOf(w), func(target blocker) bool { return s.canWound(target, w.seniority()) })
	slices.SortStableFunc(younger, func(a, b blocker) int { return b.seniority().compare(a.seniority()) })
	for _, target := range younger {
		switch {
		case target.waiterAhead != nil:
			if s.isStillWaiting(target.waiterAhead) {
				s.endWait(target.waiterAhead, history.EndWounded)
			}
		case target.grant.revocationID == 0 &&
			(target.isOnDescendant || target.grant.mode != history.Permit || w.lacksPermits(target.grant.lock)):
			s.startRevocation(target.grant, history.EndWounded)
		}
	}
	s.grantUnblockedWaiters()
	return s.isStillWaiting(w)
}

func (s *Service) canWound(b blocker, requester ownerSeniority) bool {
	return s.lockRulesFor(b.path).deadlockScheme == history.WoundWait && requester.compare(b.seniority()) < 0 &&
		(b.grant == nil || !b.grant.persistent && b.grant.revocationID == 0) && s.canPreempt(requester, b.seniority(), b.path)
}

// canPreempt reports whether elder takes precedence over younger at path. If their principals differ,
// elder needs the force permission.
func (s *Service) canPreempt(elder, younger ownerSeniority, path string) bool {
	elderSession, youngerSession := s.sessions[elder.session], s.sessions[younger.session]
	return elderSession != nil &&
		(elderSession.principal == youngerSession.principal || s.acl.Allows(elderSession.principal, history.PermissionForce, path))
}

// lacksPermits reports whether w would still be short of permits after pending revocations complete.
// It is always true for non-semaphore requests.
func (w *waiter) lacksPermits(l *lock) bool {
	req := w.requestForPath(l.path)
	if req == nil || req.Permits == 0 {
		return true
	}
	needed := req.Permits
	for _, g := range l.holders {
		if g.revocationID == 0 {
			needed += g.permits
		}
	}
	return needed > req.TotalPermits
}
