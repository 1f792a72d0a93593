package model

import (
	"cmp"
	"slices"
	"strings"

	"lockstep/linearizability/history"
)

// pathMode is a path and mode that a request occupies. With hierarchical locking, a request occupies its
// own path and takes an intention lock on every ancestor.
type pathMode struct {
	path string
	mode history.Mode
}

// pathModesFor returns the paths and modes needed for the requested locks, including intention locks. The
// result is sorted by path, and modes on the same path are merged.
func (s *Service) pathModesFor(requested ...history.LockRequest) []pathMode {
	var pathModes []pathMode
	add := func(path string, mode history.Mode) {
		i := slices.IndexFunc(pathModes, func(p pathMode) bool { return p.path == path })
		if i < 0 {
			pathModes = append(pathModes, pathMode{path, mode})
		} else {
			pathModes[i].mode = history.JoinModes(pathModes[i].mode, mode)
		}
	}
	for _, req := range requested {
		if s.lockRulesFor(req.Path).isHierarchical {
			for i := range req.Path {
				if i > 0 && req.Path[i] == '/' {
					add(req.Path[:i], history.IntentMode(req.Mode))
				}
			}
		}
		add(req.Path, req.Mode)
	}
	slices.SortFunc(pathModes, func(a, b pathMode) int { return strings.Compare(a.path, b.path) })
	return pathModes
}

// heldMode records the mode that a grant or lock delay holds on one path.
type heldMode struct {
	mode history.Mode
	// grant is nil for a lock delay, which has no owner.
	grant     *grant
	lockDelay *lockDelay
}

func (s *Service) addHeldModes(pathModes []pathMode, g *grant, delay *lockDelay) {
	for _, p := range pathModes {
		l := s.getOrCreateLock(p.path)
		l.heldModes = append(l.heldModes, heldMode{p.mode, g, delay})
	}
}

func (s *Service) removeHeldModes(pathModes []pathMode, g *grant, delay *lockDelay) {
	for _, p := range pathModes {
		l := s.locks[p.path]
		l.heldModes = slices.DeleteFunc(l.heldModes, func(held heldMode) bool { return held.grant == g && held.lockDelay == delay })
		s.markLockDirty(l)
	}
}

func (s *Service) markLockDirty(l *lock) {
	if !slices.Contains(s.dirtyLocks, l) {
		s.dirtyLocks = append(s.dirtyLocks, l)
	}
}

func (s *Service) addToQueues(w *waiter) {
	for _, p := range w.pathModes {
		l := s.getOrCreateLock(p.path)
		l.queue = slices.Insert(l.queue, len(l.waitersAhead(w)), w)
	}
}

func (s *Service) removeFromQueues(w *waiter) {
	for _, p := range w.pathModes {
		l := s.locks[p.path]
		l.queue = removeElement(l.queue, w)
		s.markLockDirty(l)
	}
}

func (l *lock) waitersAhead(w *waiter) []*waiter {
	i, _ := slices.BinarySearchFunc(l.queue, w.queueKey, func(other *waiter, k queueKey) int { return other.queueKey.compare(k) })
	return l.queue[:i]
}

// modeForPath returns the mode that w needs on path, or 0 if it does not need the path.
func (w *waiter) modeForPath(path string) history.Mode {
	for _, p := range w.pathModes {
		if p.path == path {
			return p.mode
		}
	}
	return 0
}

// requestForPath returns w's request for path, or nil if w has at most an intention lock there.
func (w *waiter) requestForPath(path string) *history.LockRequest {
	for i := range w.requestedLocks {
		if w.requestedLocks[i].Path == path {
			return &w.requestedLocks[i]
		}
	}
	return nil
}

func (w *waiter) hasSameOwnerAs(g *grant) bool {
	return g != nil && g.session == w.session && g.ownerID == w.ownerID
}

// isBlockedByMode reports whether an earlier waiter in mode ahead blocks a request in the given mode.
// Semaphore permits are granted strictly in queue order.
func isBlockedByMode(mode, ahead history.Mode) bool {
	return !history.Compatible(mode, ahead) || mode == history.Permit && ahead == history.Permit
}

// ownerHoldsMode reports whether w's owner already holds the lock in a mode that is at least as strong as m.
func (l *lock) ownerHoldsMode(w *waiter, m history.Mode) bool {
	return slices.ContainsFunc(l.heldModes, func(held heldMode) bool {
		return w.hasSameOwnerAs(held.grant) && !history.HasExtraConflicts(m, held.mode)
	})
}

