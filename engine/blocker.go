package engine

import (
	"cmp"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// lockReader looks up locks and determines what blocks a request. It never changes the state, so reads
// on a view use the same code as Apply, each with its own lockReader.
type lockReader struct {
	state
	lookupCache lockLookupCache
	// searchStepsLeft is the remaining budget for visiting holders and waiters.
	searchStepsLeft int
}

// cachedLookup is a cached lookup result. lock is nil if the path has no record.
type cachedLookup struct {
	path string
	lock *lock
}

// lockLookupCache caches the last three lookups, most recent first. Most commands look up the same path and
// its ancestors several times.
type lockLookupCache [3]cachedLookup

func (c *lockLookupCache) put(path string, l *lock) {
	switch path {
	case c[0].path:
	case c[1].path:
		c[1] = c[0]
	default:
		c[1], c[2] = c[0], c[1]
	}
	c[0] = cachedLookup{path, l}
}

func (lr *lockReader) findLock(path string) (*lock, bool) {
	last := &lr.lookupCache
	switch path {
	case last[0].path:
	case last[1].path:
		last[0], last[1] = last[1], last[0]
	case last[2].path:
		*last = lockLookupCache{last[2], last[0], last[1]}
	default:
		l, _ := cow.Get(&lr.locks, path)
		last.put(path, l)
	}
	return last[0].lock, last[0].lock != nil
}

// spendSearchStep spends one search step of the entry's budget and reports whether any are left.
func (lr *lockReader) spendSearchStep() bool { return lr.spendSearchSteps(1) }

// spendSearchSteps spends n search steps and reports whether any are left.
func (lr *lockReader) spendSearchSteps(n int) bool {
	lr.searchStepsLeft = max(0, lr.searchStepsLeft-n)
	return lr.searchStepsLeft > 0
}

// isEligibleForGrant reports whether a waiter in session s is still eligible for a grant. Ineligible waiters stay
// queued until they are cleaned up (see acquire).
func (lr *lockReader) isEligibleForGrant(s *session, w *waiter) bool {
	if logtime.HasPassed(w.deadline, lr.logTime) {
		testprobe.Reached(testprobe.EngineSkippedTimedOutWaiter)
		return false // its client may already have given up
	}
	if s.state == SessionExpired {
		testprobe.Reached(testprobe.EngineSkippedWaiterOfEndedSession)
		return false // its session has ended
	}
	if w.convertingToken != 0 {
		l, _ := lr.findLock(w.firstPath())
		g, _ := l.holders.get(w.convertingToken)
		return !logtime.HasPassed(g.extras().expiresAt, lr.logTime)
	}
	return true
}

// firstBlockedQueueSlot returns the index in w.queueSlots of a lock that blocks w, or 0 and false if w can be
// granted. It checks the requested lock before its ancestors because most conflicts occur there.
func (lr *lockReader) firstBlockedQueueSlot(s *session, w *waiter) (slot int, blocked bool) {
	for i := len(w.queueSlots) - 1; i >= 0; i-- {
		if l, found := lr.findLock(w.queueSlots[i].path); found && !lr.canGrantQueueSlot(l, s, w, w.queueSlots[i].mode) {
			if i < len(w.queueSlots)-1 && l.queue != nil && cow.Len(&l.queue.lockDelays) > 0 {
				testprobe.Reached(testprobe.EngineBlockedByAncestorLockDelay)
			}
			return i, true
		}
	}
	return 0, false
}

func (lr *lockReader) isBlocked(s *session, w *waiter) bool {
	_, blocked := lr.firstBlockedQueueSlot(s, w)
	return blocked
}

// canGrantQueueSlot reports whether w, in mode m, is compatible with the grants, lock delays and earlier waiters on l.
func (lr *lockReader) canGrantQueueSlot(l *lock, s *session, w *waiter, m Mode) bool {
	granted, ahead := l.heldModes.Modes(), l.modesAhead(w.queueKey)
	if !queue.CanGrant(m, granted, ahead) && (w.overlappingOwnGrants == 0 || !lr.canGrantDespiteOwnLocks(l, s, w, m, ahead)) {
		return false
	}
	req := w.lockRequestFor(l.path)
	switch {
	case req == nil:
		return true
	case w.convertingToken == 0 && w.overlappingOwnGrants > 0 && s.ownerHoldsLock(w.owner, l.path):
		return false // the owner's expired grant must be removed first
	default:
		return req.Permits == 0 || l.usedPermits+req.Permits <= req.TotalPermits
	}
}

func (l *lock) modesAhead(k queue.Key) mode.Set {
	if l.queue == nil {
		return 0
	}
	return queue.ModesAhead(&l.queue.waiters, k)
}

// canGrantDespiteOwnLocks handles a request whose owner already holds l or an overlapping lock. An
// owner never conflicts with its own grants, although it does conflict with their lock delays. If
// it already has the requested access, it bypasses the queue, because waiting behind requests that
// it is blocking would deadlock.
func (lr *lockReader) canGrantDespiteOwnLocks(l *lock, s *session, w *waiter, m Mode, ahead mode.Set) bool {
	others, own := lr.splitModesByOwner(l, s, w.owner)
	if coversMode(own, m) && mode.CompatibleWithAll(m, others) {
		testprobe.Reached(testprobe.EngineHolderBypassedQueue)
		return true
	}
	return queue.CanGrant(m, others, lr.unskippableModes(l.path, s, w.owner, ahead))
}

// unskippableModes returns the modes in ahead that the owner must still wait behind. The owner may skip
// earlier waiters that it is already blocking by holding an ancestor of path.
func (lr *lockReader) unskippableModes(path string, s *session, owner OwnerID, ahead mode.Set) mode.Set {
	if ahead == 0 || !lr.effectiveRules(path).Hierarchy {
		return ahead
	}
	for ancestor := range lockpath.Ancestors(path) {
		l, found := lr.findLock(ancestor)
		if !found {
			continue
		}
		g, held := l.grantOfOwner(s, owner)
		if !held {
			continue
		}
		for m := range ahead.All() {
			if !mode.Compatible(mode.Intent(m), g.mode) {
				ahead = ahead.Without(m)
			}
		}
	}
	return ahead
}

// coversMode reports whether the owner already holds a mode that is at least as strong as m.
func coversMode(own mode.Set, m Mode) bool {
	for held := range own.All() {
		if mode.Covers(held, m) {
			return true
		}
	}
	return false
}

func (st *state) splitModesByOwner(l *lock, s *session, owner OwnerID) (others, own mode.Set) {
	counts := l.heldModes
	if g, held := l.grantOfOwner(s, owner); held {
		counts.Remove(g.mode)
		own = own.With(g.mode)
	}
	if st.effectiveRules(l.path).Hierarchy {
		for _, intent := range [...]Mode{IntentShared, IntentExclusive} {
			if counts.Count(intent) == 0 {
				continue
			}
			if n := s.countGrantsBelow(owner, intent, l.path); n > 0 {
				counts.Subtract(intent, n)
				own = own.With(intent)
			}
		}
	}
	return counts.Modes(), own
}

// countOverlappingOwnGrants counts the owner's grants at or below each lock that w queues on, and returns the sum.
func (st *state) countOverlappingOwnGrants(s *session, w *waiter) (n int) {
	if !s.ownerHoldsAnyLock(w.owner) {
		return 0
	}
	for _, p := range w.queueSlots {
		if s.ownerHoldsLock(w.owner, p.path) {
			n++
		}
		if st.effectiveRules(p.path).Hierarchy {
			n += int(s.countGrantsBelow(w.owner, IntentShared, p.path) + s.countGrantsBelow(w.owner, IntentExclusive, p.path))
		}
	}
	return n
}

// blocker is a holder or an earlier waiter that blocks a request.
type blocker struct {
	lock        *lock
	grant       *grant
	waiterAhead *waiter
	// isPermitHolder is set for a semaphore holder, which stops blocking once enough other permits are free.
	isPermitHolder bool
}

// forEachBlocker yields the holders and waiters that block w. For each lock that w queues on, in path
// order, it yields the holders and then the earlier waiters. The holders of descendant locks come
// last. Lock delays are omitted because they have no owner and expire automatically.
//
// Each visited item costs one search step. Iteration stops when the entry's budget is spent.
func (lr *lockReader) forEachBlocker(w *waiter, yield func(blocker) bool) {
	s, _ := cow.Get(&lr.sessions, w.session)
	for _, p := range w.queueSlots {
		l, found := lr.findLock(p.path)
		if !found {
			continue
		}
		if w.overlappingOwnGrants > 0 {
			if _, own := lr.splitModesByOwner(l, s, w.owner); coversMode(own, p.mode) {
				continue
			}
		}
		if !lr.yieldBlockingHolders(l, w, p.mode, yield) || !lr.yieldBlockingWaiters(l, w, lr.blockingModesAhead(l, s, w, p.mode), yield) {
			return
		}
	}
	for i := range w.requestedLocks {
		if !lr.yieldDescendantBlockers(w, &w.requestedLocks[i], yield) {
			return
		}
	}
}

func (lr *lockReader) yieldBlockingHolders(l *lock, w *waiter, m Mode, yield func(blocker) bool) bool {
	for g := range l.holders.all() {
		if !lr.spendSearchStep() {
			return false
		}
		own := g.session != 0 && g.session == w.session && g.owner == w.owner
		if own && (w.convertingToken != 0 || w.lockRequestFor(l.path) == nil) {
			continue // an owner is only blocked by its own grant if that grant has expired
		}
		permit := m == mode.Permit && g.mode == mode.Permit
		if (permit || !mode.Compatible(m, g.mode)) && !yield(blocker{lock: l, grant: g, isPermitHolder: permit}) {
			return false
		}
	}
	return true
}

// blockingModesAhead returns the modes of the earlier waiters that block w, which is queued in mode m.
func (lr *lockReader) blockingModesAhead(l *lock, s *session, w *waiter, m Mode) mode.Set {
	ahead := queue.BlockingModes(m) & l.modesAhead(w.queueKey)
	if w.overlappingOwnGrants > 0 {
		return lr.unskippableModes(l.path, s, w.owner, ahead)
	}
	return ahead
}

func (lr *lockReader) yieldBlockingWaiters(l *lock, w *waiter, modes mode.Set, yield func(blocker) bool) bool {
	for other := range modes.All() {
		for ahead := range queue.AheadInMode(&l.queue.waiters, other, w.queueKey) {
			if !lr.spendSearchStep() || !yield(blocker{lock: l, waiterAhead: ahead}) {
				return false
			}
		}
	}
	return true
}

func (lr *lockReader) yieldDescendantBlockers(w *waiter, req *LockRequest, yield func(blocker) bool) bool {
	if !lr.effectiveRules(req.Path).Hierarchy {
		return true
	}
	top, found := lr.findLock(req.Path)
	intents := mode.SetOf(IntentShared, IntentExclusive)
	if !found || !mode.Incompatible(req.Mode).HasAny(intents&top.heldModes.Modes()) {
		return true
	}
	for path, l := range cow.AllFrom(&lr.locks, req.Path+"/") {
		if !lockpath.Contains(req.Path, path) {
			break
		}
		if !lr.spendSearchStep() {
			return false
		}
		for g := range l.holders.all() {
			own := g.session != 0 && g.session == w.session && g.owner == w.owner
			if !own && !mode.Compatible(req.Mode, mode.Intent(g.mode)) && !yield(blocker{lock: l, grant: g}) {
				return false
			}
		}
	}
	return true
}

// ownerSeniority orders owners by age. Session and owner IDs break ties.
type ownerSeniority struct {
	ownerAge uint64
	session  SessionID
	owner    OwnerID
}

func (g *grant) seniority() ownerSeniority { return ownerSeniority{g.ownerAge, g.session, g.owner} }

func (w *waiter) seniority() ownerSeniority { return ownerSeniority{w.ownerAge, w.session, w.owner} }

// compare returns -1 if a is older than b, 1 if it is younger, and 0 if they are equal.
func (s ownerSeniority) compare(b ownerSeniority) int {
	return cmp.Or(cmp.Compare(s.ownerAge, b.ownerAge), cmp.Compare(s.session, b.session), cmp.Compare(s.owner, b.owner))
}

func (b blocker) seniority() ownerSeniority {
	if b.grant != nil {
		return b.grant.seniority()
	}
	return b.waiterAhead.seniority()
}

// isBlockedByOlderOwner reports whether w is blocked by an older owner that is allowed to preempt it.
func (lr *lockReader) isBlockedByOlderOwner(w *waiter) bool {
	found := false
	lr.forEachBlocker(w, func(o blocker) bool {
		found = o.seniority().compare(w.seniority()) < 0 && lr.canPreempt(o.seniority().session, w.session, o.lock.path)
		return !found
	})
	return found
}
