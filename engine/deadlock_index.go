package engine

import (
	"cmp"
	"iter"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
)

// deadlockQueueIndex indexes a lock's queue for deadlock detection. A waiter is "simple" if it requests only this
// lock and its owner holds no overlapping locks, and "complex" otherwise. Most waiters are simple, and
// the search can skip nearly all of those (see deadlockGraph.addSimpleWaiterEdges).
type deadlockQueueIndex struct {
	// complexWaiters holds the waiters that may also depend on other locks.
	complexWaiters cow.Tree[modeQueueKey, *waiter]
	// permitRequests holds the simple semaphore requests, largest first.
	permitRequests cow.Tree[permitRequestKey, *waiter]
	conversions    cow.Tree[conversionKey, *waiter]
}

type modeQueueKey struct {
	mode     Mode
	queueKey queue.Key
}

func (k modeQueueKey) compare(l modeQueueKey) int {
	return cmp.Or(cmp.Compare(k.mode, l.mode), k.queueKey.Compare(l.queueKey))
}

// complexWaiterBefore returns the last complex waiter that has mode m and is queued ahead of k.
func (i *deadlockQueueIndex) complexWaiterBefore(m Mode, k queue.Key) (*waiter, bool) {
	last, w, found := cow.LastBefore(&i.complexWaiters, modeQueueKey{m, k})
	return w, found && last.mode == m
}

type permitRequestKey struct {
	permits  uint32
	queueKey queue.Key
}

func (k permitRequestKey) compare(l permitRequestKey) int {
	return cmp.Or(cmp.Compare(l.permits, k.permits), k.queueKey.Compare(l.queueKey))
}

// permitRequestsUpTo yields the simple semaphore requests, largest first. For each request size, it stops
// after the first request that is not queued ahead of key.
func (i *deadlockQueueIndex) permitRequestsUpTo(key queue.Key) iter.Seq2[permitRequestKey, *waiter] {
	return func(yield func(permitRequestKey, *waiter) bool) {
		for next := cow.All(&i.permitRequests); next != nil; {
			requests := next
			next = nil
			for k, w := range requests {
				if !yield(k, w) {
					return
				}
				if k.queueKey.Compare(key) >= 0 {
					next = cow.AllFrom(&i.permitRequests, permitRequestKey{k.permits, queue.MaxKey})
					break
				}
			}
		}
	}
}

type conversionKey struct {
	fromMode, toMode Mode
	waiterID         WaiterID
}

func (k conversionKey) compare(l conversionKey) int {
	return cmp.Or(cmp.Compare(k.fromMode, l.fromMode), cmp.Compare(k.toMode, l.toMode), cmp.Compare(k.waiterID, l.waiterID))
}

func newDeadlockQueueIndex() *deadlockQueueIndex {
	return &deadlockQueueIndex{
		complexWaiters: cow.New[modeQueueKey, *waiter](modeQueueKey.compare),
		permitRequests: cow.New[permitRequestKey, *waiter](permitRequestKey.compare),
		conversions:    cow.New[conversionKey, *waiter](conversionKey.compare),
	}
}

// isSimpleWaiter reports whether w requests only path and its owner holds no overlapping locks.
func (w *waiter) isSimpleWaiter(path string) bool {
	return len(w.requestedLocks) == 1 && w.firstPath() == path && w.overlappingOwnGrants == 0
}

func (i *deadlockQueueIndex) addWaiter(w *waiter, path string, m Mode) {
	if w.convertingToken != 0 && w.firstPath() == path {
		cow.Insert(&i.conversions, 0, conversionKey{w.convertingFromMode, w.firstMode(), w.id}, w)
	}
	switch {
	case !w.isSimpleWaiter(path):
		cow.Insert(&i.complexWaiters, 0, modeQueueKey{m, w.queueKey}, w)
	case m == mode.Permit:
		cow.Insert(&i.permitRequests, 0, permitRequestKey{w.requestedLocks[0].Permits, w.queueKey}, w)
	}
}

func (i *deadlockQueueIndex) removeWaiter(w *waiter, path string, m Mode) {
	if w.convertingToken != 0 && w.firstPath() == path {
		cow.Delete(&i.conversions, 0, conversionKey{w.convertingFromMode, w.firstMode(), w.id})
	}
	switch {
	case !w.isSimpleWaiter(path):
		cow.Delete(&i.complexWaiters, 0, modeQueueKey{m, w.queueKey})
	case m == mode.Permit:
		cow.Delete(&i.permitRequests, 0, permitRequestKey{w.requestedLocks[0].Permits, w.queueKey})
	}
}

// reindexAfterGrantLoss updates the indexes for an owner's waiting request after the owner loses
// grant g. It returns the waiter if it is queued on the grant's lock or one of that lock's
// ancestors, and nil otherwise.
func (e *Engine) reindexAfterGrantLoss(s *session, path string, g *grant) *waiter {
	if s == nil || !s.isOwnerWaiting(g.owner) {
		return nil
	}
	w, _ := cow.Get(&s.index.waitersByOwner, g.owner)
	if !s.mayHoldLocks(g.owner) {
		cow.Delete(&e.deadlockDetector.waitersHoldingLocks, 0, w.id)
	}
	lostOverlaps := 0
	for _, p := range e.appendQueueSlots(make([]queueSlot, 0, 8), []LockRequest{{Path: path, Mode: g.mode}}) {
		if _, found := w.findQueueSlot(p.path); found {
			lostOverlaps++
		}
	}
	if lostOverlaps == 0 && !lockpath.Contains(path, w.blockedQueueSlot.path) {
		return nil
	}
	slot, _ := w.findQueueSlot(w.blockedQueueSlot.path)
	e.unmarkBlocked(w)
	if w.overlappingOwnGrants > lostOverlaps || lostOverlaps == 0 {
		w.overlappingOwnGrants -= lostOverlaps
	} else {
		for _, p := range w.queueSlots {
			l, _ := e.findLock(p.path)
			l.queue.deadlockIndex.removeWaiter(w, p.path, p.mode)
		}
		w.overlappingOwnGrants = 0
		for _, p := range w.queueSlots {
			l, _ := e.findLock(p.path)
			l.queue.deadlockIndex.addWaiter(w, p.path, p.mode)
		}
	}
	e.markBlocked(w, slot)
	l, _ := e.findLock(w.blockedQueueSlot.path)
	e.markLockChanged(l)
	if lostOverlaps == 0 {
		return nil
	}
	return w
}
