package engine

import (
	"lockstep/engine/cow"
	"lockstep/engine/fingerprint"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// emitWaitEvents fills in ev from w and emits it once per requested lock. It returns the first event's position.
func (tx *applyContext) emitWaitEvents(s *session, w *waiter, ev Event) (first Position) {
	ev.Session = s.id
	ev.Client = s.client
	ev.Owner = w.owner
	ev.Waiter = w.id
	ev.Sequence = w.sequence
	ev.Token = w.convertingToken
	ev.Source = w.source
	for i, req := range w.requestedLocks {
		ev.Path = req.Path
		ev.Mode = req.Mode
		ev.Permits = req.Permits
		ev.IsAdditionalLock = i > 0
		position := tx.emitEvent(ev)
		if i == 0 {
			first = position
		}
	}
	return first
}

// dequeueWaiter removes a waiter from all queues and indexes, and returns its writable session.
func (e *Engine) dequeueWaiter(w *waiter) *session {
	e.unmarkBlocked(w)
	for _, p := range w.queueSlots {
		l, _ := e.findLock(p.path)
		l = e.mutableLock(l)
		queue.Remove(&l.queue.waiters, e.viewGeneration, w.queueKey)
		if w.lockRequestFor(p.path) != nil {
			l.queue.directWaiterCount--
			l.resetPermitsIfUnused()
			e.uncountLockIfUnused(l)
		}
		l.queue.deadlockIndex.removeWaiter(w, p.path, p.mode)
	}
	e.digest.fingerprintSum -= w.fingerprintInDigest
	cow.Delete(&e.waitersByID, e.viewGeneration, w.id)
	if _, ready := cow.Get(&e.grantableWaiters, w.queueKey); ready {
		cow.Delete(&e.grantableWaiters, 0, w.queueKey)
	}

	s, _ := cow.Get(&e.sessions, w.session)
	s = e.mutableSession(s)
	cow.Delete(&s.index.waitersByID, e.viewGeneration, w.id)
	cow.Delete(&s.index.waitersByOwner, e.viewGeneration, w.owner)
	cow.Delete(&s.index.waitersBySequence, e.viewGeneration, w.sequence)
	s.adjustWaiterCounts(w, -1)
	if _, carries := cow.Get(&e.deadlockDetector.waitersHoldingLocks, w.id); carries {
		cow.Delete(&e.deadlockDetector.waitersHoldingLocks, 0, w.id)
	}
	for _, o := range s.enclosingOwners() {
		cow.Delete(&e.nestedWaiters, e.viewGeneration, nestedWaiterKey{o, w.id})
	}
	s.waiterCount--
	s.requestedLockCount -= uint32(len(w.requestedLocks))
	s.usage.Waiters--
	s.usage.RequestedLocks -= uint32(len(w.requestedLocks))
	e.chargeUsage(s.usage, -totalLockWeight(w.requestedLocks), -w.memoryBytes())
	e.waiterCount--
	if w.deadline != 0 {
		cow.Delete(&e.deadlines, 0, deadlineKey{w.deadline, w.queuedPosition})
	}
	return s
}

func (e *Engine) endWaitAndGrantNext(w *waiter, reason EndReason) {
	e.removeWaiter(w, reason)
	e.grantUnblockedWaiters()
}

// removeWaiter ends a wait. The caller must call grantUnblockedWaiters.
func (e *Engine) removeWaiter(w *waiter, reason EndReason) {
	s := e.dequeueWaiter(w)
	e.deadlockDetector.dropPendingChecks(s, w)
	position := e.emitWaitEvents(s, w,
		Event{Kind: EventWaitEnded, Reason: reason, OwnerAge: reason.ageIfVictim(w.ownerAge), StartedAt: w.queuedAt})
	e.recordLeaseLoss(s, reason)
	if s.state != SessionExpired {
		e.recordWaitOutcome(s, WaitOutcome{
			Waiter: w.id, Sequence: w.sequence, Reason: reason, Position: position, OwnerAge: reason.ageIfVictim(w.ownerAge),
		})
		if reason.isDeadlockVictim() {
			s.saveVictimAge(w.owner, w.ownerAge)
		}
	}
	for _, p := range w.queueSlots {
		l, _ := e.findLock(p.path)
		e.markLockChanged(l)
	}
}

// insertWaiter adds a request to its queues and indexes. It does not record which lock is blocking the request.
func (e *Engine) insertWaiter(s *session, w *waiter) {
	e.buffers.encodedBytes = appendWaiter(e.buffers.encodedBytes[:0], w)
	w.fingerprintInDigest = fingerprint.Of(hashSeedWaiter, e.buffers.encodedBytes)
	e.digest.fingerprintSum += w.fingerprintInDigest
	for _, p := range w.queueSlots {
		l := e.ensureMutableLock(p.path)
		l.addWaiter(e.viewGeneration, w, p.mode)
		if w.lockRequestFor(p.path) != nil {
			e.countLockIfNewlyUsed(l)
		}
	}
	cow.Insert(&e.waitersByID, e.viewGeneration, w.id, w)
	e.indexWaiter(s, w)
}

// addWaiter adds a request to the lock's queue. l must be writable.
func (l *lock) addWaiter(generation uint64, w *waiter, m Mode) {
	if l.queue == nil {
		l.queue = newWaitQueue()
	}
	queue.Insert(&l.queue.waiters, generation, w.queueKey, m, w)
	if req := w.lockRequestFor(l.path); req != nil {
		l.queue.directWaiterCount++
		l.totalPermits = req.TotalPermits
	}
	l.queue.deadlockIndex.addWaiter(w, l.path, m)
}

func (e *Engine) indexWaiter(s *session, w *waiter) {
	cow.Insert(&s.mutableIndex().waitersByID, e.viewGeneration, w.id, w)
	cow.Insert(&s.index.waitersByOwner, e.viewGeneration, w.owner, w)
	cow.Insert(&s.index.waitersBySequence, e.viewGeneration, w.sequence, w)
	s.adjustWaiterCounts(w, 1)
	if s.mayHoldLocks(w.owner) {
		cow.Insert(&e.deadlockDetector.waitersHoldingLocks, 0, w.id, w)
	}
	for _, o := range s.enclosingOwners() {
		cow.Insert(&e.nestedWaiters, e.viewGeneration, nestedWaiterKey{o, w.id}, w)
	}
	s.waiterCount++
	s.requestedLockCount += uint32(len(w.requestedLocks))
	s.usage.Waiters++
	s.usage.RequestedLocks += uint32(len(w.requestedLocks))
	e.chargeUsage(s.usage, totalLockWeight(w.requestedLocks), w.memoryBytes())
	e.waiterCount++
	if w.deadline != 0 {
		cow.Insert(&e.deadlines, 0, deadlineKey{w.deadline, w.queuedPosition}, deadlineItem{kind: deadlineWait, waiter: w})
	}
}

// cancelRequest cancels a request, which may be waiting, already complete or not yet received.
func (e *Engine) cancelRequest(s *session, c *Cancel) Result {
	if w, waits := cow.Get(&s.index.waitersBySequence, c.TargetSequence); waits {
		e.endWaitAndGrantNext(w, EndCancelled)
		return &Cancelled{Outcome: Withdrawn, Position: e.position()}
	}
	for _, o := range s.waitOutcomes {
		if o.Sequence == c.TargetSequence {
			return e.lateCancelResponse(s, o.Token, o.Token+MaxLocksPerRequest-1, o.Waiter)
		}
	}
	if c.TargetSequence <= s.ackedThrough {
		return e.reject(ReasonSequenceAcknowledged)
	}
	if i, found := s.findCachedResponse(c.TargetSequence); found {
		return e.cancelCompletedRequest(s, s.cachedResponses[i].result)
	}
	if c.TargetSequence > s.ackedThrough+ResponseWindow {
		return e.reject(ReasonSequenceTooHigh)
	}
	testprobe.Reached(testprobe.EngineCancelArrivedBeforeRequest)
	e.cacheResponse(s, c.TargetSequence, wildcardFingerprint, e.reject(ReasonCancelled))
	return &Cancelled{Outcome: NeverExecuted, Position: e.position()}
}

func (e *Engine) cancelCompletedRequest(s *session, response Result) Result {
	switch response := response.(type) {
	case *Granted:
		return e.lateCancelResponse(s, response.Grant.Token, response.Grant.Token+Token(len(response.AdditionalGrants)), response.Grant.Waiter)
	case *Rejected:
		if response.Reason == ReasonCancelled {
			return &Cancelled{Outcome: NeverExecuted, Position: e.position()}
		}
	}
	return &Cancelled{Outcome: WasEnded, Position: e.position()}
}

// lateCancelResponse builds the Cancelled response for a completed request, listing any grants that
// it still holds. Those grants have tokens from first to last and the given waiter ID. first is 0
// if the request was never granted.
func (e *Engine) lateCancelResponse(s *session, first, last Token, waiterID WaiterID) Result {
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
		switch grant := l.exportGrant(g); {
		case grant.Waiter != waiterID: // belongs to another request, or was converted
		case response.Outcome == WasGranted:
			response.AdditionalGrants = append(response.AdditionalGrants, grant)
		default:
			testprobe.Reached(testprobe.EngineCancelArrivedAfterGrant)
			response.Outcome, response.Grant = WasGranted, grant
			if grant.ExpiresAt != 0 {
				response.HoldRemaining = max(0, grant.ExpiresAt.Sub(e.logTime))
			}
		}
	}
	if len(response.AdditionalGrants) > 0 {
		testprobe.Reached(testprobe.EngineCancelAfterMultiLockGrant)
	}
	return response
}
