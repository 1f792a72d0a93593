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

// searchInterval is how often deferred searches run. Each round can take 10 ms, so the interval is
// long enough that few requests are delayed.
const searchInterval = LogTime(time.Second)

// pendingCheck identifies an owner whose waiting requests still need to be checked for deadlocks. This
// includes requests from nested sessions.
type pendingCheck struct {
	principal string
	EnclosingOwner
}

func (d pendingCheck) compare(k pendingCheck) int {
	return cmp.Or(strings.Compare(d.principal, k.principal), cmp.Compare(d.Session, k.Session), cmp.Compare(d.Owner, k.Owner))
}

// checkKey orders a principal's pending checks by their next waiter, so that new checks cannot starve old ones.
type checkKey struct {
	pendingCheck
	next WaiterID
}

func (k checkKey) compare(l checkKey) int {
	return cmp.Or(strings.Compare(k.principal, l.principal), cmp.Compare(k.next, l.next), k.pendingCheck.compare(l.pendingCheck))
}

// deferCheck schedules a deadlock check for w.
func (dd *deadlockDetector) deferCheck(s *session, w *waiter) {
	dd.deferChecksFrom(pendingCheck{s.client.Principal, EnclosingOwner{s.id, w.owner}}, w.id)
}

// deferNestedChecks schedules deadlock checks for an owner's nested sessions after the owner acquires
// a lock. Waiters blocked by the new grant now depend on those sessions, which may complete a cycle.
func (dd *deadlockDetector) deferNestedChecks(s *session, owner OwnerID) {
	if o := (EnclosingOwner{s.id, owner}); dd.nextInside(o, 1) != nil {
		dd.deferChecksFrom(pendingCheck{s.client.Principal, o}, 1)
	}
}

// deferChecksFrom schedules checks for an owner's waiters, starting at id.
func (dd *deadlockDetector) deferChecksFrom(d pendingCheck, id WaiterID) {
	r, _ := cow.Get(&dd.pendingChecks, d)
	r.from(id)
	dd.setPendingCheck(d, r)
}

// setPendingCheck saves the progress of an owner's check, or deletes the check if it is complete.
func (dd *deadlockDetector) setPendingCheck(d pendingCheck, r round) {
	if old, known := cow.Get(&dd.pendingChecks, d); known {
		cow.Delete(&dd.pendingChecks, dd.generation, d)
		cow.Delete(&dd.checkOrder, 0, checkKey{d, old.next})
		dd.digest.sum -= dd.pendingCheckSum(d, old)
	}
	if r.next != 0 {
		cow.Insert(&dd.pendingChecks, dd.generation, d, r)
		cow.Insert(&dd.checkOrder, 0, checkKey{d, r.next}, struct{}{})
		dd.digest.sum += dd.pendingCheckSum(d, r)
	}
}

// dropPendingChecks deletes checks for owners that are no longer waiting, so that pending checks
// cannot accumulate.
func (dd *deadlockDetector) dropPendingChecks(s *session, w *waiter) {
	if cow.Len(&dd.pendingChecks) == 0 {
		return
	}
	for _, o := range append([]EnclosingOwner{{s.id, w.owner}}, s.outers()...) {
		if dd.nextWait(o, 1) == nil {
			dd.setPendingCheck(pendingCheck{s.client.Principal, o}, round{})
		}
	}
}

// nextWait returns the owner's first direct or nested waiter with an ID of at least from, or nil.
func (st *state) nextWait(o EnclosingOwner, from WaiterID) *waiter {
	inner := st.nextInside(o, from)
	if s, lives := cow.Get(&st.sessions, o.Session); lives {
		if w, asks := cow.Get(&s.own.asking, o.Owner); asks && w.id >= from && (inner == nil || w.id < inner.id) {
			return w
		}
	}
	return inner
}

// nextInside is like nextWait, but considers only nested sessions.
func (st *state) nextInside(o EnclosingOwner, from WaiterID) *waiter {
	for k, w := range cow.From(&st.inner, innerKey{o, from}) {
		if k.EnclosingOwner == o {
			return w
		}
		break
	}
	return nil
}

