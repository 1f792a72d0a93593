package engine

import (
	"cmp"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// blocker is a holder or an earlier waiter that blocks a request.
type blocker struct {
	lock  *lock
	grant *grant
	ahead *waiter
	// permit is set for a semaphore holder, which stops blocking once enough other permits are free.
	permit bool
}

// obstacles yields the holders and waiters that block w. For each lock that w queues on, in path
// order, it yields the holders and then the earlier waiters. The holders of descendant locks come
// last. Lock delays are omitted because they have no owner and expire automatically.
//
// Each visited item costs one search step. Iteration stops when the entry's budget is spent.
func (lr *lockReader) obstacles(w *waiter, yield func(blocker) bool) {
	s, _ := cow.Get(&lr.sessions, w.session)
	for _, p := range w.places {
		l, found := lr.findLock(p.path)
		if !found {
			continue
		}
		if w.inside > 0 {
			if _, own := lr.splitModes(l, s, w.owner); hasAlready(own, p.mode) {
				continue
			}
		}
		if !lr.holdersBlockers(l, w, p.mode, yield) || !lr.aheadBlockers(l, w, lr.blockersOf(l, s, w, p.mode), yield) {
			return
		}
	}
	for i := range w.requested {
		if !lr.belowBlockers(w, &w.requested[i], yield) {
			return
		}
	}
}

func (lr *lockReader) holdersBlockers(l *lock, w *waiter, m Mode, yield func(blocker) bool) bool {
	for g := range l.holders.all() {
		if !lr.spendStep() {
			return false
		}
		own := g.session != 0 && g.session == w.session && g.owner == w.owner
		if own && (w.convert != 0 || w.wanted(l.path) == nil) {
			continue // an owner is only blocked by its own grant if that grant has expired
		}
		permit := m == mode.Permit && g.mode == mode.Permit
		if (permit || !mode.Compatible(m, g.mode)) && !yield(blocker{lock: l, grant: g, permit: permit}) {
			return false
		}
	}
	return true
}

// blockersOf returns the modes of the earlier waiters that block w, which is queued in mode m.
func (lr *lockReader) blockersOf(l *lock, s *session, w *waiter, m Mode) mode.Set {
	ahead := queue.Blockers(m) & l.modesAhead(w.key)
	if w.inside > 0 {
		return lr.notKeptOut(l.path, s, w.owner, ahead)
	}
	return ahead
}

func (lr *lockReader) aheadBlockers(l *lock, w *waiter, modes mode.Set, yield func(blocker) bool) bool {
	for other := range modes.All() {
		for ahead := range queue.InMode(&l.line.waiters, other, w.key) {
			if !lr.spendStep() || !yield(blocker{lock: l, ahead: ahead}) {
				return false
			}
		}
	}
	return true
}

// belowBlockers yields the conflicting holders of a requested lock's descendants.
func (lr *lockReader) belowBlockers(w *waiter, want *LockRequest, yield func(blocker) bool) bool {
	if !lr.rulesOf(want.Path).Hierarchy {
		return true
	}
	top, found := lr.findLock(want.Path)
	announced := mode.Of(IntentShared, IntentExclusive)
	if !found || !mode.Incompatible(want.Mode).HasAny(announced&top.granted.Set()) {
		return true
	}
	for path, l := range cow.From(&lr.locks, want.Path+"/") {
		if !lockpath.Contains(want.Path, path) {
			break
		}
		if !lr.spendStep() {
			return false
		}
		for g := range l.holders.all() {
			own := g.session != 0 && g.session == w.session && g.owner == w.owner
			if !own && !mode.Compatible(want.Mode, mode.Intent(g.mode)) && !yield(blocker{lock: l, grant: g}) {
				return false
			}
		}
	}
	return true
}

// seniority orders owners by age. Session and owner IDs break ties.
type seniority struct {
	age     uint64
	session SessionID
	owner   OwnerID
}

func (g *grant) seniority() seniority { return seniority{g.age, g.session, g.owner} }

func (w *waiter) seniority() seniority { return seniority{w.age, w.session, w.owner} }

// compare returns -1 if a is older than b, 1 if it is younger, and 0 if they are equal.
func (a seniority) compare(b seniority) int {
	return cmp.Or(cmp.Compare(a.age, b.age), cmp.Compare(a.session, b.session), cmp.Compare(a.owner, b.owner))
}

func (o blocker) seniority() seniority {
	if o.grant != nil {
		return o.grant.seniority()
	}
	return o.ahead.seniority()
}

// blockedByOlder reports whether w is blocked by an older owner that is allowed to preempt it.
func (lr *lockReader) blockedByOlder(w *waiter) bool {
	met := false
	lr.obstacles(w, func(o blocker) bool {
		met = o.seniority().compare(w.seniority()) < 0 && lr.canPreempt(o.seniority().session, w.session, o.lock.path)
		return !met
	})
	return met
}
