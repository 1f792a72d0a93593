package engine

import (
	"slices"
	"time"

	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// acquireLocks grants, queues or rejects a request. The request needs a slot in the queue of each requested
// lock and, if hierarchy is on, of each ancestor. It is granted when no slot is blocked by a
// conflicting grant, lock delay or earlier waiter. An owner is a lock holder within a session, and a
// lock delay keeps a lock unavailable for a while after its holder is lost.
//
// Each log entry processes a limited number of deadlines, so some may have passed without being processed
// yet. Until then, expired grants and lock delays continue to block requests, and timed-out waiters
// stay queued but are never granted. A deadline can therefore take effect late, but never early.
func (e *Engine) acquireLocks(s *session, c *Acquire) Result {
	if s.isOwnerWaiting(c.Owner) {
		return e.reject(ReasonAlreadyWaiting)
	}
	w := &e.buffers.candidateWaiter // describes the request even if it never waits; startWait copies it
	*w = waiter{
		session: s.id, owner: c.Owner, sequence: c.Sequence, holdLimit: c.Hold, lockDelay: c.LockDelay,
		persistent: c.Persistent, priority: c.Priority, requestedLocks: c.appendRequestedLocks(w.requestedLocks[:0]),
		queueSlots: w.queueSlots, source: c.Source,
	}
	for i := range w.requestedLocks {
		l, g, isHeld := e.findOwnerGrant(s, c.Owner, w.requestedLocks[i].Path)
		if !isHeld {
			continue
		}
		switch isExpired := logtime.HasPassed(g.extras().expiresAt, e.logTime); {
		case isExpired:
			// Wait for the expired grant to be removed regardless of mode, because an owner cannot have two grants
			// on the same lock.
			testprobe.Reached(testprobe.EngineBlockedByOwnExpiredGrant)
			w.overlappingOwnGrants = 1 // any nonzero count makes firstBlockedQueueSlot look for that grant
		case len(w.requestedLocks) == 1:
			return e.reenterGrant(s, l, g, &w.requestedLocks[0])
		default:
			return e.reject(ReasonConversionRequired)
		}
	}
	if rejection := e.checkPermitsAndOrder(s, w); rejection != nil {
		return rejection
	}
	w.ownerAge = e.assignOwnerAge(s, c.Owner) // a sequence number; deadlock schemes favor older (lower) owners
	w.queueSlots = e.appendQueueSlots(w.queueSlots[:0], w.requestedLocks)
	if len(w.queueSlots) > MaxQueueSlots {
		rejection := e.rejectExhausted(limitQueueSlots)
		rejection.RetryAfter = 0 // retrying will not help
		return rejection
	}
	w.queueKey = e.initDeadlineAndQueueKey(w, c.Wait)

	blockedSlot, blocked := e.firstBlockedQueueSlot(s, w)
	if blocked {
		// An owner does not conflict with itself. Count its own grants only now, because most requests
		// are not blocked.
		w.overlappingOwnGrants = e.countOverlappingOwnGrants(s, w)
		if w.overlappingOwnGrants > 0 {
			blockedSlot, blocked = e.firstBlockedQueueSlot(s, w)
		}
	}
	if blocked && c.Wait == NoWait {
		return e.rejectLockHeld(w)
	}
	if rejection := e.checkCapacity(s, w, blocked); rejection != nil {
		return rejection
	}
	if blocked {
		return e.startWait(s, w, blockedSlot, c.Wait)
	}
	return e.grantImmediately(s, w)
}

// appendRequestedLocks appends every requested lock to dst, in path order.
func (cmd *Acquire) appendRequestedLocks(dst []LockRequest) []LockRequest {
	return append(append(dst, LockRequest{cmd.Path, cmd.Mode, cmd.Permits, cmd.TotalPermits}), cmd.AdditionalLocks...)
}

func (e *Engine) grantImmediately(s *session, w *waiter) Result {
	return e.newGrantsResponse(w, e.issueGrants(s, w))
}

// newGrantsResponse builds the response for newly issued grants whose fencing tokens are
// consecutive and start at first.
func (e *Engine) newGrantsResponse(w *waiter, first Token) Result {
	response := &Granted{HoldRemaining: w.holdLimit, Position: e.position()}
	if len(w.requestedLocks) > 1 {
		testprobe.Reached(testprobe.EngineGrantedMultiLockRequest)
	}
	for i := range w.requestedLocks {
		l, _ := e.findLock(w.requestedLocks[i].Path)
		g, _ := l.holders.get(first + Token(i))
		if l.queue != nil && cow.Len(&l.queue.lockDelays) > 0 {
			testprobe.Reached(testprobe.EngineGrantedDuringLockDelay)
		}
		if i == 0 {
			response.Grant = l.exportGrant(g)
		} else {
			response.AdditionalGrants = append(response.AdditionalGrants, l.exportGrant(g))
		}
	}
	return response
}

func (e *Engine) findOwnerGrant(s *session, owner OwnerID, path string) (l *lock, g *grant, held bool) {
	token, held := s.findOwnerToken(owner, path)
	if !held {
		return nil, nil, false
	}
	l, _ = e.findLock(path)
	g, held = l.holders.get(token)
	return l, g, held
}

func (e *Engine) reenterGrant(s *session, l *lock, g *grant, req *LockRequest) Result {
	if g.extras().revocationNumber != 0 { // the grant is being revoked
		return e.reject(ReasonRevoked)
	}
	if g.mode != req.Mode || g.extras().permits != req.Permits || l.totalPermits != req.TotalPermits {
		return e.reject(ReasonConversionRequired)
	}
	if g.holdCount >= MaxHoldCount {
		return e.rejectExhausted(limitHoldCount)
	}
	testprobe.Reached(testprobe.EngineReentrantAcquire)
	l = e.mutableLock(l)
	g = l.holders.updateGrant(e.viewGeneration, g.token, func(g *grant) { g.holdCount++ })
	s.lastGrantChange = e.emitEvent(Event{
		Kind: EventReentered, Path: l.path, Session: s.id, Owner: g.owner, Mode: g.mode, Token: g.token, HoldCount: g.holdCount,
	})
	return e.grantResponse(l, g)
}

// checkPermitsAndOrder rejects a request that uses the wrong semaphore size or violates the namespace's lock
// ordering. These checks apply even if the lock is available.
func (e *Engine) checkPermitsAndOrder(s *session, w *waiter) Result {
	for i := range w.requestedLocks {
		req := &w.requestedLocks[i]
		if l, found := e.findLock(req.Path); found && l.requestCount() > 0 && l.totalPermits != req.TotalPermits {
			testprobe.Reached(testprobe.EngineRejectedWrongSemaphoreSize)
			return e.reject(ReasonPermitsMismatch)
		}
		if e.effectiveRules(req.Path).DeadlockScheme == SchemeOrdered && s.holdsLockOrderedAfter(w.owner, req.Path) {
			testprobe.Reached(testprobe.EngineRejectedLockOrderViolation)
			return e.reject(ReasonLockOrder)
		}
	}
	return nil
}

// initDeadlineAndQueueKey sets a new request's deadline and returns the queue key that it would have if
// it were queued now. The key determines which waiters are ahead of it.
func (e *Engine) initDeadlineAndQueueKey(w *waiter, timeout WaitTimeout) queue.Key {
	if timeout > 0 {
		w.deadline = logtime.Add(e.logTime, time.Duration(timeout))
	}
	return e.queueKey(w, w.queueAttributes(e.appliedIndex, e.logTime, e.lastWaiterID+1))
}

// queueKey computes a queue key from the current rules and drain state. A drain empties a range of paths
// so that it can move to another cluster. Owners that hold locks in the range go first, so that they
// can finish and release them.
func (e *Engine) queueKey(w *waiter, a queue.RequestAttributes) queue.Key {
	r, policy := e.queuePolicyFor(w)
	key := policy.Key(a, r.AgingStep, r.Seed)
	key.HoldsDrainingLock = e.holdsDrainingLock(w.session, w.owner) && e.isAffectedByDrain(w)
	return key
}

// queuePolicyFor returns the rules and the policy that determine a request's queue position. A request
// for locks with different rules falls back to FIFO order in every queue.
func (st *state) queuePolicyFor(w *waiter) (*pathRules, QueuePolicy) {
	r := st.effectiveRules(w.requestedLocks[0].Path)
	for i := range w.requestedLocks[1:] {
		if st.effectiveRules(w.requestedLocks[i+1].Path) != r {
			return r, PolicyFIFO
		}
	}
	return r, r.Policy
}

func (w *waiter) queueAttributes(index uint64, since LogTime, id WaiterID) queue.RequestAttributes {
	return queue.RequestAttributes{
		LogIndex: index, WaiterID: uint64(id), QueuedAt: int64(since), Deadline: int64(w.deadline), Priority: w.priority,
	}
}

// rejectLockHeld rejects a request that may not wait, and names a conflicting holder if there is one.
func (e *Engine) rejectLockHeld(w *waiter) Result {
	rejection := e.reject(ReasonHeld)
	rejection.Holder = e.firstBlockingGrant(w)
	return rejection
}

func (e *Engine) firstBlockingGrant(w *waiter) (first *Grant) {
	e.forEachBlocker(w, func(candidate blocker) bool {
		if candidate.grant != nil {
			holder := candidate.lock.exportGrant(candidate.grant)
			first = &holder
		}
		return candidate.grant == nil // continue past waiters, and stop at the first holder
	})
	return first
}

// startWait queues a blocked request and applies the namespace's deadlock scheme, which may reject it.
// blockedQueueSlot is an index into w.queueSlots.
//
// Wait-die rejects a request that would wait for an older owner. Wound-wait preempts the younger
// owners that block it.
func (e *Engine) startWait(s *session, w *waiter, blockedSlot int, timeout WaitTimeout) Result {
	scheme := e.effectiveRules(w.firstPath()).DeadlockScheme
	if scheme == SchemeWaitDie && e.isBlockedByOlderOwner(w) {
		testprobe.Reached(testprobe.EngineWaitDieRejected)
		s.saveVictimAge(w.owner, w.ownerAge) // a retry keeps this age, so the owner cannot starve
		rejection := e.reject(ReasonWaitDie)
		rejection.OwnerAge = w.ownerAge
		return rejection
	}
	queued := *w // w is a reused buffer
	queued.requestedLocks, queued.queueSlots = slices.Clone(w.requestedLocks), slices.Clone(w.queueSlots)
	e.enqueueWaiter(s, &queued, blockedSlot, timeout)
	// Preemption or deadlock detection may end the wait at once. The client then gets the outcome as
	// its response. woundYoungerBlockers returns false if the wait has ended.
	if scheme == SchemeWoundWait && !e.woundYoungerBlockers(&queued) {
		return e.waitOutcomeToResponse(&queued, nil)
	}
	if scheme.detectsDeadlocks() {
		result := e.breakDeadlock(&queued, deadlockSearchInline)
		if _, waits := cow.Get(&e.waitersByID, queued.id); !waits {
			return e.waitOutcomeToResponse(&queued, result.deadlock.Links)
		}
		if !result.isConclusive { // the search ran out of budget
			e.deadlockDetector.deferCheck(s, &queued)
		}
	}
	l, _ := e.findLock(queued.firstPath())
	return &Queued{Waiter: queued.id, Position: e.position(), WaitersAhead: uint32(queue.CountAhead(&l.queue.waiters, queued.queueKey))}
}

// enqueueWaiter assigns a WaiterID to a request and adds it to the queues.
func (e *Engine) enqueueWaiter(s *session, w *waiter, blockedSlot int, timeout WaitTimeout) {
	e.lastWaiterID++
	w.id = e.lastWaiterID
	w.queuedAt = e.logTime
	w.deadline = 0
	if timeout != WaitForever {
		w.deadline = logtime.Add(e.logTime, time.Duration(timeout))
	}
	w.queuedPosition = e.emitWaitEvents(s, w, Event{Kind: EventQueued, ExpiresAt: w.deadline})
	e.insertWaiter(s, w)
	e.markBlocked(w, blockedSlot)
}
