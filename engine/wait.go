package engine

import (
	"lockstep/engine/cow"
	"lockstep/engine/queue"
)

// emitWait fills in ev from w and emits it once per requested lock. It returns the first event's position.
func (es *entryState) emitWait(s *session, w *waiter, ev Event) (first Position) {
	ev.Session = s.id
	ev.Client = s.client
	ev.Owner = w.owner
	ev.Waiter = w.id
	ev.Sequence = w.sequence
	ev.Token = w.convert
	ev.Source = w.source
	for i, want := range w.requested {
		ev.Path = want.Path
		ev.Mode = want.Mode
		ev.Permits = want.Permits
		ev.IsAdditionalLock = i > 0
		at := es.emit(ev)
		if i == 0 {
			first = at
		}
	}
	return first
}

// dequeue removes a waiter from all queues and indexes, and returns its writable session.
func (e *Engine) dequeue(w *waiter) *session {
	e.unstick(w)
	for _, p := range w.places {
		l, _ := e.findLock(p.path)
		l = e.touchLock(l)
		queue.Leave(&l.line.waiters, e.generation, w.key)
		if w.wanted(p.path) != nil {
			l.line.wanted--
			l.unbind()
			e.uncountLockIfUnused(l)
		}
		l.line.ranks.leave(w, p.path, p.mode)
	}
	e.digest.sum -= w.sum
	cow.Delete(&e.waiting, e.generation, w.id)
	if _, ready := cow.Get(&e.ready, w.key); ready {
		cow.Delete(&e.ready, 0, w.key)
	}

	s, _ := cow.Get(&e.sessions, w.session)
	s = e.touchSession(s)
	cow.Delete(&s.own.waits, e.generation, w.id)
	cow.Delete(&s.own.asking, e.generation, w.owner)
	cow.Delete(&s.own.asked, e.generation, w.sequence)
	s.countWaiter(w, -1)
	if _, carries := cow.Get(&e.detector.carriers, w.id); carries {
		cow.Delete(&e.detector.carriers, 0, w.id)
	}
	for _, o := range s.outers() {
		cow.Delete(&e.inner, e.generation, innerKey{o, w.id})
	}
	s.waiters--
	s.wanted -= uint32(len(w.requested))
	s.user.Waiters--
	s.user.Wanted -= uint32(len(w.requested))
	e.charge(s.user, -totalShare(w.requested), -w.memory())
	e.waiters--
	if w.deadline != 0 {
		cow.Delete(&e.due, 0, dueKey{w.deadline, w.since})
	}
	return s
}

// endWait removes a waiter and grants any requests that it was blocking.
func (e *Engine) endWait(w *waiter, reason EndReason) {
	e.loseWait(w, reason)
	e.settle()
}

// loseWait is like endWait, but leaves it to the caller to call settle.
func (e *Engine) loseWait(w *waiter, reason EndReason) {
	s := e.dequeue(w)
	e.detector.dropPendingChecks(s, w)
	at := e.emitWait(s, w, Event{Kind: EventWaitEnded, Reason: reason, OwnerAge: reason.ageAfter(w.age), StartedAt: w.sinceTime})
	e.noteLoss(s, reason)
	if s.state != SessionExpired {
		e.conclude(s, WaitOutcome{Waiter: w.id, Sequence: w.sequence, Reason: reason, Position: at, OwnerAge: reason.ageAfter(w.age)})
		if reason.keepsAge() {
			s.keepAge(w.owner, w.age)
		}
	}
	for _, p := range w.places {
		l, _ := e.findLock(p.path)
		e.touch(l)
	}
}
