package engine

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/engine/fingerprint"
)

// A command only glances at the wait-for graph. A search that needs more is left to later entries, which log time paces, and
// in which the principals take turns. Otherwise a request of a few bytes could keep all replicas busy, and delay the searches
// of everybody else.

// searchStep is the log time from one entry that continues searches to the next. Such an entry may take 10 ms, and few
// requests of others must wait for one.
const searchStep = LogTime(time.Second)

// doubt names an owner whose waits must still be examined for deadlocks: its own, and those of the sessions inside of it.
type doubt struct {
	principal string
	Outer
}

func (d doubt) compare(k doubt) int {
	return cmp.Or(strings.Compare(d.principal, k.principal), cmp.Compare(d.Session, k.Session), cmp.Compare(d.Owner, k.Owner))
}

// turnKey orders the doubts of a principal by the wait that is next, so that later doubts starve no earlier one.
type turnKey struct {
	doubt
	next WaiterID
}

func (k turnKey) compare(l turnKey) int {
	return cmp.Or(strings.Compare(k.principal, l.principal), cmp.Compare(k.next, l.next), k.doubt.compare(l.doubt))
}

// doubt records that a request must still be examined for deadlocks.
func (e *Engine) doubt(s *session, w *waiter) {
	e.doubtFrom(doubt{s.client.Principal, Outer{s.id, w.owner}}, w.id)
}

// doubtInside records that the requests of sessions inside of an owner must be examined for deadlocks again, because the
// owner was granted something: requests that waited for others before may now wait for this grant, and thereby for them.
func (e *Engine) doubtInside(s *session, owner OwnerID) {
	if o := (Outer{s.id, owner}); e.nextInside(o, 1) != nil {
		e.doubtFrom(doubt{s.client.Principal, o}, 1)
	}
}

// doubtFrom schedules the waits of an owner from an ID on.
func (e *Engine) doubtFrom(d doubt, id WaiterID) {
	r, _ := e.doubts.Get(d)
	r.from(id)
	e.setDoubt(d, r)
}

// setDoubt stores how far the waits of an owner have been examined. A round that has ended is removed.
func (e *Engine) setDoubt(d doubt, r round) {
	if old, known := e.doubts.Get(d); known {
		e.doubts.Delete(e.generation, d)
		e.turns.Delete(0, turnKey{d, old.next})
		e.digest.sum -= e.sumOfDoubt(d, old)
	}
	if r.next != 0 {
		e.doubts.Insert(e.generation, d, r)
		e.turns.Insert(0, turnKey{d, r.next}, struct{}{})
		e.digest.sum += e.sumOfDoubt(d, r)
	}
}

// dropDoubts forgets the owners for which nothing is left to examine after a wait has ended. So doubts take no more
// memory than waits.
func (e *Engine) dropDoubts(s *session, w *waiter) {
	if e.doubts.Len() == 0 {
		return
	}
	for _, o := range append([]Outer{{s.id, w.owner}}, s.outers()...) {
		if e.nextWait(o, 1) == nil {
			e.setDoubt(doubt{s.client.Principal, o}, round{})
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
	if before/searchStep == e.time/searchStep {
		return
	}
	e.looks = e.portions.looks
	for _, principal := range e.inTurn() {
		e.examine(principal)
	}
	e.looks = e.portions.looks / partAfterRules
	e.examineAll()
	e.looks = e.portions.looks
}

// partAfterRules is the part of a portion that each searchStep spends after a change of rules, as its inverse.
const partAfterRules = 4

// inTurn returns the principals that have doubts, in the order of their names. Each searchStep begins with the next one.
func (e *Engine) inTurn() (principals []string) {
	for d, found := e.firstDoubt(""); found; d, found = e.firstDoubt(d.principal + "\x00") {
		principals = append(principals, d.principal)
	}
	if len(principals) == 0 {
		return nil
	}
	first := int(e.time / searchStep % LogTime(len(principals)))
	return slices.Concat(principals[first:], principals[:first])
}

// firstDoubt returns the first doubt of a principal, or else of those after it.
func (e *Engine) firstDoubt(principal string) (d doubt, found bool) {
	for k := range e.turns.From(turnKey{doubt: doubt{principal: principal}}) {
		return k.doubt, true
	}
	return d, false
}

// examine searches for deadlocks among the doubts of a principal, as far as the entry's portion allows.
func (e *Engine) examine(principal string) {
	for since := e.visits; e.looks > 0; e.look() {
		d, found := e.firstDoubt(principal)
		if !found || d.principal != principal {
			return
		}
		r, _ := e.doubts.Get(d)
		next := r
		w := e.nextWait(d.Outer, r.next)
		if w == nil {
			next.end()
			e.setDoubt(d, next)
			continue
		}
		next.next = w.id + 1
		e.setDoubt(d, next) // first, because breaking a deadlock may change it
		if !e.examineOne(w, searchWhole, &since) {
			e.setDoubt(d, r)
			return
		}
	}
}

// examineAll searches for deadlocks among all requests that doubted covers, in log order, as far as the entry's portion
// allows.
//
// It examines only requests whose owner, or an outer one, may hold something. Every cycle contains one of them, because
// the order of the queues alone forms no cycle. Other requests can be on a cycle only between two
// of these, and refusing them would free nothing.
func (e *Engine) examineAll() {
	since := e.visits
	for e.doubted.next != 0 {
		id, w, found := first(&e.carriers, e.doubted.next)
		if !found {
			e.doubted.end()
			return
		}
		e.doubted.next = id
		if !e.examineOne(w, searchAfterRules, &since) {
			return
		}
		e.doubted.next = id + 1
		if !e.look() {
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

func (e *Engine) sumOfDoubt(d doubt, r round) uint64 {
	e.scratch = appendDoubt(e.scratch[:0], d, r)
	return fingerprint.Of(seedDoubt, e.scratch)
}

func appendDoubt(dst []byte, d doubt, r round) []byte { return writer(dst).doubt(&d, &r).data }

func (x codec) doubt(d *doubt, r *round) codec {
	return x.string(&d.principal).session(&d.Session).owner(&d.Owner).waiter(&r.next).waiter(&r.again)
}
