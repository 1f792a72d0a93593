package engine

import (
	"cmp"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/internal/testprobe"
)

// deadlineKey orders deadlines by time, then by the position of the event that created them. The position
// makes each key unique.
type deadlineKey struct {
	deadline        LogTime
	createdPosition Position
}

func (k deadlineKey) compare(l deadlineKey) int {
	if c := cmp.Compare(k.deadline, l.deadline); c != 0 {
		return c
	}
	return k.createdPosition.Compare(l.createdPosition)
}

type deadlineKind uint8

const (
	// deadlineWait is the deadline at which a waiter times out. It is identified by the waiter ID.
	deadlineWait deadlineKind = 1
	// deadlineHold is the deadline at which a grant reaches its hold limit. It is identified by path and token.
	deadlineHold deadlineKind = 2
	// deadlineLockDelay is the end of a lock delay, identified by path and token.
	deadlineLockDelay deadlineKind = 3
	// deadlineLeaseClaim is the deadline by which a queued lease request must be retried. The lease ID is encoded
	// in the key.
	deadlineLeaseClaim deadlineKind = 4
)

type deadlineItem struct {
	kind   deadlineKind
	path   string
	token  Token
	waiter *waiter
}

// processDeadlines processes expired deadlines in order until the entry's budget is spent.
func (e *Engine) processDeadlines() {
	now := e.logTime
	for range e.limits.DeadlinesPerEntry {
		key, item, found := cow.Min(&e.deadlines)
		if !found || key.deadline > now || e.workBudget == 0 {
			return
		}
		switch item.kind {
		case deadlineWait:
			e.chargeWork(workPerWaiterRemoval * requestWorkUnits(item.waiter))
			e.endWaitAndGrantNext(item.waiter, EndWaitTimedOut)
		case deadlineHold:
			e.chargeWork(lockpath.Depth(item.path))
			e.endGrant(item.path, item.token, EndHoldExpired)
		case deadlineLockDelay:
			e.chargeWork(lockpath.Depth(item.path))
			e.endLockDelay(item.path, key.createdPosition)
		case deadlineLeaseClaim:
			e.endUnclaimedLease(SessionID(key.createdPosition.Index - claimDeadlineSortOffset))
		}
	}
	testprobe.Reached(testprobe.EngineDeadlineBudgetExhausted)
}

// NextDeadline returns the log time at which the engine next has work to do, either for a deadline or for
// work deferred from an earlier entry. It returns false if nothing is pending.
func (e *Engine) NextDeadline() (LogTime, bool) {
	hasSearches := e.deadlockScan.nextID != 0 || cow.Len(&e.deadlockChecks) > 0
	if cow.Len(&e.endingSessions) > 0 || e.acl != nil && e.acl.permissionRecheckScan.nextID != 0 || cow.Len(&e.grantableWaiters) > 0 {
		return e.logTime, true
	}
	key, _, found := cow.Min(&e.deadlines)
	due := key.deadline
	if at := e.nextRequeueTime(); e.requeueScan.nextID != 0 && (!found || at < due) {
		due, found = at, true
	}
	if at := (e.logTime/deadlockCheckInterval + 1) * deadlockCheckInterval; hasSearches && (!found || at < due) {
		due, found = at, true
	}
	if d := e.ActiveDrain(); d.DrainNumber != 0 && (!found || d.ExpiresAt < due) {
		due, found = d.ExpiresAt, true
	}
	if next, _, exists := cow.Min(&e.recordStore.expiryIndex); exists && (!found || next.expiresAt < due) {
		due, found = next.expiresAt, true
	}
	if e.rateReceipts.Len() > 0 {
		if at := roundedExpiry(e.rateReceipts.Oldest().createdAt, ReceiptRetention); !found || at < due {
			due, found = at, true
		}
	}
	if !found && len(e.recordStore.activeRunsByToken) > 0 {
		// Report a deadline so that the leader keeps proposing ticks. Otherwise, after a leader change,
		// the run's duration would not include the time since the last entry.
		return MaxLogTime, true
	}
	return due, found
}