// searchMore runs deferred searches once per searchInterval. before is the previous entry's log time.
func (e *Engine) searchMore(before LogTime) {
	if before/searchInterval == e.time/searchInterval {
		return
	}
	e.searchSteps = e.budgets.searchSteps
	for _, principal := range e.detector.principalsRoundRobin() {
		e.examine(principal)
	}
	e.searchSteps = e.budgets.searchSteps / recheckDivisor
	e.examineAll()
	e.searchSteps = e.budgets.searchSteps
}

// recheckDivisor limits rechecks after a rule change to 1/recheckDivisor of the search budget per interval.
const recheckDivisor = 4

// principalsRoundRobin returns the principals with pending checks, sorted by name and rotated by one
// for each searchInterval.
func (dd *deadlockDetector) principalsRoundRobin() (principals []string) {
	for d, found := dd.firstPendingCheck(""); found; d, found = dd.firstPendingCheck(d.principal + "\x00") {
		principals = append(principals, d.principal)
	}
	if len(principals) == 0 {
		return nil
	}
	first := int(dd.time / searchInterval % LogTime(len(principals)))
	return slices.Concat(principals[first:], principals[:first])
}

// firstPendingCheck returns the first pending check at or after the given principal.
func (dd *deadlockDetector) firstPendingCheck(principal string) (d pendingCheck, found bool) {
	for k := range cow.From(&dd.checkOrder, checkKey{pendingCheck: pendingCheck{principal: principal}}) {
		return k.pendingCheck, true
	}
	return d, false
}

// examine runs a principal's pending deadlock checks until the entry's budget is spent.
func (e *Engine) examine(principal string) {
	for since := e.detector.visits; e.searchSteps > 0; e.spendStep() {
		d, found := e.detector.firstPendingCheck(principal)
		if !found || d.principal != principal {
			return
		}
		r, _ := cow.Get(&e.pendingChecks, d)
		next := r
		w := e.nextWait(d.EnclosingOwner, r.next)
		if w == nil {
			next.end()
			e.detector.setPendingCheck(d, next)
			continue
		}
		next.next = w.id + 1
		e.detector.setPendingCheck(d, next) // save first, because breaking a deadlock may update the check
		if !e.examineOne(w, searchFull, &since) {
			e.detector.setPendingCheck(d, r)
			return
		}
	}
}

// examineAll rechecks waiters for deadlocks after a rule change. It processes them in log order until
// the entry's budget is spent.
//
// It checks only waiters whose owner or outer owners may hold locks. Every cycle includes at least one, because
// queue order alone is acyclic. Rejecting any other waiter in a cycle would not release any locks.
func (e *Engine) examineAll() {
	since := e.detector.visits
	for e.recheck.next != 0 {
		id, w, found := first(&e.detector.carriers, e.recheck.next)
		if !found {
			e.recheck.end()
			return
		}
		e.recheck.next = id
		if !e.examineOne(w, searchAfterRules, &since) {
			return
		}
		e.recheck.next = id + 1
		if !e.spendStep() {
			return
		}
	}
}

// examineOne checks one waiter for a deadlock. It skips the waiter if a graph traversal numbered higher than
// *since has already visited it, because that traversal found no deadlock and the state has not changed.
func (e *Engine) examineOne(w *waiter, how search, since *uint64) (sure bool) {
	if s, _ := cow.Get(&e.sessions, w.session); w.visit > *since || !e.rulesOf(w.path()).DeadlockScheme.detects() || !e.fit(s, w) {
		return true
	}
	result := e.breakDeadlock(w, how)
	if result.mayHaveDeadlock {
		*since = e.detector.visits
	}
	return result.isConclusive
}

func (dd *deadlockDetector) pendingCheckSum(d pendingCheck, r round) uint64 {
	dd.digest.scratch = appendPendingCheck(dd.digest.scratch[:0], d, r)
	return fingerprint.Of(seedPendingCheck, dd.digest.scratch)
}

func appendPendingCheck(dst []byte, d pendingCheck, r round) []byte {
	return writer(dst).pendingCheck(&d, &r).data
}

func (x codec) pendingCheck(d *pendingCheck, r *round) codec {
	return x.string(&d.principal).session(&d.Session).owner(&d.Owner).waiter(&r.next).waiter(&r.again)
}
