package engine

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/engine/fingerprint"
)

// A command runs only a short, inline search of the wait-for graph. A longer search is deferred to later entries, which
// run at fixed intervals of log time and serve the principals round-robin. Otherwise a request of a few bytes could keep
// all replicas busy, and delay the searches of all other principals.

// searchInterval is the log time from one entry that continues searches to the next. Such an entry may take 10 ms, and few
// requests of others must wait for one.
const searchInterval = LogTime(time.Second)

// pendingCheck is an owner whose waits, including those of nested sessions, still need deadlock detection.
type pendingCheck struct {
	principal string
	Outer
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

// deferCheck records that a request must still be examined for deadlocks.
func (e *Engine) deferCheck(s *session, w *waiter) {
	e.deferChecksFrom(pendingCheck{s.client.Principal, Outer{s.id, w.owner}}, w.id)
}

// deferNestedChecks records that the requests of sessions nested in an owner must be examined for deadlocks again, because the
// owner was granted something: requests that waited for others before may now wait for this grant, and thereby for them.
func (e *Engine) deferNestedChecks(s *session, owner OwnerID) {
	if o := (Outer{s.id, owner}); e.nextInside(o, 1) != nil {
		e.deferChecksFrom(pendingCheck{s.client.Principal, o}, 1)
	}
}

// deferChecksFrom schedules the waits of an owner from an ID on.
func (e *Engine) deferChecksFrom(d pendingCheck, id WaiterID) {
	r, _ := e.pendingChecks.Get(d)
	r.from(id)
	e.setPendingCheck(d, r)
}

// setPendingCheck stores how far the waits of an owner have been examined. A round that has ended is removed.
func (e *Engine) setPendingCheck(d pendingCheck, r round) {
	if old, known := e.pendingChecks.Get(d); known {
		e.pendingChecks.Delete(e.generation, d)
		e.checkOrder.Delete(0, checkKey{d, old.next})
		e.digest.sum -= e.sumOfPendingCheck(d, old)
	}
	if r.next != 0 {
		e.pendingChecks.Insert(e.generation, d, r)
		e.checkOrder.Insert(0, checkKey{d, r.next}, struct{}{})
		e.digest.sum += e.sumOfPendingCheck(d, r)
	}
}

// dropPendingChecks forgets the owners for which nothing is left to examine after a wait has ended. So pending checks take no more
// memory than waits.
func (e *Engine) dropPendingChecks(s *session, w *waiter) {
	if e.pendingChecks.Len() == 0 {
		return
	}
	for _, o := range append([]Outer{{s.id, w.owner}}, s.outers()...) {
		if e.nextWait(o, 1) == nil {
			e.setPendingCheck(pendingCheck{s.client.Principal, o}, round{})
		}
	}
}

// nextWait returns the first request with an ID of at least from for which an owner waits, or nil.
func (e *Engine) nextWait(o Outer, from WaiterID) *waiter {
	inner := e.nextInside(o, from)
	if s, lives := e.sessions.Get(o.Session); lives {
		if w, asks := s.own.asking.Get(o.Owner); asks && w.id >= from && (inner == nil || w.id < inner.id) {
			return w
		}
	}
	return inner
}

// nextInside is like nextWait, without the owner's own request.
func (e *Engine) nextInside(o Outer, from WaiterID) *waiter {
	for k, w := range e.inner.From(innerKey{o, from}) {
		if k.Outer == o {
			return w
		}
		break
	}
	return nil
}

// searchMore continues the searches that are left, after an entry at the log time before.
func (e *Engine) searchMore(before LogTime) {
	if before/searchInterval == e.time/searchInterval {
		return
	}
	e.searchSteps = e.budgets.searchSteps
	for _, principal := range e.principalsRoundRobin() {
		e.examine(principal)
	}
	e.searchSteps = e.budgets.searchSteps / recheckDivisor
	e.examineAll()
	e.searchSteps = e.budgets.searchSteps
}

// recheckDivisor limits the recheck after a change of rules: each searchInterval spends 1/recheckDivisor of the budget on it.
const recheckDivisor = 4

// principalsRoundRobin returns the principals that have pending checks, in the order of their names. Each searchInterval
// begins with the next one.
func (e *Engine) principalsRoundRobin() (principals []string) {
	for d, found := e.firstPendingCheck(""); found; d, found = e.firstPendingCheck(d.principal + "\x00") {
		principals = append(principals, d.principal)
	}
	if len(principals) == 0 {
		return nil
	}
	first := int(e.time / searchInterval % LogTime(len(principals)))
	return slices.Concat(principals[first:], principals[:first])
}

// firstPendingCheck returns the first pending check of a principal, or else of the next principal that has one.
func (e *Engine) firstPendingCheck(principal string) (d pendingCheck, found bool) {
	for k := range e.checkOrder.From(checkKey{pendingCheck: pendingCheck{principal: principal}}) {
		return k.pendingCheck, true
	}
	return d, false
}

// examine searches for deadlocks among the pending checks of a principal, as far as the entry's budget allows.
func (e *Engine) examine(principal string) {
	for since := e.visits; e.searchSteps > 0; e.spendStep() {
		d, found := e.firstPendingCheck(principal)
		if !found || d.principal != principal {
			return
		}
		r, _ := e.pendingChecks.Get(d)
		next := r
		w := e.nextWait(d.Outer, r.next)
		if w == nil {
			next.end()
			e.setPendingCheck(d, next)
			continue
		}
		next.next = w.id + 1
		e.setPendingCheck(d, next) // first, because breaking a deadlock may change it
		if !e.examineOne(w, searchFull, &since) {
			e.setPendingCheck(d, r)
			return
		}
	}
}

// examineAll searches for deadlocks among all requests that recheck covers, in log order, as far as the entry's budget
// allows.
//
// It examines only requests whose owner, or an outer one, may hold something. Every cycle contains one of them, because
// the order of the queues alone forms no cycle. Other requests can be on a cycle only between two
// of these, and rejecting them would free nothing.
func (e *Engine) examineAll() {
	since := e.visits
	for e.recheck.next != 0 {
		id, w, found := first(&e.carriers, e.recheck.next)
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

// examineOne is breakDeadlock for one of several requests. It skips those that a walk after the one numbered since has
// visited: a request in a graph without stuck requests is on no cycle, as long as nothing changes.
func (e *Engine) examineOne(w *waiter, how search, since *uint64) (sure bool) {
	if s, _ := e.sessions.Get(w.session); w.visit > *since || !e.rulesOf(w.path()).Scheme.detects() || !e.fit(s, w) {
		return true
	}
	e.graph.stuck = false
	_, sure = e.breakDeadlock(w, how)
	if e.graph.stuck {
		*since = e.visits
	}
	return sure
}

func (e *Engine) sumOfPendingCheck(d pendingCheck, r round) uint64 {
	e.scratch = appendPendingCheck(e.scratch[:0], d, r)
	return fingerprint.Of(seedPendingCheck, e.scratch)
}

func appendPendingCheck(dst []byte, d pendingCheck, r round) []byte {
	return writer(dst).pendingCheck(&d, &r).data
}

func (x codec) pendingCheck(d *pendingCheck, r *round) codec {
	return x.string(&d.principal).session(&d.Session).owner(&d.Owner).waiter(&r.next).waiter(&r.again)
}
