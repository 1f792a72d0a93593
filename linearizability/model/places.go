package model

import (
	"cmp"
	"slices"
	"strings"

	"lockstep/linearizability/history"
)

// place is a path and mode that a request occupies. With hierarchical locking, a request occupies its
// own path and takes an intention lock on every ancestor.
type place struct {
	path string
	mode history.Mode
}

// places returns the paths and modes needed for the requested locks, including intention locks. The
// result is sorted by path, and modes on the same path are merged.
func (s *Service) places(requested ...history.LockRequest) []place {
	var all []place
	add := func(path string, m history.Mode) {
		i := slices.IndexFunc(all, func(p place) bool { return p.path == path })
		if i < 0 {
			all = append(all, place{path, m})
		} else {
			all[i].mode = history.JoinModes(all[i].mode, m)
		}
	}
	for _, w := range requested {
		if s.rulesOf(w.Path).hierarchy {
			for i := range w.Path {
				if i > 0 && w.Path[i] == '/' {
					add(w.Path[:i], history.IntentMode(w.Mode))
				}
			}
		}
		add(w.Path, w.Mode)
	}
	slices.SortFunc(all, func(a, b place) int { return strings.Compare(a.path, b.path) })
	return all
}

// claim records the mode that a grant or lock delay holds on one path.
type claim struct {
	mode history.Mode
	// grant is nil for a lock delay, which has no owner.
	grant     *grant
	lockDelay *lockDelay
}

// claim registers a grant or a lock delay on each of the given paths.
func (s *Service) claim(places []place, g *grant, c *lockDelay) {
	for _, p := range places {
		l := s.lock(p.path)
		l.claims = append(l.claims, claim{p.mode, g, c})
	}
}

// unclaim removes a grant or a lock delay from each of the given paths.
func (s *Service) unclaim(places []place, g *grant, c *lockDelay) {
	for _, p := range places {
		l := s.locks[p.path]
		l.claims = slices.DeleteFunc(l.claims, func(o claim) bool { return o.grant == g && o.lockDelay == c })
		s.touch(l)
	}
}

// touch marks a lock's waiters for reevaluation.
func (s *Service) touch(l *lock) {
	if !slices.Contains(s.touched, l) {
		s.touched = append(s.touched, l)
	}
}

func (s *Service) enterQueues(w *waiter) {
	for _, p := range w.places {
		l := s.lock(p.path)
		l.queue = slices.Insert(l.queue, len(l.ahead(w)), w)
	}
}

func (s *Service) leaveQueues(w *waiter) {
	for _, p := range w.places {
		l := s.locks[p.path]
		l.queue = remove(l.queue, w)
		s.touch(l)
	}
}

// ahead returns the requests that precede w in the lock's queue.
func (l *lock) ahead(w *waiter) []*waiter {
	i, _ := slices.BinarySearchFunc(l.queue, w.key, func(o *waiter, k key) int { return o.key.compare(k) })
	return l.queue[:i]
}

// at returns the mode that w needs on path, or 0 if it does not need the path.
func (w *waiter) at(path string) history.Mode {
	for _, p := range w.places {
		if p.path == path {
			return p.mode
		}
	}
	return 0
}

// wanted returns w's request for path, or nil if w has at most an intention lock there.
func (w *waiter) wanted(path string) *history.LockRequest {
	for i := range w.requested {
		if w.requested[i].Path == path {
			return &w.requested[i]
		}
	}
	return nil
}

// mine reports whether a grant belongs to the request's owner.
func (w *waiter) mine(g *grant) bool { return g != nil && g.session == w.session && g.owner == w.owner }

// goesFirst reports whether an earlier waiter in mode ahead blocks a request in mode m. Semaphore
// permits are granted strictly in queue order.
func goesFirst(m, ahead history.Mode) bool {
	return !history.Compatible(m, ahead) || m == history.Permit && ahead == history.Permit
}

