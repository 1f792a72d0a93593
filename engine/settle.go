package engine

import (
	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// touch marks a lock's waiters for reevaluation after its holders, delays or queue change. The caller
// must call settle before making any other decision.
func (e *Engine) touch(l *lock) {
	if l.line == nil {
		e.collect(l) // no waiters to wake
	} else if !l.line.stuck.dirty {
		l.line.stuck.dirty = true
		e.dirty = append(e.dirty, l.path)
	}
}

// settle grants newly unblocked waiters in queue order until none are left. A waiter can only be
// unblocked by a change to the lock that is blocking it, so only modified locks are checked.
//
// If the MovesPerEntry budget runs out, the remaining waiters stay in ready for later entries. They
// keep their queue positions in the meantime.
//
// During a drain, settle may replace waiters with copies, so callers must look them up again afterward.
func (e *Engine) settle() {
	if len(e.dirty) == 0 && (cow.Len(&e.ready) == 0 || e.moves == 0) {
		return
	}
	changed, granted := e.buffers.settled[:0], 0
	for {
		for len(e.dirty) > 0 {
			last := len(e.dirty) - 1
			path := e.dirty[last]
			e.dirty = e.dirty[:last]
			changed = append(changed, path)
			if l, found := e.findLock(path); found && l.line != nil {
				l.line.stuck.dirty = false
				e.getReady(e.nextOf(l))
			}
		}
		k, w, found := cow.Min(&e.ready)
		if !found || e.moves == 0 {
			break
		}
		cow.Delete(&e.ready, 0, k)
		s, _ := cow.Get(&e.sessions, w.session)
		if !e.fit(s, w) || e.isBlocked(s, w) {
			l, _ := e.findLock(w.stuck.path) // another waiter on this lock may now be grantable
			e.touch(l)
			continue
		}
		e.move(w)
		switch {
		case !e.mayWait(s, w):
			e.loseWait(w, EndForbidden) // the ACL has changed since it was queued
		case e.hasMoved(w):
			e.loseWait(w, EndMoved) // the routes have changed since it was queued
		case e.mustPark(w):
			e.park(w)
		default:
			e.serve(w)
			granted++
		}
	}
	if granted > 1 {
		testprobe.Reached(testprobe.EngineWokeSeveral)
	}
	for _, path := range changed {
		if l, found := e.findLock(path); found {
			e.collect(l)
		}
	}
	e.buffers.settled = changed
}

// move charges the cost of granting or requeueing w to the entry's budget.
func (es *entryState) move(w *waiter) { es.spend(movesPerRequest + movesOf(w)) }

// movesOf returns the cost of updating all of a request's queue entries. Entries beyond the first
// plainPlaces cost more, because their paths are longer and their queues are shared by fewer requests.
func movesOf(w *waiter) int {
	return len(w.places) + movesPerDeepPlace*max(0, len(w.places)-plainPlaces)
}

// movesPerDeepPlace is the extra cost, charged against MovesPerEntry, of each queue entry beyond the
// first plainPlaces.
const movesPerDeepPlace = 3

// movesPerRequest is the fixed cost charged against MovesPerEntry for each request.
const movesPerRequest = 4

// movesPerEnd is the cost of removing a waiter from one queue, which may unblock other requests.
const movesPerEnd = 2

// spend deducts moves from the entry's budget.
func (es *entryState) spend(moves int) { es.moves = max(0, es.moves-moves) }

// getReady adds a grantable waiter to e.ready. It does nothing if w is nil.
func (e *Engine) getReady(w *waiter) {
	if w == nil {
		return
	}
	if _, known := cow.Get(&e.ready, w.key); !known {
		cow.Insert(&e.ready, 0, w.key, w)
	}
}

// nextOf returns the first waiter that was blocked on l and can now be granted, or nil. Waiters that
// are now blocked by another lock are moved to that lock's index.
func (e *Engine) nextOf(l *lock) (best *waiter) {
	movers := e.buffers.movers[:0]
	for i := range l.line.stuck.lines {
		line, front := &l.line.stuck.lines[i], true
		if line.parked {
			continue
		}
		for k, w := range cow.From(&line.tree, line.unfit) {
			if best != nil && k.Compare(best.key) > 0 {
				break
			}
			s, _ := cow.Get(&e.sessions, w.session)
			if !e.fit(s, w) {
				if front {
					line.unfit = k
				}
				continue
			}
			front = false
			if !e.admits(l, s, w, line.mode) {
				break // the same blocker also blocks all requests behind it
			}
			slot, blocked := e.firstBlockedSlot(s, w)
			if !blocked {
				best = w
				break
			}
			movers = append(movers, mover{w, slot})
		}
	}
	for _, m := range movers {
		e.unstick(m.waiter)
		e.stick(m.waiter, m.to)
	}
	e.buffers.movers = movers
	return best
}

// mover is a waiter that is now blocked by a different lock, identified by an index into its places.
type mover struct {
	*waiter
	to int
}

// serve grants a waiting request.
func (e *Engine) serve(w *waiter) {
	s := e.dequeue(w)
	e.detector.dropPendingChecks(s, w)
	if w.convert != 0 {
		l, _ := e.findLock(w.path())
		e.swap(s, l, w.convert, w.mode(), w)
	} else {
		e.give(s, w)
	}
	// Granting can unblock other waiters, because a conversion releases its old mode and semaphore
	// requests are served in order.
	for _, p := range w.places {
		if l, _ := e.findLock(p.path); l.line != nil {
			e.touch(l)
		}
	}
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
