package engine

import (
	"cmp"
	"strings"

	"lockstep/engine/cow"
)

// state is everything that is replicated. A copy of it is a View, provided that the engine's
// generation is raised; see record.
type state struct {
	epoch          uint64
	limits         Limits
	clusterVersion ClusterVersion

	// index and term belong to the last entry.
	index uint64
	term  uint64
	time  LogTime

	leadership Leadership

	// The last number of each counter. Numbers are never reused.
	lastSession SessionID
	lastWaiter  WaiterID
	lastToken   Token
	lastAge     uint64
	lastArrival uint64

	// deadlocks holds the last deadlocks, oldest first.
	deadlocks []Deadlock
	// pendingChecks holds how far the waits of single owners have been examined for deadlocks.
	pendingChecks cow.Tree[pendingCheck, round]
	// After a change of rules or routes, recheck covers the waiters that must still be examined for deadlocks, and requeued
	// those that must still be requeued.
	recheck, requeued round
	lastRevocation    uint64

	// Totals over all locks. They follow from the locks and are not encoded.
	grants     uint64
	waiters    uint64
	values     uint64
	valueBytes uint64
	// leases counts the records in sessions that are leases.
	leases int

	sessions cow.Tree[SessionID, *session]
	locks    cow.Tree[string, *lock]
	waiting  cow.Tree[WaiterID, *waiter]
	// inner holds the waiting requests of sessions nested in other owners, by outer owner. It is not encoded.
	inner cow.Tree[innerKey, *waiter]
	// reordered is the position of the last change of rules, or of the last grant that a drain put first.
	reordered Position
	// rules holds the rules by namespace or lock.
	rules cow.Tree[string, *rules]
	// left holds the principals that made what outlives its session.
	left cow.Tree[Leftover, string]
	// receipts holds what became of the secrets that were used recently, the oldest first.
	receipts cow.Queue[receipt]
	// records holds the rate limiters, runs and floors. rateWaiters counts their waiters.
	records     cow.Tree[RecordKey, *keyedRecord]
	rateWaiters int
	// rateReceipts holds the recent rate limit requests that had an effect, oldest first.
	rateReceipts cow.Queue[rateReceipt]
	// acl is nil if no access control list was ever set.
	acl *acl
	// federation is nil if the cluster has no table of routes.
	federation *federation
}

func newState(epoch uint64, limits Limits) state {
	return state{
		epoch:         epoch,
		limits:        limits,
		sessions:      cow.New[SessionID, *session](cmp.Compare[SessionID]),
		locks:         cow.New[string, *lock](strings.Compare),
		waiting:       cow.New[WaiterID, *waiter](cmp.Compare[WaiterID]),
		inner:         cow.New[innerKey, *waiter](innerKey.compare),
		rules:         cow.New[string, *rules](strings.Compare),
		pendingChecks: cow.New[pendingCheck, round](pendingCheck.compare),
		left:          cow.New[Leftover, string](Leftover.compare),
		records:       cow.New[RecordKey, *keyedRecord](RecordKey.compare),
	}
}

// round is a pass over all waiters, in log order, that may take several entries.
type round struct {
	// next is the first waiter still to be processed, with all later ones; 0 if the pass has ended.
	next WaiterID
	// again is the waiter at which another pass starts after this one, or 0.
	again WaiterID
}

// from schedules a waiter and all later ones. It never moves the current pass back, so that every
// waiter is reached even if others are scheduled all the time.
func (r *round) from(id WaiterID) {
	switch {
	case r.next == 0:
		r.next = id
	case id < r.next && (r.again == 0 || id < r.again):
		r.again = id
	}
}

// end ends the pass and starts the next one, if scheduled.
func (r *round) end() { r.next, r.again = r.again, 0 }

// record is the common part of all records in the trees. A record is changed in place only in the
// generation that created or copied it. Each View raises the engine's generation, so records that a
// view can see are never written again, except for sum and dirty, which no view reads.
//
// dirty is the record's index, plus one, in the digest's list of changed records; 0 if it is not in the list. Each kind of record
// declares it beside its other small fields, where it needs no padding.
type record struct {
	generation uint64
	// sum is the record's fingerprint in the digest. It is valid while dirty is 0.
	sum uint64
}
