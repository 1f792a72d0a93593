package engine

import (
	"lockstep/engine/cow"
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

// stuck indexes the waiters that are blocked on a lock. The other waiters in its queue are blocked
// elsewhere, so changes to this lock cannot unblock them. The index is only an optimization and does
// not affect which requests are granted.
type stuck struct {
	lines []stuckLine
	// dirty is set if the lock is in the engine's list of changed locks.
	dirty bool
}

// class holds the attributes, other than queue position, that determine whether a request is blocked on a lock.
type class struct {
	mode Mode
	// own holds the modes in which the owner holds the lock or something below it.
	own mode.Set
	// passes holds the modes of earlier waiters that this request is allowed to skip. See notKeptOut.
	passes mode.Set
	// again is set if the owner has an expired grant on the requested lock that has not been removed yet.
	again bool
	// parked is set if a drain prevents the request from being granted. The other fields are then zero.
	parked bool
}

// stuckLine holds the waiters of one class in queue order. If the first is blocked, they all are. This
// is true even if the blocking holder is itself one of these waiters, because owners in a class hold
// the same modes and therefore block each other.
type stuckLine struct {
	class
	tree cow.Tree[queue.Key, *waiter]
	// unfit is the key at which to resume scanning. All earlier waiters are no longer eligible for a grant. This
	// avoids rescanning them when many waiters time out together and are removed one at a time.
	unfit queue.Key
}

// minQueueKey is smaller than the key of any request.
var minQueueKey = queue.Key{Front: true}

// line returns the list of waiters for a class, creating it if necessary.
func (s *stuck) line(of class) *stuckLine {
	empty := -1
	for i := range s.lines {
		switch {
		case s.lines[i].class == of:
			return &s.lines[i]
		case cow.Len(&s.lines[i].tree) == 0:
			empty = i
		}
	}
	if empty < 0 {
		s.lines = append(s.lines, stuckLine{tree: cow.New[queue.Key, *waiter](queue.Key.Compare)})
		empty = len(s.lines) - 1
	}
	s.lines[empty].class, s.lines[empty].unfit = of, minQueueKey
	return &s.lines[empty]
}

// classOf returns the class of a request that is queued on l in mode m.
func (lr *lockReader) classOf(w *waiter, l *lock, m Mode) class {
	if w.parked {
		return class{parked: true}
	}
	if w.inside == 0 {
		return class{mode: m}
	}
	s, _ := cow.Get(&lr.sessions, w.session)
	_, own := lr.splitModes(l, s, w.owner)
	return class{
		mode: m, own: own, passes: mode.All &^ lr.notKeptOut(l.path, s, w.owner, mode.All),
		again: w.convert == 0 && w.wanted(l.path) != nil && s.holdsAny(w.owner, l.path),
	}
}

// stick records that w is blocked by the lock at w.places[at].
func (e *Engine) stick(w *waiter, at int) {
	w.stuck = w.places[at]
	l, _ := e.findLock(w.stuck.path)
	w.class = e.classOf(w, l, w.stuck.mode)
	line := l.line.stuck.line(w.class)
	if w.key.Compare(line.unfit) <= 0 {
		line.unfit = minQueueKey
	}
	cow.Insert(&line.tree, 0, w.key, w)
}

// unstick removes w from the index of the lock that was blocking it.
func (e *Engine) unstick(w *waiter) {
	l, _ := e.findLock(w.stuck.path)
	cow.Delete(&l.line.stuck.line(w.class).tree, 0, w.key)
	w.stuck = place{}
}
