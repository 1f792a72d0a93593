package engine

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/engine/cow"
	"lockstep/engine/fingerprint"
)

// Commands run only a short deadlock search inline. Longer searches are deferred, and run at fixed
// intervals of log time with principals scheduled round-robin. This prevents a small request from
// consuming CPU on every replica and delaying deadlock detection for other principals.

// deadlockCheckInterval is how often deferred searches run. Each round can take 10 ms, so the interval is
// long enough that few requests are delayed.
const deadlockCheckInterval = LogTime(time.Second)

// pendingDeadlockCheck identifies an owner whose waiting requests still need to be checked for deadlocks. This
// includes requests from nested sessions.
type pendingDeadlockCheck struct {
	principal string
	EnclosingOwner
}

func (d pendingDeadlockCheck) compare(k pendingDeadlockCheck) int {
	return cmp.Or(strings.Compare(d.principal, k.principal), cmp.Compare(d.Session, k.Session), cmp.Compare(d.Owner, k.Owner))
}

// pendingCheckOrderKey orders a principal's pending checks by their next waiter, so that new checks
// cannot starve old ones.
type pendingCheckOrderKey struct {
	pendingDeadlockCheck
	nextWaiterID WaiterID
}

func (k pendingCheckOrderKey) compare(l pendingCheckOrderKey) int {
	return cmp.Or(strings.Compare(k.principal, l.principal), cmp.Compare(k.nextWaiterID, l.nextWaiterID),
		k.pendingDeadlockCheck.compare(l.pendingDeadlockCheck))
}

func (dd *deadlockDetector) deferCheck(s *session, w *waiter) {
	dd.deferChecksFrom(pendingDeadlockCheck{s.client.Principal, EnclosingOwner{s.id, w.owner}}, w.id)
}

// deferNestedChecks schedules deadlock checks for an owner's nested sessions after the owner acquires
// a lock. Waiters blocked by the new grant now depend on those sessions, which may complete a cycle.
func (dd *deadlockDetector) deferNestedChecks(s *session, owner OwnerID) {
	if o := (EnclosingOwner{s.id, owner}); dd.nextNestedWaiter(o, 1) != nil {
		dd.deferChecksFrom(pendingDeadlockCheck{s.client.Principal, o}, 1)
	}
}

func (dd *deadlockDetector) deferChecksFrom(d pendingDeadlockCheck, id WaiterID) {
	r, _ := cow.Get(&dd.deadlockChecks, d)
	r.scheduleFrom(id)
	dd.setPendingCheck(d, r)
}

// setPendingCheck saves the progress of an owner's check, or deletes the check if it is complete.
func (dd *deadlockDetector) setPendingCheck(d pendingDeadlockCheck, r waiterScan) {
	if old, known := cow.Get(&dd.deadlockChecks, d); known {
		cow.Delete(&dd.deadlockChecks, dd.viewGeneration, d)
		cow.Delete(&dd.pendingCheckOrder, 0, pendingCheckOrderKey{d, old.nextID})
		dd.digest.fingerprintSum -= dd.pendingCheckFingerprint(d, old)
	}
	if r.nextID != 0 {
		cow.Insert(&dd.deadlockChecks, dd.viewGeneration, d, r)
		cow.Insert(&dd.pendingCheckOrder, 0, pendingCheckOrderKey{d, r.nextID}, struct{}{})
		dd.digest.fingerprintSum += dd.pendingCheckFingerprint(d, r)
	}
}

// dropPendingChecks deletes checks for owners that are no longer waiting, so that pending checks
// cannot accumulate.
func (dd *deadlockDetector) dropPendingChecks(s *session, w *waiter) {
	if cow.Len(&dd.deadlockChecks) == 0 {
		return
	}
	for _, o := range append([]EnclosingOwner{{s.id, w.owner}}, s.enclosingOwners()...) {
		if dd.nextOwnerWaiter(o, 1) == nil {
			dd.setPendingCheck(pendingDeadlockCheck{s.client.Principal, o}, waiterScan{})
		}
	}
}

// nextOwnerWaiter returns the owner's first direct or nested waiter with an ID of at least from, or nil.
func (st *state) nextOwnerWaiter(o EnclosingOwner, from WaiterID) *waiter {
	inner := st.nextNestedWaiter(o, from)
	if s, exists := cow.Get(&st.sessions, o.Session); exists {
		if w, isWaiting := cow.Get(&s.index.waitersByOwner, o.Owner); isWaiting && w.id >= from && (inner == nil || w.id < inner.id) {
			return w
		}
	}
	return inner
}

// nextNestedWaiter is like nextOwnerWaiter, but considers only nested sessions.
func (st *state) nextNestedWaiter(o EnclosingOwner, from WaiterID) *waiter {
	for k, w := range cow.AllFrom(&st.nestedWaiters, nestedWaiterKey{o, from}) {
		if k.EnclosingOwner == o {
			return w
		}
		break
	}
	return nil
}

