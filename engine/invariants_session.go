package engine

import (
	"maps"
	"slices"

	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/queue"
)

// checkSessionIndex checks that a session's indexes match the lock records.
func checkSessionIndex(e *Engine, s *session) error {
	inline := int(min(s.inlineGrantToken, 1))
	if int(s.grantCount) != inline+cow.Len(&s.index.pathsByToken) || int(s.waiterCount) != cow.Len(&s.index.waitersByID) {
		return violationf("%d grants and %d waiters, indexed %d and %d",
			s.grantCount, s.waiterCount, inline+cow.Len(&s.index.pathsByToken), cow.Len(&s.index.waitersByID))
	}
	for token, path := range s.grantsFrom(0) {
		l, found := e.findLock(path)
		if !found {
			return violationf("token %d on %q, which is free", token, path)
		}
		g, found := l.holders.get(token)
		if !found || g.session != s.id {
			return violationf("token %d does not hold %q", token, path)
		}
		if owned, found := s.findOwnerToken(g.owner, path); !found || owned != token {
			return violationf("token %d on %q is missing from the owner index", token, path)
		}
	}
	wanted, waitsByPath := 0, map[string]int{}
	for id, w := range cow.All(&s.index.waitersByID) {
		if queued, found := cow.Get(&e.waitersByID, id); !found || queued != w || w.session != s.id {
			return violationf("waiter %d is not queued for %q", id, w.firstPath())
		}
		if byOwner, found := cow.Get(&s.index.waitersByOwner, w.owner); !found || byOwner != w {
			return violationf("owner %d is not indexed as waiting for %q", w.owner, w.firstPath())
		}
		if bySequence, found := cow.Get(&s.index.waitersBySequence, w.sequence); !found || bySequence != w {
			return violationf("waiter %d is not indexed under sequence %d", w.id, w.sequence)
		}
		wanted += len(w.requestedLocks)
		for _, want := range w.requestedLocks {
			waitsByPath[want.Path]++
		}
	}
	if counted := maps.Collect(cow.All(&s.index.waiterCountByPath)); !maps.Equal(counted, waitsByPath) {
		return violationf("waiters by path are %v, counted %v", waitsByPath, counted)
	}
	if cow.Len(&s.index.waitersByOwner) != int(s.waiterCount) || cow.Len(&s.index.waitersBySequence) != int(s.waiterCount) ||
		inline+cow.Len(&s.index.tokensByOwner) != int(s.grantCount) || int(s.requestedLockCount) != wanted {
		return violationf("%d owners wait with %d waiters for %d of %d locks, and hold %d of %d grants",
			cow.Len(&s.index.waitersByOwner), s.waiterCount, wanted, s.requestedLockCount, inline+cow.Len(&s.index.tokensByOwner), s.grantCount)
	}
	return nil
}

// checkResponsesInWindow checks that cached responses have unique sequence numbers within the response window.
func checkResponsesInWindow(_ *Engine, s *session) error {
	before := s.ackedThrough
	for i := range s.cachedResponses {
		r := &s.cachedResponses[i]
		if r.sequence <= before || r.sequence > s.ackedThrough+ResponseWindow || r.sequence > s.lastSequence {
			return violationf("sequence %d after %d, acknowledged %d, last %d", r.sequence, before, s.ackedThrough, s.lastSequence)
		}
		before = r.sequence
	}
	if s.ackedThrough > MaxSequence || s.lastSequence > MaxSequence {
		return violationf("sequence %d, acknowledged %d", s.lastSequence, s.ackedThrough)
	}
	return nil
}

func checkWaitOutcomeOrder(e *Engine, s *session) error {
	before := Position{}
	for _, o := range s.waitOutcomes {
		granted := o.Token != 0 && o.Reason == 0
		if o.Position.Compare(before) <= 0 || !granted && (o.Token != 0 || o.Reason == 0) || o.Token > e.lastToken {
			return violationf("outcome of waiter %d at %v after %v: token %d, reason %d",
				o.Waiter, o.Position, before, o.Token, o.Reason)
		}
		before = o.Position
	}
	return nil
}

