package model

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// searchInterval is the log time between two searches for the deadlocks that commands have left.
const searchInterval = time.Second

// pendingCheck is an owner whose waits, including those of nested sessions, still need deadlock detection.
type pendingCheck struct {
	history.Outer
	principal string
	// next is the lowest ID of a request that has not been examined. again is the ID at which another pass begins, or 0.
	next, again uint64
}

// deferNestedChecks notes a new grant of an owner if a session nested in it waits: whoever waits for the grant now waits for that session.
func (s *Service) deferNestedChecks(g *grant) {
	o := history.Outer{Session: g.session.id, Owner: g.owner}
	if s.nested && slices.ContainsFunc(s.waitingFor(o), func(w *waiter) bool { return !w.mine(g) }) {
		s.deferChecksFrom(g.session, g.owner, 1)
	}
}

// deferChecksFrom notes that the requests for which an owner waits must be examined, from an ID on.
func (s *Service) deferChecksFrom(x *session, owner, id uint64) {
	o := history.Outer{Session: x.id, Owner: owner}
	d := cmp.Or(s.pendingChecks[o], &pendingCheck{Outer: o, principal: x.principal, next: id})
	s.pendingChecks[o] = d
	if id < d.next {
		d.again = min(cmp.Or(d.again, id), id)
	}
}

// searchInline is breakDeadlock for a request that may just have closed a cycle. With DeferSearches, it leaves that to runPendingChecks.
func (s *Service) searchInline(w *waiter) (links history.List[history.Link], waits bool) {
	if !s.limits.DeferSearches {
		return s.breakDeadlock(w)
	}
	s.deferChecksFrom(w.session, w.owner, w.id)
	return "", true
}

// waitingFor returns the requests of an owner and of the sessions nested in it, in log order.
func (s *Service) waitingFor(o history.Outer) []*waiter {
	return those(s.waiting(), func(w *waiter) bool {
		return slices.Contains(w.session.outers, o) || w.session.id == o.Session && w.owner == o.Owner
	})
}

// runPendingChecks breaks the deadlocks of owners with pending checks. The principals take turns at being the first.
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

// nextPendingCheck returns the pending check of a principal that has been examined least far, or nil.
func (s *Service) nextPendingCheck(principal string) *pendingCheck {
	all := slices.DeleteFunc(slices.Collect(maps.Values(s.pendingChecks)), func(d *pendingCheck) bool { return d.principal != principal })
	if len(all) == 0 {
		return nil
	}
	return slices.MinFunc(all, func(a, b *pendingCheck) int {
		return cmp.Or(cmp.Compare(a.next, b.next), cmp.Compare(a.Session, b.Session), cmp.Compare(a.Owner, b.Owner))
	})
}

// examineNext examines the next request for which an owner waits.
func (s *Service) examineNext(d *pendingCheck) {
	rest := slices.DeleteFunc(s.waitingFor(d.Outer), func(w *waiter) bool { return w.id < d.next })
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
		delete(s.pendingChecks, d.Outer)
	}
}
