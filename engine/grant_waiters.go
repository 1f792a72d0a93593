package engine

import (
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// markLockChanged marks a lock's waiters for reevaluation after its holders, delays or queue change. The caller
// must call grantUnblockedWaiters before making any other decision.
func (e *Engine) markLockChanged(l *lock) {
	if l.queue == nil {
		e.pruneLock(l) // no waiters to wake
	} else if !l.queue.blockedIndex.needsReevaluation {
		l.queue.blockedIndex.needsReevaluation = true
		e.changedLockPaths = append(e.changedLockPaths, l.path)
	}
}

// grantUnblockedWaiters grants newly unblocked waiters in queue order until none are left. A waiter can only be
// unblocked by a change to the lock that is blocking it, so only modified locks are checked.
//
// If the WorkPerEntry budget runs out, the remaining waiters stay in grantableWaiters for later entries. They
// keep their queue positions in the meantime.
//
// During a drain, it may replace waiters with copies, so callers must look them up again afterward.
func (e *Engine) grantUnblockedWaiters() {
	if len(e.changedLockPaths) == 0 && (cow.Len(&e.grantableWaiters) == 0 || e.workBudget == 0) {
		return
	}
	reevaluated, granted := e.buffers.reevaluatedPaths[:0], 0
	for {
		for len(e.changedLockPaths) > 0 {
			last := len(e.changedLockPaths) - 1
			path := e.changedLockPaths[last]
			e.changedLockPaths = e.changedLockPaths[:last]
			reevaluated = append(reevaluated, path)
			if l, found := e.findLock(path); found && l.queue != nil {
				l.queue.blockedIndex.needsReevaluation = false
				e.addGrantableWaiter(e.nextGrantableWaiter(l))
			}
		}
		k, w, found := cow.Min(&e.grantableWaiters)
		if !found || e.workBudget == 0 {
			break
		}
		cow.Delete(&e.grantableWaiters, 0, k)
		s, _ := cow.Get(&e.sessions, w.session)
		if !e.isEligibleForGrant(s, w) || e.isBlocked(s, w) {
			l, _ := e.findLock(w.blockedQueueSlot.path) // another waiter on this lock may now be grantable
			e.markLockChanged(l)
			continue
		}
		e.chargeRequestWork(w)
		switch {
		case !e.isStillAuthorized(s, w):
			e.removeWaiter(w, EndForbidden) // the ACL has changed since it was queued
		case e.needsUnservedLock(w):
			e.removeWaiter(w, EndMoved) // the routes have changed since it was queued
		case e.mustParkForDrain(w):
			e.parkWaiter(w)
		default:
			e.grantWaiter(w)
			granted++
		}
	}
	if granted > 1 {
		testprobe.Reached(testprobe.EngineUnblockedMultipleWaiters)
	}
	for _, path := range reevaluated {
		if l, found := e.findLock(path); found {
			e.pruneLock(l)
		}
	}
	e.buffers.reevaluatedPaths = reevaluated
}

// chargeRequestWork charges the cost of granting or requeueing w to the entry's budget.
func (tx *applyContext) chargeRequestWork(w *waiter) {
	tx.chargeWork(workPerRequest + requestWorkUnits(w))
}

// requestWorkUnits returns the cost of updating all of a request's queue entries. Entries beyond the first
// baseQueueSlotCount cost more, because their paths are longer and their queues are shared by fewer requests.
func requestWorkUnits(w *waiter) int {
	return len(w.queueSlots) + workPerExtraQueueSlot*max(0, len(w.queueSlots)-baseQueueSlotCount)
}

// workPerExtraQueueSlot is the extra cost, charged against WorkPerEntry, of each queue entry beyond the
// first baseQueueSlotCount.
const workPerExtraQueueSlot = 3

const workPerRequest = 4

// workPerWaiterRemoval is the cost of removing a waiter from one queue, which may unblock other requests.
const workPerWaiterRemoval = 2

func (tx *applyContext) chargeWork(units int) { tx.workBudget = max(0, tx.workBudget-units) }

// addGrantableWaiter does nothing if w is nil or is already listed.
func (e *Engine) addGrantableWaiter(w *waiter) {
	if w == nil {
		return
	}
	if _, known := cow.Get(&e.grantableWaiters, w.queueKey); !known {
		cow.Insert(&e.grantableWaiters, 0, w.queueKey, w)
	}
}

// nextGrantableWaiter returns the first waiter that was blocked on l and can now be granted, or nil. Waiters that
// are now blocked by another lock are moved to that lock's index.
func (e *Engine) nextGrantableWaiter(l *lock) (best *waiter) {
	reblocked := e.buffers.reblockedWaiters[:0]
	for i := range l.queue.blockedIndex.groups {
		group, isAtFront := &l.queue.blockedIndex.groups[i], true
		if group.parkedByDrain {
			continue
		}
		for k, w := range cow.AllFrom(&group.waiters, group.resumeKey) {
			if best != nil && k.Compare(best.queueKey) > 0 {
				break
			}
			s, _ := cow.Get(&e.sessions, w.session)
			if !e.isEligibleForGrant(s, w) {
				if isAtFront {
					group.resumeKey = k
				}
				continue
			}
			isAtFront = false
			if !e.canGrantQueueSlot(l, s, w, group.mode) {
				break // the same blocker also blocks all requests behind it
			}
			slot, blocked := e.firstBlockedQueueSlot(s, w)
			if !blocked {
				best = w
				break
			}
			reblocked = append(reblocked, reblockedWaiter{w, slot})
		}
	}
	for _, m := range reblocked {
		e.unmarkBlocked(m.waiter)
		e.markBlocked(m.waiter, m.queueSlotIndex)
	}
	e.buffers.reblockedWaiters = reblocked
	return best
}

// reblockedWaiter is a waiter that is now blocked by a different lock, identified by an index into its slots.
type reblockedWaiter struct {
	*waiter
	queueSlotIndex int
}

func (e *Engine) grantWaiter(w *waiter) {
	s := e.dequeueWaiter(w)
	e.deadlockDetector.dropPendingChecks(s, w)
	if w.convertingToken != 0 {
		l, _ := e.findLock(w.firstPath())
		e.changeGrantMode(s, l, w.convertingToken, w.firstMode(), w)
	} else {
		e.issueGrants(s, w)
	}
	// Granting can unblock other waiters, because a conversion releases its old mode and semaphore
	// requests are served in order.
	for _, p := range w.queueSlots {
		if l, _ := e.findLock(p.path); l.queue != nil {
			e.markLockChanged(l)
		}
	}
}

// blockedWaiterIndex indexes the waiters that are blocked on a lock. The other waiters in its queue are blocked
// elsewhere, so changes to this lock cannot unblock them. The index is only an optimization and does
// not affect which requests are granted.
type blockedWaiterIndex struct {
	groups []blockedWaiterGroup
	// needsReevaluation is set if the lock is in the engine's list of changed locks.
	needsReevaluation bool
}

// blockedWaiterClass holds the attributes, other than queue position, that determine whether a request is
// blocked on a lock.
type blockedWaiterClass struct {
	mode Mode
	// ownModes holds the modes in which the owner holds the lock or something below it.
	ownModes mode.Set
	// skippableModes holds the modes of earlier waiters that this request is allowed to skip. See
	// unskippableModes.
	skippableModes mode.Set
	// hasExpiredOwnGrant is set if the owner has an expired grant on the requested lock that has
	// not been removed yet.
	hasExpiredOwnGrant bool
	// parkedByDrain is set if a drain prevents the request from being granted. The other fields are then zero.
	parkedByDrain bool
}

// blockedWaiterGroup holds the waiters of one class in queue order. If the first is blocked, they all are. This
// is true even if the blocking holder is itself one of these waiters, because owners in a class hold
// the same modes and therefore block each other.
type blockedWaiterGroup struct {
	blockedWaiterClass
	waiters cow.Tree[queue.Key, *waiter]
	// resumeKey is the key at which to resume scanning. All earlier waiters are no longer eligible
	// for a grant. This avoids rescanning them when many waiters time out together and are removed
	// one at a time.
	resumeKey queue.Key
}

// minQueueKey is smaller than the key of any request.
var minQueueKey = queue.Key{IsConversion: true}

// groupFor returns the list of waiters for a class, creating it if necessary.
func (b *blockedWaiterIndex) groupFor(class blockedWaiterClass) *blockedWaiterGroup {
	empty := -1
	for i := range b.groups {
		switch {
		case b.groups[i].blockedWaiterClass == class:
			return &b.groups[i]
		case cow.Len(&b.groups[i].waiters) == 0:
			empty = i
		}
	}
	if empty < 0 {
		b.groups = append(b.groups, blockedWaiterGroup{waiters: cow.New[queue.Key, *waiter](queue.Key.Compare)})
		empty = len(b.groups) - 1
	}
	b.groups[empty].blockedWaiterClass, b.groups[empty].resumeKey = class, minQueueKey
	return &b.groups[empty]
}

// blockedClassOf returns the class of a request that is queued on l in mode m.
func (lr *lockReader) blockedClassOf(w *waiter, l *lock, m Mode) blockedWaiterClass {
	if w.parkedByDrain {
		return blockedWaiterClass{parkedByDrain: true}
	}
	if w.overlappingOwnGrants == 0 {
		return blockedWaiterClass{mode: m}
	}
	s, _ := cow.Get(&lr.sessions, w.session)
	_, own := lr.splitModesByOwner(l, s, w.owner)
	return blockedWaiterClass{
		mode: m, ownModes: own, skippableModes: mode.All &^ lr.unskippableModes(l.path, s, w.owner, mode.All),
		hasExpiredOwnGrant: w.convertingToken == 0 && w.lockRequestFor(l.path) != nil && s.ownerHoldsLock(w.owner, l.path),
	}
}

func (e *Engine) markBlocked(w *waiter, slot int) {
	w.blockedQueueSlot = w.queueSlots[slot]
	l, _ := e.findLock(w.blockedQueueSlot.path)
	w.blockedClass = e.blockedClassOf(w, l, w.blockedQueueSlot.mode)
	group := l.queue.blockedIndex.groupFor(w.blockedClass)
	if w.queueKey.Compare(group.resumeKey) <= 0 {
		group.resumeKey = minQueueKey
	}
	cow.Insert(&group.waiters, 0, w.queueKey, w)
}

func (e *Engine) unmarkBlocked(w *waiter) {
	l, _ := e.findLock(w.blockedQueueSlot.path)
	cow.Delete(&l.queue.blockedIndex.groupFor(w.blockedClass).waiters, 0, w.queueKey)
	w.blockedQueueSlot = queueSlot{}
}
