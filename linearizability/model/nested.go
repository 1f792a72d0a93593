package model

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// searchInterval is how often deferred deadlock detection runs, in log time.
const searchInterval = time.Second

// pendingCheck identifies an owner whose waiting requests, including those of its nested sessions,
// have not yet been checked for deadlocks.
type pendingCheck struct {
	history.EnclosingOwner
	principal string
	// next is the lowest unchecked waiter ID. again is the starting ID for another pass, or 0.
	next, again uint64
}

// deferNestedChecks schedules deadlock detection if a session nested under g's owner is waiting.
// Requests blocked by g now depend on that session too.
func (s *Service) deferNestedChecks(g *grant) {
	o := history.EnclosingOwner{Session: g.session.id, Owner: g.owner}
	if s.nested && slices.ContainsFunc(s.waitingFor(o), func(w *waiter) bool { return !w.mine(g) }) {
		s.deferChecksFrom(g.session, g.owner, 1)
	}
}

// deferChecksFrom schedules deadlock detection for an owner's waiters, starting at id.
func (s *Service) deferChecksFrom(x *session, owner, id uint64) {
	o := history.EnclosingOwner{Session: x.id, Owner: owner}
	d := cmp.Or(s.pendingChecks[o], &pendingCheck{EnclosingOwner: o, principal: x.principal, next: id})
	s.pendingChecks[o] = d
	if id < d.next {
		d.again = min(cmp.Or(d.again, id), id)
	}
}

// searchInline checks whether w caused a deadlock. If DeferSearches is set, the check is deferred to
// runPendingChecks.
func (s *Service) searchInline(w *waiter) (links history.List[history.Link], waits bool) {
	if !s.limits.DeferDeadlockSearch {
		return s.breakDeadlock(w)
	}
	s.deferChecksFrom(w.session, w.owner, w.id)
	return "", true
}

// waitingFor returns the requests of an owner and of the sessions nested in it, in log order.
func (s *Service) waitingFor(o history.EnclosingOwner) []*waiter {
	return those(s.waiting(), func(w *waiter) bool {
		return slices.Contains(w.session.outers, o) || w.session.id == o.Session && w.owner == o.Owner
	})
}

// runPendingChecks runs deferred deadlock detection, rotating the starting principal for fairness.
func (s *Service) runPendingChecks() {
	var principals []string
	for _, d := range s.pendingChecks {
		principals = append(principals, d.principal)
	}
	principals = slices.Compact(slices.Sorted(slices.Values(principals)))
	for i := range principals {
		principal := principals[(i+int(s.now/searchInterval))%len(principals)]
		for d := s.nextPendingCheck(principal); d != nil; d = s.nextPendingCheck(principal) {
			s.examineNext(d)
		}
	}
}

// nextPendingCheck returns the principal's pending check with the lowest waiter ID, or nil.
func (s *Service) nextPendingCheck(principal string) *pendingCheck {
	all := slices.DeleteFunc(slices.Collect(maps.Values(s.pendingChecks)), func(d *pendingCheck) bool { return d.principal != principal })
	if len(all) == 0 {
		return nil
	}
	return slices.MinFunc(all, func(a, b *pendingCheck) int {
		return cmp.Or(cmp.Compare(a.next, b.next), cmp.Compare(a.Session, b.Session), cmp.Compare(a.Owner, b.Owner))
	})
}

// examineNext checks the owner's next waiter for a deadlock.
func (s *Service) examineNext(d *pendingCheck) {
	rest := slices.DeleteFunc(s.waitingFor(d.EnclosingOwner), func(w *waiter) bool { return w.id < d.next })
	switch {
	case len(rest) > 0:
		w := rest[0]
		d.next = w.id + 1
		if s.fit(w) && detects(s.rulesOf(w.requested[0].Path).scheme) {
			s.breakDeadlock(w)
		}
	case d.again != 0:
		d.next, d.again = d.again, 0
	default:
		delete(s.pendingChecks, d.EnclosingOwner)
	}
}
