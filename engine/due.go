package engine

import (
	"cmp"

	"lockstep/api/lockpath"
	"lockstep/internal/testprobe"
)

// dueKey orders deadlines by time, and then by the position of the event that started the wait,
// hold or lock delay. Positions are unique, so keys are.
type dueKey struct {
	at    LogTime
	since Position
}

func (k dueKey) compare(l dueKey) int {
	if c := cmp.Compare(k.at, l.at); c != 0 {
		return c
	}
	return k.since.Compare(l.since)
}

// dueKind says what a deadline ends.
type dueKind uint8

const (
	// dueWait ends a wait. It uses waiter.
	dueWait dueKind = 1
	// dueHold ends a timed hold. It uses path and token.
	dueHold dueKind = 2
	// dueLockDelay ends a lock delay. It uses path and token.
	dueLockDelay dueKind = 3
	// dueClaim ends a lease that nobody has claimed. Its key names the lease.
	dueClaim dueKind = 4
)

type dueItem struct {
	kind   dueKind
	path   string
	token  Token
	waiter *waiter
}

// fireDue ends waits, holds and lock delays whose deadline has passed, in the order of the
// deadlines, as far as the entry's budgets allow.
func (e *Engine) fireDue() {
	now := e.time
	for range e.limits.DuePerEntry {
		key, item, found := e.due.Min()
		if !found || key.at > now || e.moves == 0 {
			return
		}
		switch item.kind {
		case dueWait:
			e.spend(movesPerEnd * e.movesOf(item.waiter))
			e.endWait(item.waiter, EndWaitTimedOut)
		case dueHold:
			e.spend(lockpath.Depth(item.path))
			e.endGrant(item.path, item.token, EndHoldExpired)
		case dueLockDelay:
			e.spend(lockpath.Depth(item.path))
			e.reopen(item.path, key.since)
		case dueClaim:
			e.abandon(SessionID(key.since.Index - claimsFollow))
		}
	}
	testprobe.Reached(testprobe.EngineFiredAllItMay)
}

// NextDue returns the earliest pending deadline. Work left over from an earlier entry is due now, or at its next step.
// NextDue returns false if nothing is pending.
func (e *Engine) NextDue() (LogTime, bool) {
	searches := e.recheck.next != 0 || e.pendingChecks.Len() > 0
	if e.ending.Len() > 0 || e.acl != nil && e.acl.review.next != 0 || e.ready.Len() > 0 {
		return e.time, true
	}
	key, _, found := e.due.Min()
	due := key.at
	if at := e.requeueDue(); e.requeued.next != 0 && (!found || at < due) {
		due, found = at, true
	}
	if at := (e.time/searchInterval + 1) * searchInterval; searches && (!found || at < due) {
		due, found = at, true
	}
	if d := e.Draining(); d.Number != 0 && (!found || d.Until < due) {
		due, found = d.Until, true
	}
	if next, _, some := e.expiries.Min(); some && (!found || next.at < due) {
		due, found = next.at, true
	}
	if e.rateReceipts.Len() > 0 {
		if at := expiryAfter(e.rateReceipts.Oldest().at, ReceiptsKept); !found || at < due {
			due, found = at, true
		}
	}
	if !found && len(e.running) > 0 {
		// A pending deadline makes the leader tick. Otherwise a leader change would drop the time
		// since the last entry from the run's duration.
		return MaxLogTime, true
	}
	return due, found
}
