package engine

import (
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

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
