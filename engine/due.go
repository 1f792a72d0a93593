package engine

import (
	"cmp"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/internal/testprobe"
)

// dueKey orders deadlines by time, then by the position of the event that created them. The position
// makes each key unique.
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

// dueKind identifies the type of a deadline.
type dueKind uint8

const (
	// dueWait is the deadline at which a waiter times out. It is identified by the waiter ID.
	dueWait dueKind = 1
	// dueHold is the deadline at which a grant reaches its hold limit. It is identified by path and token.
	dueHold dueKind = 2
	// dueLockDelay is the end of a lock delay, identified by path and token.
	dueLockDelay dueKind = 3
	// dueClaim is the deadline by which a queued lease request must be retried. The lease ID is encoded
	// in the key.
	dueClaim dueKind = 4
)

type dueItem struct {
	kind   dueKind
	path   string
	token  Token
	waiter *waiter
}

// fireDue processes expired deadlines in order until the entry's budget is spent.
func (e *Engine) fireDue() {
	now := e.time
	for range e.limits.DeadlinesPerEntry {
		key, item, found := cow.Min(&e.due)
		if !found || key.at > now || e.moves == 0 {
			return
		}
		switch item.kind {
		case dueWait:
			e.spend(movesPerEnd * movesOf(item.waiter))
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

// NextDue returns the log time at which the engine next has work to do, either for a deadline or for
// work deferred from an earlier entry. It returns false if nothing is pending.
func (e *Engine) NextDue() (LogTime, bool) {
	searches := e.recheck.next != 0 || cow.Len(&e.pendingChecks) > 0
	if cow.Len(&e.ending) > 0 || e.acl != nil && e.acl.review.next != 0 || cow.Len(&e.ready) > 0 {
		return e.time, true
	}
	key, _, found := cow.Min(&e.due)
	due := key.at
	if at := e.requeueDue(); e.requeued.next != 0 && (!found || at < due) {
		due, found = at, true
	}
	if at := (e.time/searchInterval + 1) * searchInterval; searches && (!found || at < due) {
		due, found = at, true
	}
	if d := e.Draining(); d.DrainNumber != 0 && (!found || d.ExpiresAt < due) {
		due, found = d.ExpiresAt, true
	}
	if next, _, some := cow.Min(&e.recordStore.expiries); some && (!found || next.at < due) {
		due, found = next.at, true
	}
	if e.rateReceipts.Len() > 0 {
		if at := expiryAfter(e.rateReceipts.Oldest().at, ReceiptsKept); !found || at < due {
			due, found = at, true
		}
	}
	if !found && len(e.recordStore.running) > 0 {
		// Report a deadline so that the leader keeps proposing ticks. Otherwise, after a leader change,
		// the run's duration would not include the time since the last entry.
		return MaxLogTime, true
	}
	return due, found
}
