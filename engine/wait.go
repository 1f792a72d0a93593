package engine

import (
	"lockstep/engine/cow"
	"lockstep/engine/fingerprint"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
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
	s.user.RequestedLocks -= uint32(len(w.requested))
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

// queueAgain adds a request to its queues and indexes. It does not record which lock is blocking the request.
func (e *Engine) queueAgain(s *session, w *waiter) {
	e.buffers.encoded = appendWaiter(e.buffers.encoded[:0], w)
	w.sum = fingerprint.Of(seedWaiter, e.buffers.encoded)
	e.digest.sum += w.sum
	for _, p := range w.places {
		l := e.lockAt(p.path)
		l.enter(e.generation, w, p.mode)
		if w.wanted(p.path) != nil {
			e.countLockIfNewlyUsed(l)
		}
	}
	cow.Insert(&e.waiting, e.generation, w.id, w)
	e.indexWaiter(s, w)
}

// enter adds a request to the lock's queue. l must be writable.
func (l *lock) enter(generation uint64, w *waiter, m Mode) {
	if l.line == nil {
		l.line = newLine()
	}
	queue.Enter(&l.line.waiters, generation, w.key, m, w)
	if want := w.wanted(l.path); want != nil {
		l.line.wanted++
		l.of = want.TotalPermits
	}
	l.line.ranks.enter(w, l.path, m)
}

// indexWaiter adds a queued request to the session and engine indexes.
func (e *Engine) indexWaiter(s *session, w *waiter) {
	cow.Insert(&s.growing().waits, e.generation, w.id, w)
	cow.Insert(&s.own.asking, e.generation, w.owner, w)
	cow.Insert(&s.own.asked, e.generation, w.sequence, w)
	s.countWaiter(w, 1)
	if s.carries(w.owner) {
		cow.Insert(&e.detector.carriers, 0, w.id, w)
	}
	for _, o := range s.outers() {
		cow.Insert(&e.inner, e.generation, innerKey{o, w.id}, w)
	}
	s.waiters++
	s.wanted += uint32(len(w.requested))
	s.user.Waiters++
	s.user.RequestedLocks += uint32(len(w.requested))
	e.charge(s.user, totalShare(w.requested), w.memory())
	e.waiters++
	if w.deadline != 0 {
		cow.Insert(&e.due, 0, dueKey{w.deadline, w.since}, dueItem{kind: dueWait, waiter: w})
	}
}

// cancel cancels a request, which may be waiting, already complete or not yet received.
func (e *Engine) cancel(s *session, c *Cancel) Result {
	if w, waits := cow.Get(&s.own.asked, c.TargetSequence); waits {
		e.endWait(w, EndCancelled)
		return &Cancelled{Outcome: Withdrawn, Position: e.position()}
	}
	for _, o := range s.endedWaits {
		if o.Sequence == c.TargetSequence {
			return e.tooLate(s, o.Token, o.Token+MaxLocksAtOnce-1, o.Waiter)
		}
	}
	if c.TargetSequence <= s.ackedThrough {
		return e.reject(ReasonSequenceAcknowledged)
	}
	if i, found := s.findReply(c.TargetSequence); found {
		return e.cancelAnswered(s, s.replies[i].result)
	}
	if c.TargetSequence > s.ackedThrough+ReplyWindow {
		return e.reject(ReasonSequenceTooHigh)
	}
	testprobe.Reached(testprobe.EngineCancelledBeforeItCame)
	e.keep(s, c.TargetSequence, anyRequest, e.reject(ReasonCancelled))
	return &Cancelled{Outcome: NeverExecuted, Position: e.position()}
}

// cancelAnswered handles the cancellation of a request that has already completed.
func (e *Engine) cancelAnswered(s *session, response Result) Result {
	switch response := response.(type) {
	case *Granted:
		return e.tooLate(s, response.Grant.Token, response.Grant.Token+Token(len(response.AdditionalGrants)), response.Grant.Waiter)
	case *Rejected:
		if response.Reason == ReasonCancelled {
			return &Cancelled{Outcome: NeverExecuted, Position: e.position()}
		}
	}
	return &Cancelled{Outcome: WasEnded, Position: e.position()}
}

// tooLate builds the Cancelled response for a completed request, listing any grants that it still holds. Those
// grants have tokens from first to last and the given waiter ID. first is 0 if the request was never granted.
func (e *Engine) tooLate(s *session, first, last Token, of WaiterID) Result {
	response := &Cancelled{Outcome: WasEnded, Position: e.position()}
	if first != 0 {
		response.Outcome = WasLost
	}
	for token, path := range s.grantsFrom(first) {
		if token > last {
			break
		}
		l, _ := e.findLock(path)
		g, _ := l.holders.get(token)
		switch grant := l.holder(g); {
		case grant.Waiter != of: // belongs to another request, or was converted
		case response.Outcome == WasGranted:
			response.AdditionalGrants = append(response.AdditionalGrants, grant)
		default:
			testprobe.Reached(testprobe.EngineCancelledTooLate)
			response.Outcome, response.Grant = WasGranted, grant
			if grant.ExpiresAt != 0 {
				response.HoldRemaining = max(0, grant.ExpiresAt.Sub(e.time))
			}
		}
	}
	if len(response.AdditionalGrants) > 0 {
		testprobe.Reached(testprobe.EngineCancelledSeveralTooLate)
	}
	return response
}
