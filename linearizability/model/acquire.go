package model

import (
	"slices"
	"time"

	"lockstep/linearizability/history"
)

func (s *Service) acquire(sess *session, c *history.Command) history.Result {
	if sess.waiterOfOwner(c.Owner) != nil {
		return s.reject(history.ReasonAlreadyWaiting)
	}
	w := &waiter{
		session: sess, ownerID: c.Owner, requestSequence: c.Sequence, holdLimit: c.Hold, lockDelay: c.LockDelay,
		persistent: c.Persistent, priority: c.Priority, logIndex: s.logIndex, queuedAt: s.now, deadline: s.deadlineAfter(c.Wait),
		requestedLocks: append([]history.LockRequest{
			{Path: c.Path, Mode: c.Mode, Permits: c.Permits, TotalPermits: c.TotalPermits},
		}, c.AdditionalLocks.Items()...),
	}
	for _, req := range w.requestedLocks {
		l := s.locks[req.Path]
		if l == nil {
			continue
		}
		ownGrant := l.grantOfOwner(sess, c.Owner)
		switch {
		case ownGrant == nil || ownGrant.expiresAt != 0 && ownGrant.expiresAt <= s.now: // an expired grant cannot be reentered
		case len(w.requestedLocks) == 1 && ownGrant.revocationID != 0:
			return s.reject(history.ReasonRevoked)
		case len(w.requestedLocks) > 1 || ownGrant.mode != req.Mode || ownGrant.permits != req.Permits ||
			ownGrant.totalPermits != req.TotalPermits:
			return s.reject(history.ReasonConversionRequired)
		default:
			return s.reenterGrant(ownGrant)
		}
	}
	for _, req := range w.requestedLocks {
		if l := s.locks[req.Path]; l != nil && l.requestCount() > 0 && l.totalPermits() != req.TotalPermits {
			return s.reject(history.ReasonPermitsMismatch)
		}
		if s.lockRulesFor(req.Path).deadlockScheme == history.Ordered && sess.holdsLockSortedAfter(c.Owner, req.Path) {
			return s.reject(history.ReasonLockOrder)
		}
	}
	w.ownerAge = s.ownerAgeFor(sess, c)
	w.pathModes = s.pathModesFor(w.requestedLocks...)
	if len(w.pathModes) > s.limits.MaxQueueSlots {
		return s.rejectOverLimit(history.ReasonResourceExhausted, limitNameLocksPerRequest, 0) // retrying cannot help, so omit the retry delay
	}
	w.queueKey = s.queueKeyFor(w, s.lastWaiterID+1)
	grantable := s.canGrantNow(w)
	if !grantable && c.Wait == 0 {
		return s.rejectLockHeld(w)
	}
	if r := s.checkLockLimits(w, !grantable); r.Reason != 0 {
		return r
	}
	if grantable {
		return s.grantResult(s.issueGrants(w)...)
	}
	return s.enqueueWaiter(w)
}

// deadlineAfter returns the log time d from now, or 0 (no deadline) if d is not positive.
func (s *Service) deadlineAfter(d time.Duration) (end time.Duration) {
	if d > 0 {
		end = s.now + d
	}
	return end
}

// ownerAgeFor returns the age used to rank an owner in deadlock handling. All of an owner's grants have the
// same age, and an aborted owner keeps its age until it is next granted a lock.
func (s *Service) ownerAgeFor(sess *session, c *history.Command) uint64 {
	if g := findFirst(sess.grants, func(g *grant) bool { return g.ownerID == c.Owner }); g != nil {
		return g.ownerAge
	}
	for _, saved := range sess.abortedOwnerAges {
		if saved.owner == c.Owner {
			return saved.age
		}
	}
	s.lastOwnerAge++
	return s.lastOwnerAge
}

// saveAbortedOwnerAge saves the age of an owner that was aborted to prevent or resolve a deadlock.
func (s *Service) saveAbortedOwnerAge(sess *session, owner, age uint64) {
	sess.clearAbortedOwnerAge(owner)
	sess.abortedOwnerAges = append(sess.abortedOwnerAges, abortedOwnerAge{owner, age})
	sess.abortedOwnerAges = sess.abortedOwnerAges[max(0, len(sess.abortedOwnerAges)-s.limits.MaxOwnerAges):]
}

func (sess *session) clearAbortedOwnerAge(owner uint64) {
	sess.abortedOwnerAges = slices.DeleteFunc(sess.abortedOwnerAges, func(saved abortedOwnerAge) bool { return saved.owner == owner })
}

