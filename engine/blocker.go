package engine

import (
	"cmp"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// lockReader looks up locks and determines what blocks a request. It never changes the state, so reads
// on a view use the same code as Apply, each with its own lockReader.
type lockReader struct {
	state
	// lastFound caches recent findLock results.
	lastFound lookups
	// searchSteps is the remaining budget for visiting holders and waiters.
	searchSteps int
}

// found is a cached lookup result. lock is nil if the path has no record.
type found struct {
	path string
	lock *lock
}

// lookups caches the last three lookups, most recent first. Most commands look up the same path and
// its ancestors several times.
type lookups [3]found

// note updates the cache entry for path.
func (f *lookups) note(path string, l *lock) {
	switch path {
	case f[0].path:
	case f[1].path:
		f[1] = f[0]
	default:
		f[1], f[2] = f[0], f[1]
	}
	f[0] = found{path, l}
}

// findLock returns the record for path.
func (lr *lockReader) findLock(path string) (*lock, bool) {
	last := &lr.lastFound
	switch path {
	case last[0].path:
	case last[1].path:
		last[0], last[1] = last[1], last[0]
	case last[2].path:
		*last = lookups{last[2], last[0], last[1]}
	default:
		l, _ := cow.Get(&lr.locks, path)
		last.note(path, l)
	}
	return last[0].lock, last[0].lock != nil
}

// spendStep spends one search step of the entry's budget and reports whether any are left.
func (lr *lockReader) spendStep() bool { return lr.spendSteps(1) }

// spendSteps spends n search steps and reports whether any are left.
func (lr *lockReader) spendSteps(n int) bool {
	lr.searchSteps = max(0, lr.searchSteps-n)
	return lr.searchSteps > 0
}

// fit reports whether a waiter in session s is still eligible for a grant. Ineligible waiters stay
// queued until they are cleaned up (see acquire).
func (lr *lockReader) fit(s *session, w *waiter) bool {
	if logtime.Passed(w.deadline, lr.time) {
		testprobe.Reached(testprobe.EnginePassedOverALateWaiter)
		return false // its client may already have given up
	}
	if s.state == SessionExpired {
		testprobe.Reached(testprobe.EnginePassedOverADeadWaiter)
		return false // its session has ended
	}
	if w.convert != 0 {
		l, _ := lr.findLock(w.path())
		g, _ := l.holders.get(w.convert)
		return !logtime.Passed(g.terms().until, lr.time)
	}
	return true
}

// firstBlockedSlot returns the index in w.places of a lock that blocks w, or 0 and false if w can be
// granted. It checks the requested lock before its ancestors because most conflicts occur there.
func (lr *lockReader) firstBlockedSlot(s *session, w *waiter) (slot int, blocked bool) {
	for i := len(w.places) - 1; i >= 0; i-- {
		if l, found := lr.findLock(w.places[i].path); found && !lr.admits(l, s, w, w.places[i].mode) {
			if i < len(w.places)-1 && l.line != nil && cow.Len(&l.line.lockDelays) > 0 {
				testprobe.Reached(testprobe.EngineLockDelayAbove)
			}
			return i, true
		}
	}
	return 0, false
}

func (lr *lockReader) isBlocked(s *session, w *waiter) bool {
	_, blocked := lr.firstBlockedSlot(s, w)
	return blocked
}

// admits reports whether w, in mode m, is compatible with the grants, lock delays and earlier waiters on l.
func (lr *lockReader) admits(l *lock, s *session, w *waiter, m Mode) bool {
	granted, ahead := l.granted.Set(), l.modesAhead(w.key)
	if !queue.Admit(m, granted, ahead) && (w.inside == 0 || !lr.admitsInside(l, s, w, m, ahead)) {
		return false
	}
	want := w.wanted(l.path)
	switch {
	case want == nil:
		return true
	case w.convert == 0 && w.inside > 0 && s.holdsAny(w.owner, l.path):
		return false // the owner's expired grant must be removed first
	default:
		return want.Permits == 0 || l.taken+want.Permits <= want.TotalPermits
	}
}

func (l *lock) modesAhead(k queue.Key) mode.Set {
	if l.line == nil {
		return 0
	}
	return queue.ModesAhead(&l.line.waiters, k)
}

// admitsInside handles a request whose owner already holds l or an overlapping lock. An owner never conflicts
// with its own grants, although it does conflict with their lock delays. If it already has the requested access,
// it bypasses the queue, because waiting behind requests that it is blocking would deadlock.
func (lr *lockReader) admitsInside(l *lock, s *session, w *waiter, m Mode, ahead mode.Set) bool {
	others, own := lr.splitModes(l, s, w.owner)
	if hasAlready(own, m) && mode.CompatibleWithAll(m, others) {
		testprobe.Reached(testprobe.EngineHadItsPlaceAlready)
		return true
	}
	return queue.Admit(m, others, lr.notKeptOut(l.path, s, w.owner, ahead))
}

// notKeptOut returns the modes in ahead that the owner must still wait behind. The owner may skip
// earlier waiters that it is already blocking by holding an ancestor of path.
func (lr *lockReader) notKeptOut(path string, s *session, owner OwnerID, ahead mode.Set) mode.Set {
	if ahead == 0 || !lr.rulesOf(path).Hierarchy {
		return ahead
	}
	for up := range lockpath.Ancestors(path) {
		l, found := lr.findLock(up)
		if !found {
			continue
		}
		g, held := l.ofOwner(s, owner)
		if !held {
			continue
		}
		for m := range ahead.All() {
			if !mode.Compatible(mode.Intent(m), g.mode) {
				ahead = ahead.Without(m)
			}
		}
	}
	return ahead
}

// hasAlready reports whether the owner already holds a mode that is at least as strong as m.
func hasAlready(own mode.Set, m Mode) bool {
	for has := range own.All() {
		if mode.Covers(has, m) {
			return true
		}
	}
	return false
}

// splitModes splits the modes granted on l into those held by owner and those held by others.
func (st *state) splitModes(l *lock, s *session, owner OwnerID) (others, own mode.Set) {
	counts := l.granted
	if g, held := l.ofOwner(s, owner); held {
		counts.Remove(g.mode)
		own = own.With(g.mode)
	}
	if st.rulesOf(l.path).Hierarchy {
		for _, intent := range [...]Mode{IntentShared, IntentExclusive} {
			if counts.Of(intent) == 0 {
				continue
			}
			if n := s.below(owner, intent, l.path); n > 0 {
				counts.Less(intent, n)
				own = own.With(intent)
			}
		}
	}
	return counts.Set(), own
}

// insideOf counts the owner's grants at or below each lock that w queues on, and returns the sum.
func (st *state) insideOf(s *session, w *waiter) (n int) {
	if !s.holdsAnything(w.owner) {
		return 0
	}
	for _, p := range w.places {
		if s.holdsAny(w.owner, p.path) {
			n++
		}
		if st.rulesOf(p.path).Hierarchy {
			n += int(s.below(w.owner, IntentShared, p.path) + s.below(w.owner, IntentExclusive, p.path))
		}
	}
	return n
}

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