// checkSessionWellFormed checks that a session's TTL, grace period, unresponsive time and state are consistent.
func checkSessionWellFormed(e *Engine, s *session) error {
	if s.id == 0 || s.id > e.lastSessionID {
		return violationf("the last session is %d", e.lastSessionID)
	}
	if s.lease != nil {
		return nil
	}
	if s.ttl < MinTTL || s.ttl > MaxTTL || s.gracePeriod < logtime.MinGrace(s.ttl) || s.gracePeriod >= s.ttl || s.unresponsiveFor > s.ttl {
		return violationf("TTL %v, grace %v, silence %v", s.ttl, s.gracePeriod, s.unresponsiveFor)
	}
	switch s.state {
	case SessionAlive, SessionJeopardy:
		if (s.unresponsiveFor > 0) != (s.state == SessionJeopardy) || s.closedByClient {
			return violationf("state %d, silence %v, ended %v", s.state, s.unresponsiveFor, s.closedByClient)
		}
	case SessionExpired:
	default:
		return violationf("unknown state %d", s.state)
	}
	return nil
}

// checkSessionTimestamps checks that a session's positions and timestamps are not ahead of the last entry.
func checkSessionTimestamps(e *Engine, s *session) error {
	if s.openedPosition.Index > e.appliedIndex || s.openedAt > e.logTime || s.lastGrantChange.Index > e.appliedIndex {
		return violationf("opened %v at %d, grants changed %v", s.openedPosition, s.openedAt, s.lastGrantChange)
	}
	for _, saved := range s.victimAges {
		if saved.age == 0 || saved.age > e.lastOwnerAge {
			return violationf("owner %d has age %d, last assigned age is %d", saved.owner, saved.age, e.lastOwnerAge)
		}
	}
	if n := len(s.waitOutcomes); n > 0 && s.waitOutcomes[n-1].Position.Index > e.appliedIndex {
		return violationf("a wait ended at %v, but the last entry is %d", s.waitOutcomes[n-1].Position, e.appliedIndex)
	}
	return nil
}

func checkSessionLimits(e *Engine, s *session) error {
	if n := s.grantCount + s.requestedLockCount; n > e.limits.LocksPerSession {
		return violationf("%d holdings (maximum %d)", n, e.limits.LocksPerSession)
	}
	if n := int(s.waiterCount) + len(s.waitOutcomes); n > int(e.limits.WaitsPerSession) {
		return violationf("%d waits (maximum %d)", n, e.limits.WaitsPerSession)
	}
	if len(s.cachedResponses) > ResponseWindow {
		return violationf("%d replies", len(s.cachedResponses))
	}
	if len(s.victimAges) > MaxVictimAges {
		return violationf("%d ages", len(s.victimAges))
	}
	if len(s.client.Principal) > MaxPrincipalBytes || len(s.client.Label) > MaxLabelBytes {
		return violationf("principal of %d bytes, label of %d", len(s.client.Principal), len(s.client.Label))
	}
	if len(s.client.Host) > MaxHostBytes || len(s.client.Kind) > MaxClientKindBytes {
		return violationf("host of %d bytes, client kind of %d", len(s.client.Host), len(s.client.Kind))
	}
	return nil
}

// checkNoGrantableWaiter checks that no grantable request is left waiting.
func checkNoGrantableWaiter(e *Engine, w *waiter) error {
	s, found := cow.Get(&e.sessions, w.session)
	if found && !w.parkedByDrain && e.isEligibleForGrant(s, w) && !e.isBlocked(s, w) && cow.Len(&e.grantableWaiters) == 0 {
		return violationf("grantable request is still waiting")
	}
	return nil
}