// checkLockLimits returns a rejection if w would exceed a limit or quota, and the zero Result otherwise.
func (s *Service) checkLockLimits(w *waiter, mustWait bool) history.Result {
	sess := w.session
	newLocks, newByNamespace := 0, map[string]int{}
	for _, p := range w.pathModes {
		if s.locks[p.path] == nil {
			newLocks++
			newByNamespace[namespaceOf(p.path)]++
		}
	}
	if newLocks > 0 {
		ownWeight := s.principalUsage(sess.principal).weightedLockCount + weightedLockCountOf(w.requestedLocks)
		if limit := s.exceededLimitName(sess.principal, limitNameLocks, uint64(s.limits.Locks), len(s.locks)+newLocks, ownWeight); limit != "" {
			return s.rejectExhausted(limit)
		}
	}
	for _, req := range w.requestedLocks {
		if r := s.checkNamespaceQuota(req.Path, newByNamespace[namespaceOf(req.Path)]); r.Reason != 0 {
			return r
		}
		if l := s.locks[req.Path]; l != nil && l.requestCount() >= int(s.limits.RequestsPerLock) {
			return s.rejectExhausted(limitNameRequestsPerLock)
		}
	}
	holdings := len(sess.grants) + len(w.requestedLocks)
	for _, other := range sess.waiters {
		holdings += len(other.requestedLocks)
	}
	switch {
	case holdings > int(s.limits.LocksPerSession):
		return s.rejectExhausted(limitNameLocksPerSession)
	case mustWait && len(sess.waiters)+len(sess.waitOutcomes) >= int(s.limits.WaitsPerSession):
		return s.rejectExhausted(limitNameWaitsPerSession)
	case mustWait && sess.exceedsWaitsPerLock(w, int(s.limits.WaitsPerSession)-len(sess.waiters)-len(sess.waitOutcomes)):
		return s.rejectExhausted(limitNameWaitsPerLock)
	case mustWait && sess.lease != nil && 4*s.countUnclaimedLeases(sess.principal) >= int(s.limits.WaitsPerSession):
		return s.rejectExhausted(limitNameWaitingLeases)
	}
	if limit := s.memoryLimitExceededByWaiter(w, mustWait); limit != "" {
		return s.rejectExhausted(limit)
	}
	return s.checkPrincipalQuota(w, mustWait)
}

// exceedsWaitsPerLock reports whether the session already has at least limit waiters on one of w's locks.
func (sess *session) exceedsWaitsPerLock(w *waiter, limit int) bool {
	return slices.ContainsFunc(w.requestedLocks, func(req history.LockRequest) bool {
		sameLock := func(r history.LockRequest) bool { return r.Path == req.Path }
		return len(filter(sess.waiters, func(other *waiter) bool { return slices.ContainsFunc(other.requestedLocks, sameLock) })) >= limit
	})
}

func (s *Service) reenterGrant(g *grant) history.Result {
	if int(g.reentryCount) >= s.limits.MaxHoldCount {
		return s.rejectExhausted(limitNameReentries)
	}
	g.reentryCount++
	g.session.grantChangePosition = s.emitChange(history.Change{
		Kind: history.ChangeReentered, Path: g.lock.path, Session: g.session.id, Owner: g.ownerID, Mode: g.mode,
		Token: g.token, HoldCount: g.reentryCount,
	})
	return s.grantResult(g)
}

func (s *Service) grantResult(grants ...*grant) history.Result {
	return history.Result{
		Kind: history.ResultGranted, Grant: grants[0].info(), AdditionalGrants: history.ListOf(grantInfos(grants[1:])...),
		HoldRemaining: s.remainingHoldTime(grants[0].expiresAt), Position: s.currentPosition(),
	}
}

func (s *Service) rejectLockHeld(w *waiter) history.Result {
	r := s.reject(history.ReasonHeld)
	for _, b := range s.blockersOf(w) {
		if b.grant != nil {
			r.Grant = b.grant.info()
			break
		}
	}
	return r
}

// enqueueWaiter queues a request, unless the deadlock scheme rejects it.
func (s *Service) enqueueWaiter(w *waiter) history.Result {
	scheme, sess := s.lockRulesFor(w.requestedLocks[0].Path).deadlockScheme, w.session
	if scheme == history.WaitDie && s.isBlockedByOlderOwner(w) {
		s.saveAbortedOwnerAge(sess, w.ownerID, w.ownerAge)
		r := s.reject(history.ReasonWaitDie)
		r.OwnerAge = w.ownerAge
		return r
	}
	s.lastWaiterID++
	w.id = s.lastWaiterID
	w.queuedPosition = s.emitWaitChanges(w, history.Change{Kind: history.ChangeQueued, ExpiresAt: w.deadline})
	s.addToQueues(w)
	sess.waiters = append(sess.waiters, w)
	s.trackDeadline(w.deadline)
	if scheme == history.WoundWait && !s.woundYoungerBlockers(w) {
		return s.popImmediateOutcome(w, "")
	}
	if detectsDeadlocks(scheme) {
		if links, stillWaiting := s.checkOrDeferDeadlock(w); !stillWaiting {
			return s.popImmediateOutcome(w, links)
		}
	}
	ahead := len(s.locks[w.requestedLocks[0].Path].waitersAhead(w))
	return history.Result{Kind: history.ResultQueued, Waiter: w.id, WaitersAhead: uint32(ahead), Position: s.currentPosition()}
}

// popImmediateOutcome returns the result of a request that was granted or rejected immediately after being queued.
// The response carries the outcome, so it is removed from the session's pending outcomes.
func (s *Service) popImmediateOutcome(w *waiter, links history.List[history.Link]) history.Result {
	sess := w.session
	i := slices.IndexFunc(sess.waitOutcomes, func(o history.WaitOutcome) bool { return o.Waiter == w.id })
	rejected := sess.waitOutcomes[i].Reason != 0
	sess.waitOutcomes = slices.Delete(sess.waitOutcomes, i, i+1)
	if rejected {
		r := s.reject(history.ReasonDeadlock)
		r.OwnerAge, r.Links = w.ownerAge, links
		if len(sess.enclosingOwners) > 0 {
			r.Grant = s.rejectLockHeld(w).Grant // the holder may be an owner that this session is nested under
		}
		return r
	}
	return s.grantResult(filter(sess.grants, func(g *grant) bool { return g.waiterID == w.id })...)
}