// runDeferredDeadlockChecks runs deferred searches once per deadlockCheckInterval. previousTime is the
// previous entry's log time.
func (e *Engine) runDeferredDeadlockChecks(previousTime LogTime) {
	if previousTime/deadlockCheckInterval == e.logTime/deadlockCheckInterval {
		return
	}
	e.searchStepsLeft = e.workLimits.searchSteps
	for _, principal := range e.deadlockDetector.principalsRoundRobin() {
		e.runPrincipalDeadlockChecks(principal)
	}
	e.searchStepsLeft = e.workLimits.searchSteps / deadlockScanBudgetDivisor
	e.continueDeadlockScan()
	e.searchStepsLeft = e.workLimits.searchSteps
}

// deadlockScanBudgetDivisor limits rechecks after a rule change to 1/deadlockScanBudgetDivisor of the search budget per interval.
const deadlockScanBudgetDivisor = 4

// principalsRoundRobin returns the principals with pending checks, sorted by name and rotated by one
// for each deadlockCheckInterval.
func (dd *deadlockDetector) principalsRoundRobin() (principals []string) {
	for d, found := dd.firstPendingCheck(""); found; d, found = dd.firstPendingCheck(d.principal + "\x00") {
		principals = append(principals, d.principal)
	}
	if len(principals) == 0 {
		return nil
	}
	first := int(dd.logTime / deadlockCheckInterval % LogTime(len(principals)))
	return slices.Concat(principals[first:], principals[:first])
}

// firstPendingCheck returns the first pending check at or after the given principal.
func (dd *deadlockDetector) firstPendingCheck(principal string) (d pendingDeadlockCheck, found bool) {
	for k := range cow.AllFrom(&dd.pendingCheckOrder, pendingCheckOrderKey{pendingDeadlockCheck: pendingDeadlockCheck{principal: principal}}) {
		return k.pendingDeadlockCheck, true
	}
	return d, false
}

// runPrincipalDeadlockChecks runs a principal's pending deadlock checks until the entry's budget is spent.
func (e *Engine) runPrincipalDeadlockChecks(principal string) {
	for since := e.deadlockDetector.traversalCount; e.searchStepsLeft > 0; e.spendSearchStep() {
		d, found := e.deadlockDetector.firstPendingCheck(principal)
		if !found || d.principal != principal {
			return
		}
		r, _ := cow.Get(&e.deadlockChecks, d)
		next := r
		w := e.nextOwnerWaiter(d.EnclosingOwner, r.nextID)
		if w == nil {
			next.finishPass()
			e.deadlockDetector.setPendingCheck(d, next)
			continue
		}
		next.nextID = w.id + 1
		e.deadlockDetector.setPendingCheck(d, next) // save first, because breaking a deadlock may update the check
		if !e.checkForDeadlock(w, deadlockSearchFull, &since) {
			e.deadlockDetector.setPendingCheck(d, r)
			return
		}
	}
}

// continueDeadlockScan rechecks waiters for deadlocks after a rule change. It processes them in log order until
// the entry's budget is spent.
//
// It checks only waiters whose owner or outer owners may hold locks. Every cycle includes at least one, because
// queue order alone is acyclic. Rejecting any other waiter in a cycle would not release any locks.
func (e *Engine) continueDeadlockScan() {
	since := e.deadlockDetector.traversalCount
	for e.deadlockScan.nextID != 0 {
		id, w, found := firstWaiterFrom(&e.deadlockDetector.waitersHoldingLocks, e.deadlockScan.nextID)
		if !found {
			e.deadlockScan.finishPass()
			return
		}
		e.deadlockScan.nextID = id
		if !e.checkForDeadlock(w, deadlockSearchAfterRuleChange, &since) {
			return
		}
		e.deadlockScan.nextID = id + 1
		if !e.spendSearchStep() {
			return
		}
	}
}

// checkForDeadlock checks one waiter for a deadlock. It skips the waiter if a graph traversal numbered higher than
// *since has already visited it, because that traversal found no deadlock and the state has not changed.
func (e *Engine) checkForDeadlock(w *waiter, kind deadlockSearchKind, since *uint64) (isConclusive bool) {
	if s, _ := cow.Get(&e.sessions, w.session); w.lastDeadlockTraversal > *since ||
		!e.effectiveRules(w.firstPath()).DeadlockScheme.detectsDeadlocks() || !e.isEligibleForGrant(s, w) {
		return true
	}
	result := e.breakDeadlock(w, kind)
	if result.mayHaveDeadlock {
		*since = e.deadlockDetector.traversalCount
	}
	return result.isConclusive
}

func (dd *deadlockDetector) pendingCheckFingerprint(d pendingDeadlockCheck, r waiterScan) uint64 {
	dd.digest.scratch = appendDeadlockCheck(dd.digest.scratch[:0], d, r)
	return fingerprint.Of(hashSeedDeadlockCheck, dd.digest.scratch)
}

func appendDeadlockCheck(dst []byte, d pendingDeadlockCheck, r waiterScan) []byte {
	return newEncoder(dst).pendingDeadlockCheck(&d, &r).data
}

func (x codec) pendingDeadlockCheck(d *pendingDeadlockCheck, r *waiterScan) codec {
	return x.string(&d.principal).session(&d.Session).owner(&d.Owner).waiter(&r.nextID).waiter(&r.restartID)
}
