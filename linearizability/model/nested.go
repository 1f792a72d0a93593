package model

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// deadlockCheckInterval is how often deferred deadlock detection runs, in log time.
const deadlockCheckInterval = time.Second

// deferredDeadlockCheck identifies an owner whose waiting requests, including those of its nested sessions,
// have not yet been checked for deadlocks.
type deferredDeadlockCheck struct {
	history.EnclosingOwner
	principal string
	// nextWaiterID is the lowest unchecked ID. rescanFromID is the starting ID for another scan, or 0.
	nextWaiterID, rescanFromID uint64
}

// deferNestedDeadlockCheck schedules deadlock detection if a session nested under g's owner is waiting.
// Requests blocked by g now depend on that session too.
func (s *Service) deferNestedDeadlockCheck(g *grant) {
	outer := history.EnclosingOwner{Session: g.session.id, Owner: g.ownerID}
	if s.hasNestedSessions && slices.ContainsFunc(s.ownAndNestedWaiters(outer), func(w *waiter) bool { return !w.hasSameOwnerAs(g) }) {
		s.deferDeadlockCheck(g.session, g.ownerID, 1)
	}
}

// deferDeadlockCheck schedules deadlock detection for an owner's waiters, starting at id.
func (s *Service) deferDeadlockCheck(sess *session, owner, id uint64) {
	outer := history.EnclosingOwner{Session: sess.id, Owner: owner}
	check := cmp.Or(s.deadlockChecksByOwner[outer], &deferredDeadlockCheck{EnclosingOwner: outer, principal: sess.principal, nextWaiterID: id})
	s.deadlockChecksByOwner[outer] = check
	if id < check.nextWaiterID {
		check.rescanFromID = min(cmp.Or(check.rescanFromID, id), id)
	}
}

// checkOrDeferDeadlock checks whether w caused a deadlock. If DeferDeadlockSearch is set, any check that
// needs a search is deferred to runDeadlockChecks.
func (s *Service) checkOrDeferDeadlock(w *waiter) (links history.List[history.Link], stillWaiting bool) {
	if !s.limits.DeferDeadlockSearch || s.cannotBlockOthers(w) {
		return s.breakDeadlock(w)
	}
	s.deferDeadlockCheck(w.session, w.ownerID, w.id)
	return "", true
}

// ownAndNestedWaiters returns the requests of an owner and of the sessions nested in it, in log order.
func (s *Service) ownAndNestedWaiters(outer history.EnclosingOwner) []*waiter {
	return filter(s.allWaiters(), func(w *waiter) bool {
		return slices.Contains(w.session.enclosingOwners, outer) || w.session.id == outer.Session && w.ownerID == outer.Owner
	})
}

// runDeadlockChecks runs deferred deadlock detection, rotating the starting principal for fairness.
func (s *Service) runDeadlockChecks() {
	var principals []string
	for _, check := range s.deadlockChecksByOwner {
		principals = append(principals, check.principal)
	}
	principals = slices.Compact(slices.Sorted(slices.Values(principals)))
	for i := range principals {
		principal := principals[(i+int(s.now/deadlockCheckInterval))%len(principals)]
		for check := s.nextDeadlockCheck(principal); check != nil; check = s.nextDeadlockCheck(principal) {
			s.advanceDeadlockCheck(check)
		}
	}
}

// nextDeadlockCheck returns the principal's pending check with the lowest waiter ID, or nil.
func (s *Service) nextDeadlockCheck(principal string) *deferredDeadlockCheck {
	checks := slices.DeleteFunc(slices.Collect(maps.Values(s.deadlockChecksByOwner)),
		func(check *deferredDeadlockCheck) bool { return check.principal != principal })
	if len(checks) == 0 {
		return nil
	}
	return slices.MinFunc(checks, func(a, b *deferredDeadlockCheck) int {
		return cmp.Or(cmp.Compare(a.nextWaiterID, b.nextWaiterID), cmp.Compare(a.Session, b.Session), cmp.Compare(a.Owner, b.Owner))
	})
}

// advanceDeadlockCheck checks the owner's next waiter for a deadlock.
func (s *Service) advanceDeadlockCheck(check *deferredDeadlockCheck) {
	unchecked := slices.DeleteFunc(s.ownAndNestedWaiters(check.EnclosingOwner), func(w *waiter) bool { return w.id < check.nextWaiterID })
	switch {
	case len(unchecked) > 0:
		w := unchecked[0]
		check.nextWaiterID = w.id + 1
		if s.isEligibleForGrant(w) && detectsDeadlocks(s.lockRulesFor(w.requestedLocks[0].Path).deadlockScheme) {
			s.breakDeadlock(w)
		}
	case check.rescanFromID != 0:
		check.nextWaiterID, check.rescanFromID = check.rescanFromID, 0
	default:
		delete(s.deadlockChecksByOwner, check.EnclosingOwner)
	}
}