// hasAlready reports whether w's owner already holds the lock in a mode that is at least as strong as m.
func (l *lock) hasAlready(w *waiter, m history.Mode) bool {
	return slices.ContainsFunc(l.claims, func(c claim) bool { return w.mine(c.grant) && !history.AddsConflicts(m, c.mode) })
}

// keptOut reports whether ahead is blocked by a grant that w's owner holds on an ancestor of path.
// Making w wait behind it would deadlock.
func (s *Service) keptOut(w, ahead *waiter, path string) bool {
	for up, l := range s.locks {
		if !strings.HasPrefix(path, up+"/") || !s.rulesOf(path).hierarchy {
			continue
		}
		if g := l.of(w.session, w.owner); g != nil && !history.Compatible(history.IntentMode(ahead.at(path)), g.mode) {
			return true
		}
	}
	return false
}

// admits reports whether w could be granted, considering only blockers for which counts returns true.
// counts receives a grant, an earlier waiter, or two nils for a lock delay.
func (s *Service) admits(w *waiter, counts func(g *grant, ahead *waiter) bool) bool {
	for _, p := range w.places {
		l := s.locks[p.path]
		if l == nil {
			continue
		}
		for _, c := range l.claims {
			if !w.mine(c.grant) && !history.Compatible(p.mode, c.mode) && counts(c.grant, nil) {
				return false
			}
		}
		if !l.hasAlready(w, p.mode) {
			for _, o := range l.ahead(w) {
				if goesFirst(p.mode, o.at(p.path)) && counts(nil, o) && !s.keptOut(w, o, p.path) {
					return false
				}
			}
		}
		if want := w.wanted(p.path); want != nil && want.Permits > 0 {
			taken := want.Permits
			for _, g := range l.holders {
				if !w.mine(g) && counts(g, nil) {
					taken += g.permits
				}
			}
			for _, c := range l.lockDelays {
				if counts(nil, nil) {
					taken += c.permits
				}
			}
			if taken > want.TotalPermits {
				return false
			}
		}
	}
	return true
}

// free reports whether w can be granted now. An owner can have only one grant per lock, so an expired
// grant must be removed first.
func (s *Service) free(w *waiter) bool {
	for _, want := range w.requested {
		if l := s.locks[want.Path]; l != nil && w.converts == nil && l.of(w.session, w.owner) != nil {
			return false
		}
	}
	return s.admits(w, func(*grant, *waiter) bool { return true })
}

// obstacle is a grant or earlier waiter that blocks a request.
type obstacle struct {
	path  string
	grant *grant
	ahead *waiter
	// below is set if the grant is on a descendant of the requested lock.
	below bool
}

// obstacles returns the grants and waiters that block w. For each path that w needs, it lists the holders in
// token order and then the earlier waiters in mode order. Holders of descendant locks come last, sorted by path.
func (s *Service) obstacles(w *waiter) (all []obstacle) {
	for _, p := range w.places {
		l := s.locks[p.path]
		if l == nil || l.hasAlready(w, p.mode) {
			continue
		}
		for _, g := range l.holders {
			if w.mine(g) && (w.converts != nil || w.wanted(p.path) == nil) {
				continue
			}
			if goesFirst(p.mode, g.mode) {
				all = append(all, obstacle{path: p.path, grant: g})
			}
		}
		ahead := slices.Clone(l.ahead(w))
		slices.SortStableFunc(ahead, func(a, b *waiter) int { return cmp.Compare(a.at(p.path), b.at(p.path)) })
		for _, o := range ahead {
			if goesFirst(p.mode, o.at(p.path)) && !s.keptOut(w, o, p.path) {
				all = append(all, obstacle{path: p.path, ahead: o})
			}
		}
	}
	for _, want := range w.requested {
		if !s.rulesOf(want.Path).hierarchy || s.locks[want.Path] == nil {
			continue
		}
		for _, path := range s.paths(want.Path) {
			for _, g := range s.locks[path].holders {
				if path != want.Path && !w.mine(g) && !history.Compatible(want.Mode, history.IntentMode(g.mode)) {
					all = append(all, obstacle{path: path, grant: g, below: true})
				}
			}
		}
	}
	return all
}
