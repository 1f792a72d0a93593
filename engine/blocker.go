package engine

import (
	"cmp"

	"lockstep/api/lockpath"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// blocker is one reason why a request waits: a holder of a lock, or a request that stands ahead.
type blocker struct {
	lock  *lock
	grant *grant
	ahead *waiter
	// permit is set if the blocker need not go as long as others leave enough permits.
	permit bool
}

// obstacles yields every blocker of a request that belongs to an owner. For each place, by path, it
// yields the holders by token and then the requests ahead; after that the holders below the wanted
// locks, by path. It omits lock delays, which have no owner and pass by themselves.
//
// It spends one search step on each item that it visits, and stops when the entry has none left.
func (e *Engine) obstacles(w *waiter, yield func(blocker) bool) {
	s, _ := e.sessions.Get(w.session)
	for _, p := range w.places {
		l, found := e.findLock(p.path)
		if !found {
			continue
		}
		if w.inside > 0 {
			if _, own := e.apart(l, s, w.owner); hasAlready(own, p.mode) {
				continue
			}
		}
		if !e.holdersBlockers(l, w, p.mode, yield) || !e.aheadBlockers(l, w, e.blockersOf(l, s, w, p.mode), yield) {
			return
		}
	}
	for i := range w.requested {
		if !e.belowBlockers(w, &w.requested[i], yield) {
			return
		}
	}
}

func (e *Engine) holdersBlockers(l *lock, w *waiter, m Mode, yield func(blocker) bool) bool {
	for g := range l.holders.all() {
		if !e.spendStep() {
			return false
		}
		own := g.session != 0 && g.session == w.session && g.owner == w.owner
		if own && (w.convert != 0 || w.wanted(l.path) == nil) {
			continue // otherwise the grant is overdue: an owner cannot hold a lock twice
		}
		permit := m == mode.Permit && g.mode == mode.Permit
		if (permit || !mode.Compatible(m, g.mode)) && !yield(blocker{lock: l, grant: g, permit: permit}) {
			return false
		}
	}
	return true
}

// blockersOf returns the modes in which requests ahead block a request that is queued in mode m.
func (e *Engine) blockersOf(l *lock, s *session, w *waiter, m Mode) mode.Set {
	ahead := queue.Blockers(m) & l.modesAhead(w.key)
	if w.inside > 0 {
		return e.notKeptOut(l.path, s, w.owner, ahead)
	}
	return ahead
}

func (e *Engine) aheadBlockers(l *lock, w *waiter, modes mode.Set, yield func(blocker) bool) bool {
	for other := range modes.All() {
		for ahead := range l.line.waiters.InMode(other, w.key) {
			if !e.spendStep() || !yield(blocker{lock: l, ahead: ahead}) {
				return false
			}
		}
	}
	return true
}

// belowBlockers yields the holders below a wanted lock that block the request.
func (e *Engine) belowBlockers(w *waiter, want *LockRequest, yield func(blocker) bool) bool {
	if !e.rulesOf(want.Path).Hierarchy {
		return true
	}
	top, found := e.findLock(want.Path)
	announced := mode.Of(IntentShared, IntentExclusive)
	if !found || !mode.Incompatible(want.Mode).HasAny(announced&top.granted.Set()) {
		return true
	}
	for path, l := range e.locks.From(want.Path + "/") {
		if !lockpath.Contains(want.Path, path) {
			break
		}
		if !e.spendStep() {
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

// compare returns -1 if a is older.
func (a seniority) compare(b seniority) int {
	return cmp.Or(cmp.Compare(a.age, b.age), cmp.Compare(a.session, b.session), cmp.Compare(a.owner, b.owner))
}

// seniority returns the seniority of the blocking owner.
func (o blocker) seniority() seniority {
	if o.grant != nil {
		return o.grant.seniority()
	}
	return o.ahead.seniority()
}

// blockedByOlder reports whether a request is blocked by an older owner that prevails over its own.
func (e *Engine) blockedByOlder(w *waiter) bool {
	met := false
	e.obstacles(w, func(o blocker) bool {
		met = o.seniority().compare(w.seniority()) < 0 && e.prevails(o.seniority().session, w.session, o.lock.path)
		return !met
	})
	return met
}
