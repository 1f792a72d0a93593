package model

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

// searchStep is the log time between two searches for the deadlocks that grants have completed.
const searchStep = time.Second

// doubted is an owner that was granted something while a session inside of it waited.
type doubted struct {
	history.Outer
	principal string
	// through is the last request that has been examined. again is set if there was another grant since.
	through uint64
	again   bool
}

// doubt notes a new grant of an owner if a session inside of it waits: whoever waits for the grant now waits for that session.
func (s *Service) doubt(g *grant) {
	o := history.Outer{Session: g.session.id, Owner: g.owner}
	if s.nested && slices.ContainsFunc(s.waitingFor(o), func(w *waiter) bool { return !w.mine(g) }) {
		d := cmp.Or(s.doubted[o], &doubted{Outer: o, principal: g.session.principal})
		s.doubted[o], d.again = d, d.through > 0
	}
}

// waitingFor returns the requests of an owner and of the sessions inside of it, in log order.
func (s *Service) waitingFor(o history.Outer) []*waiter {
	return slices.DeleteFunc(s.waiting(), func(w *waiter) bool {
		return !slices.Contains(w.session.outers, o) && (w.session.id != o.Session || w.owner != o.Owner)
	})
}

// searchInside breaks the deadlocks that grants have completed. The principals take turns at being the first.
func (s *Service) searchInside() {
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
		return cmp.Or(cmp.Compare(a.through, b.through), cmp.Compare(a.Session, b.Session), cmp.Compare(a.Owner, b.Owner))
	})
}

// examineNext examines the next request for which an owner waits.
func (s *Service) examineNext(d *doubted) {
	rest := slices.DeleteFunc(s.waitingFor(d.Outer), func(w *waiter) bool { return w.id <= d.through })
	switch {
	case len(rest) > 0:
		w := rest[0]
		if d.through = w.id; s.fit(w) && detects(s.rulesOf(w.requested[0].Path).scheme) {
			s.breakDeadlock(w)
		}
	case d.again:
		d.through, d.again = 0, false
	default:
		delete(s.doubted, d.Outer)
	}
}