// isBlockedByOwnAncestorLock reports whether ahead is blocked by a grant that w's owner holds on an
// ancestor of path. Making w wait behind it would deadlock.
func (s *Service) isBlockedByOwnAncestorLock(w, ahead *waiter, path string) bool {
	for ancestor, l := range s.locks {
		if !strings.HasPrefix(path, ancestor+"/") || !s.lockRulesFor(path).isHierarchical {
			continue
		}
		if g := l.grantOfOwner(w.session, w.ownerID); g != nil && !history.Compatible(history.IntentMode(ahead.modeForPath(path)), g.mode) {
			return true
		}
	}
	return false
}

// isGrantableWithFilter reports whether w could be granted, considering only blockers for which blocks
// returns true. blocks receives a grant, an earlier waiter, or two nils for a lock delay.
func (s *Service) isGrantableWithFilter(w *waiter, blocks func(g *grant, ahead *waiter) bool) bool {
	for _, p := range w.pathModes {
		l := s.locks[p.path]
		if l == nil {
			continue
		}
		for _, c := range l.heldModes {
			if !w.hasSameOwnerAs(c.grant) && !history.Compatible(p.mode, c.mode) && blocks(c.grant, nil) {
				return false
			}
		}
		if !l.ownerHoldsMode(w, p.mode) {
			for _, other := range l.waitersAhead(w) {
				if isBlockedByMode(p.mode, other.modeForPath(p.path)) && blocks(nil, other) && !s.isBlockedByOwnAncestorLock(w, other, p.path) {
					return false
				}
			}
		}
		if req := w.requestForPath(p.path); req != nil && req.Permits > 0 {
			usedPermits := req.Permits
			for _, g := range l.holders {
				if !w.hasSameOwnerAs(g) && blocks(g, nil) {
					usedPermits += g.permits
				}
			}
			for _, c := range l.lockDelays {
				if blocks(nil, nil) {
					usedPermits += c.permits
				}
			}
			if usedPermits > req.TotalPermits {
				return false
			}
		}
	}
	return true
}

// canGrantNow reports whether w can be granted now. An owner can have only one grant per lock, so an expired
// grant must be removed first.
func (s *Service) canGrantNow(w *waiter) bool {
	for _, req := range w.requestedLocks {
		if l := s.locks[req.Path]; l != nil && w.convertingGrant == nil && l.grantOfOwner(w.session, w.ownerID) != nil {
			return false
		}
	}
	return s.isGrantableWithFilter(w, func(*grant, *waiter) bool { return true })
}

// blocker is a grant or earlier waiter that blocks a request.
type blocker struct {
	path        string
	grant       *grant
	waiterAhead *waiter
	// isOnDescendant is set if the grant is on a descendant of the requested lock.
	isOnDescendant bool
}

// blockersOf returns the grants and waiters that block w. For each path that w needs, it lists the holders in
// token order and then the earlier waiters in mode order. Holders of descendant locks come last, sorted by path.
func (s *Service) blockersOf(w *waiter) (blockers []blocker) {
	for _, p := range w.pathModes {
		l := s.locks[p.path]
		if l == nil || l.ownerHoldsMode(w, p.mode) {
			continue
		}
		for _, g := range l.holders {
			if w.hasSameOwnerAs(g) && (w.convertingGrant != nil || w.requestForPath(p.path) == nil) {
				continue
			}
			if isBlockedByMode(p.mode, g.mode) {
				blockers = append(blockers, blocker{path: p.path, grant: g})
			}
		}
		ahead := slices.Clone(l.waitersAhead(w))
		slices.SortStableFunc(ahead, func(a, b *waiter) int { return cmp.Compare(a.modeForPath(p.path), b.modeForPath(p.path)) })
		for _, other := range ahead {
			if isBlockedByMode(p.mode, other.modeForPath(p.path)) && !s.isBlockedByOwnAncestorLock(w, other, p.path) {
				blockers = append(blockers, blocker{path: p.path, waiterAhead: other})
			}
		}
	}
	for _, req := range w.requestedLocks {
		if !s.lockRulesFor(req.Path).isHierarchical || s.locks[req.Path] == nil {
			continue
		}
		for _, path := range s.lockPathsUnder(req.Path) {
			for _, g := range s.locks[path].holders {
				if path != req.Path && !w.hasSameOwnerAs(g) && !history.Compatible(req.Mode, history.IntentMode(g.mode)) {
					blockers = append(blockers, blocker{path: path, grant: g, isOnDescendant: true})
				}
			}
		}
	}
	return blockers
}
