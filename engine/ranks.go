package engine

import (
	"cmp"
	"iter"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// ranks indexes a lock's queue for deadlock detection. A waiter is "plain" if it requests only this
// lock and its owner holds no overlapping locks, and "special" otherwise. Most waiters are plain, and
// the search can skip nearly all of those (see graph.plainAhead).
type ranks struct {
	// special holds the waiters that may also depend on other locks.
	special cow.Tree[specialKey, *waiter]
	// permits holds the plain semaphore requests, largest first.
	permits cow.Tree[permitsKey, *waiter]
	// conversions holds this lock's pending conversions.
	conversions cow.Tree[conversionKey, *waiter]
}

// specialKey orders waiters by mode, then by queue key.
type specialKey struct {
	mode Mode
	key  queue.Key
}

func (k specialKey) compare(l specialKey) int {
	return cmp.Or(cmp.Compare(k.mode, l.mode), k.key.Compare(l.key))
}

// before returns the last waiter in r.special that has mode m and is queued ahead of k.
func (r *ranks) before(m Mode, k queue.Key) (*waiter, bool) {
	last, w, found := cow.Before(&r.special, specialKey{m, k})
	return w, found && last.mode == m
}

type permitsKey struct {
	permits uint32
	key     queue.Key
}

func (k permitsKey) compare(l permitsKey) int {
	return cmp.Or(cmp.Compare(l.permits, k.permits), k.key.Compare(l.key))
}

// permitsThrough yields the plain semaphore requests, largest first. For each request size, it stops
// after the first request that is not queued ahead of key.
func (r *ranks) permitsThrough(key queue.Key) iter.Seq2[permitsKey, *waiter] {
	return func(yield func(permitsKey, *waiter) bool) {
		for next := cow.All(&r.permits); next != nil; {
			requests := next
			next = nil
			for k, w := range requests {
				if !yield(k, w) {
					return
				}
				if k.key.Compare(key) >= 0 {
					next = cow.From(&r.permits, permitsKey{k.permits, queue.Last})
					break
				}
			}
		}
	}
}

// conversionKey orders conversions by current mode, requested mode and waiter ID.
type conversionKey struct {
	from, to Mode
	id       WaiterID
}

func (k conversionKey) compare(l conversionKey) int {
	return cmp.Or(cmp.Compare(k.from, l.from), cmp.Compare(k.to, l.to), cmp.Compare(k.id, l.id))
}

func newRanks() *ranks {
	return &ranks{
		special:     cow.New[specialKey, *waiter](specialKey.compare),
		permits:     cow.New[permitsKey, *waiter](permitsKey.compare),
		conversions: cow.New[conversionKey, *waiter](conversionKey.compare),
	}
}

// plainAt reports whether w requests only path and its owner holds no overlapping locks.
func (w *waiter) plainAt(path string) bool {
	return len(w.requested) == 1 && w.path() == path && w.inside == 0
}

// enter adds a request that is queued at a lock in mode m.
func (r *ranks) enter(w *waiter, path string, m Mode) {
	if w.convert != 0 && w.path() == path {
		cow.Insert(&r.conversions, 0, conversionKey{w.from, w.mode(), w.id}, w)
	}
	switch {
	case !w.plainAt(path):
		cow.Insert(&r.special, 0, specialKey{m, w.key}, w)
	case m == mode.Permit:
		cow.Insert(&r.permits, 0, permitsKey{w.requested[0].Permits, w.key}, w)
	}
}

func (r *ranks) leave(w *waiter, path string, m Mode) {
	if w.convert != 0 && w.path() == path {
		cow.Delete(&r.conversions, 0, conversionKey{w.from, w.mode(), w.id})
	}
	switch {
	case !w.plainAt(path):
		cow.Delete(&r.special, 0, specialKey{m, w.key})
	case m == mode.Permit:
		cow.Delete(&r.permits, 0, permitsKey{w.requested[0].Permits, w.key})
	}
}

// reindexWaiter updates the indexes for an owner's waiting request after the owner loses grant g. It returns the
// waiter if it is queued on the grant's lock or one of that lock's ancestors, and nil otherwise.
func (e *Engine) reindexWaiter(s *session, path string, g *grant) *waiter {
	if s == nil || !s.asks(g.owner) {
		return nil
	}
	w, _ := cow.Get(&s.own.asking, g.owner)
	if !s.carries(g.owner) {
		cow.Delete(&e.detector.carriers, 0, w.id)
	}
	counted := 0
	for _, p := range e.places(make([]place, 0, 8), []LockRequest{{Path: path, Mode: g.mode}}) {
		if _, stands := w.standsAt(p.path); stands {
			counted++
		}
	}
	if counted == 0 && !lockpath.Contains(path, w.stuck.path) {
		return nil
	}
	at, _ := w.standsAt(w.stuck.path)
	e.unstick(w)
	if w.inside > counted || counted == 0 {
		w.inside -= counted
	} else {
		for _, p := range w.places {
			l, _ := e.findLock(p.path)
			l.line.ranks.leave(w, p.path, p.mode)
		}
		w.inside = 0
		for _, p := range w.places {
			l, _ := e.findLock(p.path)
			l.line.ranks.enter(w, p.path, p.mode)
		}
	}
	e.stick(w, at)
	l, _ := e.findLock(w.stuck.path)
	e.touch(l)
	if counted == 0 {
		return nil
	}
	return w
}
