package engine

import (
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// stuck indexes the requests that a lock keeps waiting. Only these can be unblocked by a change of
// the lock; the other requests in its queue are blocked elsewhere. The index belongs to the engine
// and does not influence what is granted.
type stuck struct {
	lines []stuckLine
	// dirty is set if the lock is in the engine's list of changed locks.
	dirty bool
}

// class contains everything, except the key, that determines whether a lock admits a request.
type class struct {
	mode Mode
	// own holds the modes in which the owner holds the lock or something below it.
	own mode.Set
	// passes holds the modes of requests ahead that do not block this one; see notKeptOut.
	passes mode.Set
	// again is set if the owner still holds the lock that it asks for. That grant must end first.
	again bool
	// parked requests form one class, which is never granted.
	parked bool
}

// stuckLine holds requests with the same class, by key. Whatever blocks the first one blocks all
// of them. If that is the grant of an owner in the same line, all hold as much as it does, so each
// is blocked by the grants of the others.
type stuckLine struct {
	class
	tree cow.Tree[queue.Key, *waiter]
	// unfit is the key of the last request in the leading run of requests that can never be granted
	// any more. Many requests may give up at once and be removed one after the other. unfit is
	// aheadOfAll if there are none.
	unfit queue.Key
}

// aheadOfAll is smaller than the key of any request.
var aheadOfAll = queue.Key{Front: true}

// line returns the line of a class and creates it if necessary.
func (s *stuck) line(of class) *stuckLine {
	empty := -1
	for i := range s.lines {
		switch {
		case s.lines[i].class == of:
			return &s.lines[i]
		case s.lines[i].tree.Len() == 0:
			empty = i
		}
	}
	if empty < 0 {
		s.lines = append(s.lines, stuckLine{tree: cow.New[queue.Key, *waiter](queue.Key.Compare)})
		empty = len(s.lines) - 1
	}
	s.lines[empty].class, s.lines[empty].unfit = of, aheadOfAll
	return &s.lines[empty]
}

// classOf returns the class of a request at one of its places.
func (e *Engine) classOf(w *waiter, l *lock, m Mode) class {
	if w.parked {
		return class{parked: true}
	}
	if w.inside == 0 {
		return class{mode: m}
	}
	s, _ := e.sessions.Get(w.session)
	_, own := e.apart(l, s, w.owner)
	return class{
		mode: m, own: own, passes: mode.All &^ e.notKeptOut(l.path, s, w.owner, mode.All),
		again: w.convert == 0 && w.wanted(l.path) != nil && s.holdsAny(w.owner, l.path),
	}
}

// stick records which of its places blocks a request.
func (e *Engine) stick(w *waiter, at int) {
	w.stuck = w.places[at]
	l, _ := e.findLock(w.stuck.path)
	w.class = e.classOf(w, l, w.stuck.mode)
	line := l.line.stuck.line(w.class)
	if w.key.Compare(line.unfit) <= 0 {
		line.unfit = aheadOfAll
	}
	line.tree.Insert(0, w.key, w)
}

// unstick removes a request from the index of the place that blocked it.
func (e *Engine) unstick(w *waiter) {
	l, _ := e.findLock(w.stuck.path)
	l.line.stuck.line(w.class).tree.Delete(0, w.key)
	w.stuck = place{}
}