// checkWaiterQueued checks that a waiter is queued on every lock that it needs, and is indexed
// under one of the locks that block it.
func checkWaiterQueued(e *Engine, w *waiter) error {
	if !slices.Equal(w.queueSlots, e.appendQueueSlots(nil, w.requestedLocks)) {
		return violationf("waiter has wrong places %v", w.queueSlots)
	}
	if w.queueKey.IsConversion != (w.convertingToken != 0) || w.queueKey.WaiterID != uint64(w.id) {
		return violationf("queue key %v does not match waiter (converting token %d)", w.queueKey, w.convertingToken)
	}
	s, _ := cow.Get(&e.sessions, w.session)
	if _, carries := cow.Get(&e.deadlockDetector.waitersHoldingLocks, w.id); w.overlappingOwnGrants != e.countOverlappingOwnGrants(s, w) ||
		carries != s.mayHoldLocks(w.owner) {
		return violationf("stale owner state: inside=%d, carrier=%v", w.overlappingOwnGrants, carries)
	}
	for _, o := range s.enclosingOwners() {
		if inner, found := cow.Get(&e.nestedWaiters, nestedWaiterKey{o, w.id}); !found || inner != w {
			return violationf("owner %d of session %d is missing from the nested waiter index", o.Owner, o.Session)
		}
	}
	for _, p := range w.queueSlots {
		l, found := cow.Get(&e.locks, p.path)
		if !found || l.queue == nil {
			return violationf("lock %q has no queue", p.path)
		}
		if queued, found := queue.Get(&l.queue.waiters, w.queueKey); !found || queued != w {
			return violationf("waiter is not queued at %q", p.path)
		}
		if _, special := cow.Get(&l.queue.deadlockIndex.complexWaiters, modeQueueKey{p.mode, w.queueKey}); special == w.isSimpleWaiter(p.path) {
			return violationf("wrong ranks entry at %q: special=%v", p.path, special)
		}
	}
	if !slices.Contains(w.queueSlots, w.blockedQueueSlot) {
		return violationf("waiter is blocked at unknown place %v", w.blockedQueueSlot)
	}
	l, _ := cow.Get(&e.locks, w.blockedQueueSlot.path)
	if w.blockedClass != e.blockedClassOf(w, l, w.blockedQueueSlot.mode) {
		return violationf("waiter blocked at %v has wrong class %v", w.blockedQueueSlot, w.blockedClass)
	}
	if at, found := cow.Get(&l.queue.blockedIndex.groupFor(w.blockedClass).waiters, w.queueKey); !found || at != w {
		return violationf("waiter is missing from the stuck index at %v", w.blockedQueueSlot)
	}
	if !w.parkedByDrain && e.isEligibleForGrant(s, w) && e.canGrantQueueSlot(l, s, w, w.blockedQueueSlot.mode) &&
		cow.Len(&e.grantableWaiters) == 0 {
		return violationf("waiter is no longer blocked at %v", w.blockedQueueSlot)
	}
	return nil
}

func checkWaiterSession(e *Engine, w *waiter) error {
	if _, found := cow.Get(&e.sessions, w.session); !found || w.owner == 0 {
		return violationf("session %d, owner %d", w.session, w.owner)
	}
	if w.id == 0 || w.id > e.lastWaiterID || w.deadline != 0 && w.deadline < w.queuedAt {
		return violationf("the last waiter is %d; deadline %d, since %d", e.lastWaiterID, w.deadline, w.queuedAt)
	}
	return nil
}

// checkWaiterTimestamps checks that a waiter's position and timestamp are not ahead of the last entry.
func checkWaiterTimestamps(e *Engine, w *waiter) error {
	if w.queuedPosition.Index > e.appliedIndex || w.queuedAt > e.logTime || w.ownerAge > e.lastOwnerAge || w.ownerAge == 0 {
		return violationf("queued at %v, %d, age %d", w.queuedPosition, w.queuedAt, w.ownerAge)
	}
	return nil
}

func checkWaitDeadlineIndexed(e *Engine, w *waiter) error {
	if w.deadline == 0 {
		return nil
	}
	if item, found := cow.Get(&e.deadlines, deadlineKey{w.deadline, w.queuedPosition}); !found || item.waiter != w {
		return violationf("wait deadline is not indexed")
	}
	return nil
}

