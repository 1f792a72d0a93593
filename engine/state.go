package engine

import (
	"cmp"
	"strings"

	"lockstep/engine/cow"
)

// state is the replicated state. A View is a shallow copy of it, protected by incrementing the
// generation (see record).
type state struct {
	// generation counts the views taken so far, starting at 1. It is local to this replica.
	generation uint64

	epoch          uint64
	limits         Limits
	clusterVersion ClusterVersion

	// index and term identify the last applied entry.
	index uint64
	term  uint64
	time  LogTime

	leadership Leadership

	// These counters hold the most recently assigned values. Values are never reused.
	lastSession SessionID
	lastWaiter  WaiterID
	lastToken   Token
	lastAge     uint64
	lastArrival uint64

	// deadlocks holds the most recent deadlocks, oldest first.
	deadlocks []Deadlock
	// pendingChecks tracks the progress of deferred deadlock checks by owner.
	pendingChecks cow.Tree[pendingCheck, round]
	// recheck and requeued track the deadlock detection and requeueing passes that follow a rule or route change.
	recheck, requeued round
	lastRevocation    uint64

	// These totals are derived from the locks and are not stored in snapshots.
	usedLocks  uint64
	grants     uint64
	waiters    uint64
	values     uint64
	valueBytes uint64
	// leases is the number of entries in the sessions tree that are leases.
	leases int

	sessions cow.Tree[SessionID, *session]
	locks    cow.Tree[string, *lock]
	waiting  cow.Tree[WaiterID, *waiter]
	// inner indexes the waiters of nested sessions by outer owner. It is not encoded.
	inner cow.Tree[innerKey, *waiter]
	// reordered is the last position at which waiters may have been reordered by a rule change or a drain.
	reordered Position
	// rules holds the rules by namespace or lock.
	rules cow.Tree[string, *rules]
	// left maps each leftover to the principal that it is charged to.
	left cow.Tree[OrphanedResource, string]
	// receipts caches the outcomes of recent lease and key requests for retries, oldest first.
	receipts cow.Queue[receipt]
	// records holds the rate limiters and run history. rateWaiters is the total number of queued rate
	// limit requests.
	records     cow.Tree[RecordKey, *keyedRecord]
	rateWaiters int
	// rateReceipts holds the recent rate limit requests that had an effect, oldest first.
	rateReceipts cow.Queue[rateReceipt]
	// acl is nil if no access control list was ever set.
	acl *acl
	// federation is nil for a standalone cluster.
	federation *federation
}

func newState(epoch uint64, limits Limits) state {
	return state{
		generation:    1,
		epoch:         epoch,
		limits:        limits,
		sessions:      cow.New[SessionID, *session](cmp.Compare[SessionID]),
		locks:         cow.New[string, *lock](strings.Compare),
		waiting:       cow.New[WaiterID, *waiter](cmp.Compare[WaiterID]),
		inner:         cow.New[innerKey, *waiter](innerKey.compare),
		rules:         cow.New[string, *rules](strings.Compare),
		pendingChecks: cow.New[pendingCheck, round](pendingCheck.compare),
		left:          cow.New[OrphanedResource, string](OrphanedResource.compare),
		records:       cow.New[RecordKey, *keyedRecord](RecordKey.compare),
	}
}

// round tracks the progress of a scan over all waiters, which may span several log entries.
type round struct {
	// next is the next waiter to process, or 0 if the pass is complete.
	next WaiterID
	// again is the starting point for a follow-up pass, or 0 if none is scheduled.
	again WaiterID
}

// from schedules a scan of all waiters whose IDs are at least id. It never rewinds the current scan,
// so repeated calls cannot starve later waiters.
func (r *round) from(id WaiterID) {
	switch {
	case r.next == 0:
		r.next = id
	case id < r.next && (r.again == 0 || id < r.again):
		r.again = id
	}
}

// end completes the current pass and starts the follow-up pass, if any.
func (r *round) end() { r.next, r.again = r.again, 0 }

// record is embedded in every copy-on-write record. A record is writable only in the generation that
// created or cloned it. Each View increments the generation, so records visible to a view never
// change, except for sum and dirty, which views do not read.
//
// Each record type also has a dirty field, which is its 1-based index in the digest's dirty list, or 0
// if it is clean. The field is declared in the outer struct to avoid padding.
type record struct {
	generation uint64
	// sum is the record's fingerprint in the digest. It is valid while dirty is 0.
	sum uint64
}
