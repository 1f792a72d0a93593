package engine

import (
	"slices"
	"time"

	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// acquire grants, queues or rejects a request. The request needs a slot in the queue of each requested
// lock and, if hierarchy is on, of each ancestor. It is granted when no slot is blocked by a
// conflicting grant, lock delay or earlier waiter.
//
// Each entry processes a limited number of deadlines, so some may have passed without being processed
// yet. Until then, expired grants and lock delays continue to block requests, and timed-out waiters
// stay queued but are never granted. A deadline can therefore take effect late, but never early.
func (e *Engine) acquire(s *session, c *Acquire) Result {
	if s.asks(c.Owner) {
		return e.reject(ReasonAlreadyWaiting)
	}
	w := &e.buffers.request
	*w = waiter{
		session: s.id, owner: c.Owner, sequence: c.Sequence, hold: c.Hold, delay: c.LockDelay,
		persistent: c.Persistent, priority: c.Priority, requested: c.appendRequested(w.requested[:0]), places: w.places, source: c.Source,
	}
	for i := range w.requested {
		l, g, held := e.heldBy(s, c.Owner, w.requested[i].Path)
		if !held {
			continue
		}
		switch overdue := logtime.Passed(g.terms().until, e.time); {
		case overdue:
			// Wait for the expired grant to be removed regardless of mode, because an owner cannot have two grants
			// on the same lock.
			testprobe.Reached(testprobe.EngineMetItsOwnOverdueGrant)
			w.inside = 1
		case len(w.requested) == 1:
			return e.reenter(s, l, g, &w.requested[0])
		default:
			return e.reject(ReasonConversionRequired)
		}
	}
	if rejection := e.checkRules(s, w); rejection != nil {
		return rejection
	}
	w.age = e.ageOf(s, c.Owner)
	w.places = e.places(w.places[:0], w.requested)
	if len(w.places) > MaxPlaces {
		rejection := e.exhausted(limitPlaces)
		rejection.RetryAfter = 0 // retrying will not help
		return rejection
	}
	w.key = e.keyOf(w, c.Wait)

	slot, blocked := e.firstBlockedSlot(s, w)
	if blocked {
		// An owner does not conflict with itself. Count its own grants only now, because most requests
		// are not blocked.
		w.inside = e.insideOf(s, w)
		if w.inside > 0 {
			slot, blocked = e.firstBlockedSlot(s, w)
		}
	}
	if blocked && c.Wait == NoWait {
		return e.held(w)
	}
	if rejection := e.checkCapacity(s, w, blocked); rejection != nil {
		return rejection
	}
	if blocked {
		return e.wait(s, w, slot, c.Wait)
	}
	return e.grantNow(s, w)
}

// appendRequested appends every requested lock to dst, in path order.
func (c *Acquire) appendRequested(dst []LockRequest) []LockRequest {
	return append(append(dst, LockRequest{c.Path, c.Mode, c.Permits, c.TotalPermits}), c.AdditionalLocks...)
}

// grantNow grants a request that did not have to wait.
func (e *Engine) grantNow(s *session, w *waiter) Result {
	return e.grantedResponse(w, e.give(s, w))
}

// grantedResponse builds the response for newly issued grants whose tokens start at first.
func (e *Engine) grantedResponse(w *waiter, first Token) Result {
	response := &Granted{HoldRemaining: w.hold, Position: e.position()}
	if len(w.requested) > 1 {
		testprobe.Reached(testprobe.EngineGrantedSeveralAtOnce)
	}
	for i := range w.requested {
		l, _ := e.findLock(w.requested[i].Path)
		g, _ := l.holders.get(first + Token(i))
		if l.line != nil && cow.Len(&l.line.lockDelays) > 0 {
			testprobe.Reached(testprobe.EngineGrantedBesideALockDelay)
		}
		if i == 0 {
			response.Grant = l.holder(g)
		} else {
			response.AdditionalGrants = append(response.AdditionalGrants, l.holder(g))
		}
	}
	return response
}

// heldBy finds an owner's grant on a lock.
func (e *Engine) heldBy(s *session, owner OwnerID, path string) (l *lock, g *grant, held bool) {
	token, held := s.holds(owner, path)
	if !held {
		return nil, nil, false
	}
	l, _ = e.findLock(path)
	g, held = l.holders.get(token)
	return l, g, held
}

// reenter handles a reentrant acquisition of an existing grant.
func (e *Engine) reenter(s *session, l *lock, g *grant, want *LockRequest) Result {
	if g.terms().revocation != 0 {
		return e.reject(ReasonRevoked)
	}
	if g.mode != want.Mode || g.terms().permits != want.Permits || l.of != want.TotalPermits {
		return e.reject(ReasonConversionRequired)
	}
	if g.count >= MaxCount {
		return e.exhausted(limitCount)
	}
	testprobe.Reached(testprobe.EngineReentered)
	l = e.touchLock(l)
	g = l.holders.change(e.generation, g.token, func(g *grant) { g.count++ })
	s.grantsChanged = e.emit(Event{
		Kind: EventReentered, Path: l.path, Session: s.id, Owner: g.owner, Mode: g.mode, Token: g.token, HoldCount: g.count,
	})
	return e.present(l, g)
}

// checkRules rejects a request that uses the wrong semaphore size or violates the namespace's lock
// ordering. These checks apply even if the lock is available.
func (e *Engine) checkRules(s *session, w *waiter) Result {
	for i := range w.requested {
		want := &w.requested[i]
		if l, found := e.findLock(want.Path); found && l.requests() > 0 && l.of != want.TotalPermits {
			testprobe.Reached(testprobe.EngineRejectedOtherPermits)
			return e.reject(ReasonPermitsMismatch)
		}
		if e.rulesOf(want.Path).DeadlockScheme == Ordered && s.holdsBehind(w.owner, want.Path) {
			testprobe.Reached(testprobe.EngineRejectedOutOfOrder)
			return e.reject(ReasonLockOrder)
		}
	}
	return nil
}

// keyOf sets a new request's deadline and computes its queue key. A request for locks with different
// rules falls back to FIFO order in every queue.
func (e *Engine) keyOf(w *waiter, wait Waiting) queue.Key {
	if wait > 0 {
		w.deadline = logtime.Add(e.time, time.Duration(wait))
	}
	return e.keyFor(w, w.arrival(e.index, e.time, e.lastWaiter+1))
}

// keyFor computes a queue key from the current rules and drain state.
func (e *Engine) keyFor(w *waiter, a queue.Arrival) queue.Key {
	r, policy := e.orderOf(w)
	key := policy.Key(a, r.AgingStep, r.Seed)
	key.Nested = e.nestedInDrain(w.session, w.owner) && e.affectedByDrain(w)
	return key
}

// orderOf returns the rules and the policy that determine a request's queue position.
func (st *state) orderOf(w *waiter) (*rules, Policy) {
	r := st.rulesOf(w.requested[0].Path)
	for i := range w.requested[1:] {
		if st.rulesOf(w.requested[i+1].Path) != r {
			return r, FIFO
		}
	}
	return r, r.Policy
}

// arrival returns the request attributes that queue policies use.
func (w *waiter) arrival(index uint64, since LogTime, id WaiterID) queue.Arrival {
	return queue.Arrival{Index: index, Waiter: uint64(id), Since: int64(since), Deadline: int64(w.deadline), Priority: w.priority}
}

// held rejects a non-blocking request. The rejection includes a conflicting holder if there is one.
func (e *Engine) held(w *waiter) Result {
	rejection := e.reject(ReasonHeld)
	rejection.Holder = e.holderBlockers(w)
	return rejection
}

// holderBlockers returns the first grant that blocks w, or nil if there is none.
func (e *Engine) holderBlockers(w *waiter) (first *Grant) {
	e.obstacles(w, func(o blocker) bool {
		if o.grant != nil {
			holder := o.lock.holder(o.grant)
			first = &holder
		}
		return o.grant == nil
	})
	return first
}

// wait queues a blocked request and applies the namespace's deadlock scheme, which may reject it.
// slot is the index of a blocked slot.
func (e *Engine) wait(s *session, w *waiter, slot int, wait Waiting) Result {
	scheme := e.rulesOf(w.path()).DeadlockScheme
	if scheme == WaitDie && e.blockedByOlder(w) {
		testprobe.Reached(testprobe.EngineLetAnElderGoFirst)
		s.keepAge(w.owner, w.age)
		rejection := e.reject(ReasonWaitDie)
		rejection.OwnerAge = w.age
		return rejection
	}
	q := *w // w is a reused buffer
	q.requested, q.places = slices.Clone(w.requested), slices.Clone(w.places)
	e.enqueue(s, &q, slot, wait)
	// Preemption or deadlock detection may end the wait at once. The client then gets the outcome as
	// its response.
	if scheme == WoundWait && !e.wound(&q) {
		return e.respondInstead(&q, nil)
	}
	if scheme.detects() {
		result := e.breakDeadlock(&q, searchInline)
		if _, waits := cow.Get(&e.waiting, q.id); !waits {
			return e.respondInstead(&q, result.deadlock.Links)
		}
		if !result.isConclusive {
			e.detector.deferCheck(s, &q)
		}
	}
	l, _ := e.findLock(q.path())
	return &Queued{Waiter: q.id, Position: e.position(), WaitersAhead: uint32(queue.Ahead(&l.line.waiters, q.key))}
}

// enqueue assigns a WaiterID to a request and adds it to the queues.
func (e *Engine) enqueue(s *session, w *waiter, slot int, wait Waiting) {
	e.lastWaiter++
	w.id = e.lastWaiter
	w.sinceTime = e.time
	w.deadline = 0
	if wait != WaitForever {
		w.deadline = logtime.Add(e.time, time.Duration(wait))
	}
	w.since = e.emitWait(s, w, Event{Kind: EventQueued, ExpiresAt: w.deadline})
	e.queueAgain(s, w)
	e.stick(w, slot)
}
