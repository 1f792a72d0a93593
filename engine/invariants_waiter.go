package engine

import (
	"slices"

	"lockstep/engine/cow"
	"lockstep/engine/queue"
)

// noWaiterForgotten checks that no grantable request is left waiting.
func noWaiterForgotten(e *Engine, w *waiter) error {
	s, found := cow.Get(&e.sessions, w.session)
	if found && !w.parked && e.fit(s, w) && !e.isBlocked(s, w) && cow.Len(&e.ready) == 0 {
		return violated("grantable request is still waiting")
	}
	return nil
}

// waitersInTheirQueues checks that a waiter is queued on every lock that it needs, and is indexed
// under one of the locks that block it.
func waitersInTheirQueues(e *Engine, w *waiter) error {
	if !slices.Equal(w.places, e.places(nil, w.requested)) {
		return violated("waiter has wrong places %v", w.places)
	}
	if w.key.Front != (w.convert != 0) || w.key.Waiter != uint64(w.id) {
		return violated("queue key %v does not match waiter (converting token %d)", w.key, w.convert)
	}
	s, _ := cow.Get(&e.sessions, w.session)
	if _, carries := cow.Get(&e.detector.carriers, w.id); w.inside != e.insideOf(s, w) || carries != s.carries(w.owner) {
		return violated("stale owner state: inside=%d, carrier=%v", w.inside, carries)
	}
	for _, o := range s.outers() {
		if inner, found := cow.Get(&e.inner, innerKey{o, w.id}); !found || inner != w {
			return violated("owner %d of session %d is missing from the nested waiter index", o.Owner, o.Session)
		}
	}
	for _, p := range w.places {
		l, found := cow.Get(&e.locks, p.path)
		if !found || l.line == nil {
			return violated("lock %q has no queue", p.path)
		}
		if queued, found := queue.Get(&l.line.waiters, w.key); !found || queued != w {
			return violated("waiter is not queued at %q", p.path)
		}
		if _, special := cow.Get(&l.line.ranks.special, specialKey{p.mode, w.key}); special == w.plainAt(p.path) {
			return violated("wrong ranks entry at %q: special=%v", p.path, special)
		}
	}
	if !slices.Contains(w.places, w.stuck) {
		return violated("waiter is blocked at unknown place %v", w.stuck)
	}
	l, _ := cow.Get(&e.locks, w.stuck.path)
	if w.class != e.classOf(w, l, w.stuck.mode) {
		return violated("waiter blocked at %v has wrong class %v", w.stuck, w.class)
	}
	if at, found := cow.Get(&l.line.stuck.line(w.class).tree, w.key); !found || at != w {
		return violated("waiter is missing from the stuck index at %v", w.stuck)
	}
	if !w.parked && e.fit(s, w) && e.admits(l, s, w, w.stuck.mode) && cow.Len(&e.ready) == 0 {
		return violated("waiter is no longer blocked at %v", w.stuck)
	}
	return nil
}

// waitersOfTheLiving checks that every waiter has a session.
func waitersOfTheLiving(e *Engine, w *waiter) error {
	if _, found := cow.Get(&e.sessions, w.session); !found || w.owner == 0 {
		return violated("session %d, owner %d", w.session, w.owner)
	}
	if w.id == 0 || w.id > e.lastWaiter || w.deadline != 0 && w.deadline < w.sinceTime {
		return violated("the last waiter is %d; deadline %d, since %d", e.lastWaiter, w.deadline, w.sinceTime)
	}
	return nil
}

// waiterNotFromTheFuture checks that a waiter's position and timestamp are not ahead of the last entry.
func waiterNotFromTheFuture(e *Engine, w *waiter) error {
	if w.since.Index > e.index || w.sinceTime > e.time || w.age > e.lastAge || w.age == 0 {
		return violated("queued at %v, %d, age %d", w.since, w.sinceTime, w.age)
	}
	return nil
}

// waitDeadlineIndexed checks that a waiter's timeout is in the deadline index.
func waitDeadlineIndexed(e *Engine, w *waiter) error {
	if w.deadline == 0 {
		return nil
	}
	if item, found := cow.Get(&e.due, dueKey{w.deadline, w.since}); !found || item.waiter != w {
		return violated("wait deadline is not indexed")
	}
	return nil
}

// pendingChecksHaveWaiters checks that every pending deadlock check refers to a waiter from the same principal.
func pendingChecksHaveWaiters(e *Engine) error {
	for d, r := range cow.All(&e.pendingChecks) {
		w := e.nextWait(d.EnclosingOwner, 1)
		if _, ordered := cow.Get(&e.detector.checkOrder, checkKey{d, r.next}); w == nil || !ordered || !r.valid(&e.state) {
			return violated("owner %d of session %d has a pending check from %+v", d.Owner, d.Session, r)
		}
		if s, lives := cow.Get(&e.sessions, w.session); !lives || s.client.Principal != d.principal {
			return violated("waiter %d has a pending check for %q", w.id, d.principal)
		}
	}
	return nil
}
