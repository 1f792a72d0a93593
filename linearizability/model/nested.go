package model

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// searchStep is the log time between two searches for the deadlocks that commands have left.
const searchStep = time.Second

// doubted is an owner whose waits, and those of the sessions inside of it, must still be examined for deadlocks.
type doubted struct {
	history.Outer
	principal string
	// next is the lowest ID of a request that has not been examined. again is the ID at which another pass begins, or 0.
	next, again uint64
}

// doubt notes a new grant of an owner if a session inside of it waits: whoever waits for the grant now waits for that session.
func (s *Service) doubt(g *grant) {
	o := history.Outer{Session: g.session.id, Owner: g.owner}
	if s.nested && slices.ContainsFunc(s.waitingFor(o), func(w *waiter) bool { return !w.mine(g) }) {
		s.doubtFrom(g.session, g.owner, 1)
	}
}

// doubtFrom notes that the requests for which an owner waits must be examined, from an ID on.
func (s *Service) doubtFrom(x *session, owner, id uint64) {
	o := history.Outer{Session: x.id, Owner: owner}
	d := cmp.Or(s.doubted[o], &doubted{Outer: o, principal: x.principal, next: id})
	s.doubted[o] = d
	if id < d.next {
		d.again = min(cmp.Or(d.again, id), id)
	}
}

// glance is breakDeadlock for a request that may just have closed a cycle. Without looks, it leaves that to searchDoubted.
func (s *Service) glance(w *waiter) (links history.List[history.Link], waits bool) {
	if !s.limits.NoGlances {
		return s.breakDeadlock(w)
	}
	s.doubtFrom(w.session, w.owner, w.id)
	return "", true
}

// waitingFor returns the requests of an owner and of the sessions inside of it, in log order.
func (s *Service) waitingFor(o history.Outer) []*waiter {
	return those(s.waiting(), func(w *waiter) bool {
		return slices.Contains(w.session.outers, o) || w.session.id == o.Session && w.owner == o.Owner
	})
}

// searchDoubted breaks the deadlocks of doubted owners. The principals take turns at being the first.
func (s *Service) searchDoubted() {
	var principals []string
	for _, d := range s.doubted {
		principals = append(principals, d.principal)
	}
	principals = slices.Compact(slices.Sorted(slices.Values(principals)))
	for i := range principals {
		principal := principals[(i+int(s.now/searchStep))%len(principals)]
		for d := s.nextDoubted(principal); d != nil; d = s.nextDoubted(principal) {
			s.examineNext(d)
		}
	}
}

// nextDoubted returns the doubted owner of a principal that has been examined least far, or nil.
func (s *Service) nextDoubted(principal string) *doubted {
	all := slices.DeleteFunc(slices.Collect(maps.Values(s.doubted)), func(d *doubted) bool { return d.principal != principal })
	if len(all) == 0 {
		return nil
	}
	return slices.MinFunc(all, func(a, b *doubted) int {
		return cmp.Or(cmp.Compare(a.next, b.next), cmp.Compare(a.Session, b.Session), cmp.Compare(a.Owner, b.Owner))
	})
}

// examineNext examines the next request for which an owner waits.
func (s *Service) examineNext(d *doubted) {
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
		delete(s.doubted, d.Outer)
	}
}