// checkPendingDeadlockChecks checks that every pending deadlock check refers to a waiter from the same principal.
func checkPendingDeadlockChecks(e *Engine) error {
	for d, r := range cow.All(&e.deadlockChecks) {
		w := e.nextOwnerWaiter(d.EnclosingOwner, 1)
		if _, ordered := cow.Get(&e.deadlockDetector.pendingCheckOrder, pendingCheckOrderKey{d, r.nextID}); w == nil ||
			!ordered || !r.isValid(&e.state) {
			return violationf("owner %d of session %d has a pending check from %+v", d.Owner, d.Session, r)
		}
		if s, exists := cow.Get(&e.sessions, w.session); !exists || s.client.Principal != d.principal {
			return violationf("waiter %d has a pending check for %q", w.id, d.principal)
		}
	}
	return nil
}

// checkLeaseWellFormed checks that a lease is either waiting or held, that its grants expire together, and
// that a waiting lease has a deadline for its next retry.
func checkLeaseWellFormed(e *Engine, s *session) error {
	if s.lease == nil {
		return nil
	}
	if s.waiterCount+min(s.grantCount, 1) != 1 || s.waiterCount > 0 && (s.lease.claimDeadline == 0 || s.leaseLossReason != 0) {
		return violationf("%d grants, %d waiters, to be claimed by %d, lost %d",
			s.grantCount, s.waiterCount, s.lease.claimDeadline, s.leaseLossReason)
	}
	if s.isKey() && s.lease.claimDeadline != 0 || !s.isKey() && s.ttl > MaxHold || len(s.lease.keyValue) > MaxValueBytes {
		return violationf("key: %t, to be claimed by %d, hold %v, %d bytes of value",
			s.isKey(), s.lease.claimDeadline, s.ttl, len(s.lease.keyValue))
	}
	if s.adopterID != 0 && (s.isKey() || s.ttl == 0 || s.lease.claimDeadline != 0) {
		return violationf("invalid adopted lease; key: %t, hold %v, to be claimed by %d", s.isKey(), s.ttl, s.lease.claimDeadline)
	}
	if s.lease.claimDeadline != 0 {
		if item, _ := cow.Get(&e.deadlines, s.claimDeadlineKey()); item.kind != deadlineLeaseClaim {
			return violationf("the claim by %d is not indexed", s.lease.claimDeadline)
		}
	}
	if s.grantCount > 0 && s.leaseLossReason == 0 && !s.ownerHoldsLock(leaseOwner, s.lease.path) {
		return violationf("intact lease does not hold %q", s.lease.path)
	}
	for _, w := range cow.All(&s.index.waitersByID) {
		if w.owner != leaseOwner || w.persistent || w.holdLimit != s.ttl || w.lockRequestFor(s.lease.path) == nil {
			return violationf("owner %d is waiting to hold %q for %v; the lease is for %q and %v",
				w.owner, w.firstPath(), w.holdLimit, s.lease.path, s.ttl)
		}
	}
	if s.grantCount <= 1 {
		return nil
	}
	if s.isKey() {
		return violationf("a key has %d grants", s.grantCount)
	}
	var end LogTime
	for l, g := range e.grantsOf(s) {
		until := g.extras().expiresAt
		if end != 0 && until != end {
			return violationf("lease holds %q until %d but another lock until %d", l.path, until, end)
		}
		end = until
	}
	return nil
}

// checkRequestReceipts checks that receipts have a reason, are in time order, and are indexed by hash.
func checkRequestReceipts(e *Engine) error {
	before := LogTime(0)
	for number, r := range e.requestReceipts.All() {
		indexed, found := e.receiptStore.sequenceByHash[r.secretHash]
		if !found || indexed != number || r.createdAt < before || r.createdAt > e.logTime || r.rejectReason == 0 {
			return violationf("receipt %d, indexed as %d, reason %d, time %d after %d, now %d",
				number, indexed, r.rejectReason, r.createdAt, before, e.logTime)
		}
		before = r.createdAt
	}
	if len(e.receiptStore.sequenceByHash) != e.requestReceipts.Len() {
		return violationf("%d receipts, indexed %d", e.requestReceipts.Len(), len(e.receiptStore.sequenceByHash))
	}
	return nil
}
