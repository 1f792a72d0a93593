package engine

import (
	"cmp"
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/mode"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// Policy determines the order in which waiters are served. See package queue.
type Policy = queue.Policy

// Queue policies.
const (
	FIFO     = queue.FIFO
	Priority = queue.Priority
	Hybrid   = queue.Hybrid
	Deadline = queue.Deadline
	Random   = queue.Random
)

// Scheme is a namespace's deadlock handling strategy.
type Scheme uint8

const (
	// Timeout performs no detection and relies on wait timeouts to break deadlocks.
	Timeout Scheme = 1
	// Detect finds deadlocks and breaks each one by rejecting a request. See breakDeadlock.
	Detect Scheme = 2
	// WaitDie rejects a request that would wait for an older owner. Queue policies and conversions can
	// still move an older owner ahead later, so deadlock detection also runs.
	WaitDie Scheme = 3
	// WoundWait preempts younger owners that block an older one by revoking their grants. As with
	// WaitDie, deadlock detection also runs.
	WoundWait Scheme = 4
	// Ordered requires each owner to acquire locks in path order. Upgrades can still form a cycle, so
	// deadlock detection also runs.
	Ordered Scheme = 5
)

// Valid reports whether the scheme exists.
func (s Scheme) Valid() bool { return s >= Timeout && s <= Ordered }

// detects reports whether the engine searches for deadlocks under this scheme.
func (s Scheme) detects() bool { return s != Timeout }

// Rules configures queuing, hierarchy and deadlock handling for a namespace.
type Rules struct {
	// Hierarchy is set if locking a path also locks all paths below it.
	Hierarchy      bool
	Policy         Policy
	DeadlockScheme Scheme
	// AgingStep is how long a request must wait to gain one priority level under the Hybrid policy. Under the Deadline
	// policy, a request that is within Step of its deadline cannot be overtaken by new requests.
	AgingStep time.Duration
	// Seed is the seed for the Random policy.
	Seed uint64
}

// DefaultRules returns the rules that apply when none are configured.
func DefaultRules() Rules {
	return Rules{Hierarchy: defaultHierarchy, Policy: FIFO, DeadlockScheme: defaultScheme, AgingStep: DefaultStep}
}

const (
	defaultHierarchy = true
	defaultScheme    = Detect
)

// rules is an immutable set of Rules and the path that it was set on.
type rules struct {
	Rules
	path string
	// since is the position at which the rules were set. Requests queued earlier were subject to
	// other rules.
	since Position
}

// everything is the root path, which holds the default rules for all namespaces.
const everything = lockpath.Root

var defaults = &rules{Rules: DefaultRules()}

// rulesOf returns the effective rules for a lock. It checks the lock itself, then its namespace, then
// "/", and finally falls back to the built-in defaults.
func (st *state) rulesOf(path string) *rules {
	if cow.Len(&st.rules) == 0 {
		return defaults
	}
	if r, found := cow.Get(&st.rules, path); found {
		return r
	}
	if r, found := cow.Get(&st.rules, lockpath.Namespace(path)); found {
		return r
	}
	if r, found := cow.Get(&st.rules, everything); found {
		return r
	}
	return defaults
}

// setRules updates the rules for a path and starts requeueing all waiters.
func (e *Engine) setRules(s *session, c *SetRules) Result {
	namespace := lockpath.Namespace(c.Path)
	present := e.rulesOf(c.Path).Rules
	own, set := cow.Get(&e.rules, c.Path)
	if c.Hierarchy == Unset && !set {
		return &Done{Position: e.position()}
	}
	if c.Hierarchy != Unset && c.Path != namespace && (present.Hierarchy || c.Hierarchy != Unchanged || c.DeadlockScheme != 0) {
		return e.reject(ReasonNamespaceOnlyRule)
	}
	next := c.change(present)
	if c.Hierarchy == Unset {
		next = e.rulesWithout(c.Path)
	}
	if next.Hierarchy != present.Hierarchy {
		valued, locked := e.valuedIn(namespace)
		switch {
		case locked:
			testprobe.Reached(testprobe.EngineKeptHierarchy)
			return e.reject(ReasonNamespaceInUse)
		case len(valued) > MaxValued:
			return e.exhausted(limitValued)
		}
		e.resetFloors(valued)
	}
	if !set {
		if rejection := e.checkRulesCapacity(s); rejection != nil {
			return rejection
		}
	}
	at := e.emit(Event{Kind: EventRulesSet, Path: c.Path, Client: s.client})
	e.reordered = at
	if c.Hierarchy == Unset {
		e.dropRules(own)
	} else {
		if _, set := cow.Get(&e.rules, namespace); !set && c.Path != namespace {
			// Pin the namespace's current rules. Otherwise, changing the defaults could turn hierarchy on
			// for the namespace but not for this lock.
			e.putRules(namespace, e.rulesOf(namespace).Rules, at, s.user)
		}
		e.putRules(c.Path, next, at, s.user)
	}
	if c.Path == namespace && namespace != everything {
		e.adapt(namespace, next, at, c.Hierarchy == Unset)
	}
	e.requeued.from(1)
	e.requeue(requeuedAtOnce)
	rest := max(0, e.searchSteps-e.budgets.searchSteps/inlineSearches)
	e.searchSteps -= rest
	e.examineAll()
	e.searchSteps += rest
	return &Done{Position: e.position()}
}

// change returns r with the command's settings applied.
func (c *SetRules) change(r Rules) Rules {
	if c.Hierarchy != Unchanged {
		r.Hierarchy = c.Hierarchy == On
	}
	r.Policy, r.DeadlockScheme = cmp.Or(c.Policy, r.Policy), cmp.Or(c.DeadlockScheme, r.DeadlockScheme)
	r.AgingStep, r.Seed = cmp.Or(c.AgingStep, r.AgingStep), cmp.Or(c.Seed, r.Seed)
	return r
}

// rulesWithout returns the rules that path would inherit if its own were removed.
func (st *state) rulesWithout(path string) Rules {
	for _, up := range [...]string{lockpath.Namespace(path), everything} {
		if r, set := cow.Get(&st.rules, up); set && up != path {
			return r.Rules
		}
	}
	return DefaultRules()
}

// checkRulesCapacity returns a rejection if no more rules can be added. It allows for two entries,
// because rules for a lock may also create rules for its namespace.
func (e *Engine) checkRulesCapacity(s *session) Result {
	of, own := e.permissionsOf(s), int(s.user.Rules)+2
	return e.exceeded(of, limitRules, MaxRules, cow.Len(&e.rules)+2, own)
}

// putRules sets the rules of a path. They are charged to the user that set them.
func (e *Engine) putRules(path string, r Rules, since Position, by *user) {
	next := &rules{r, path, since}
	if _, set := cow.Get(&e.rules, path); set {
		e.removeLeftover(OrphanedResource{Path: path, Kind: OrphanedRules})
		cow.Replace(&e.rules, e.generation, path, next)
	} else {
		cow.Insert(&e.rules, e.generation, path, next)
	}
	e.addLeftover(OrphanedResource{Path: path, Kind: OrphanedRules}, by)
}

func (e *Engine) dropRules(r *rules) {
	e.removeLeftover(OrphanedResource{Path: r.path, Kind: OrphanedRules})
	cow.Delete(&e.rules, e.generation, r.path)
}

// adapt updates per-lock rules after their namespace's rules change. They are deleted if hierarchy was
// turned on or the namespace's rules were removed.
func (e *Engine) adapt(namespace string, r Rules, since Position, none bool) {
	var below []*rules
	for path, own := range cow.From(&e.rules, namespace+"/") {
		if !lockpath.Contains(namespace, path) {
			break
		}
		below = append(below, own)
	}
	for _, own := range below {
		if r.Hierarchy || none {
			e.dropRules(own)
			continue
		}
		next := own.Rules
		next.DeadlockScheme = r.DeadlockScheme
		e.putRules(own.path, next, since, e.creatorOf(OrphanedResource{Path: own.path, Kind: OrphanedRules}))
	}
}

// valuedIn returns up to MaxValued+1 locks in a namespace that only store a value. locked is true if
// it finds a lock with holders, waiters or a lock delay.
func (st *state) valuedIn(namespace string) (valued []*lock, locked bool) {
	for _, l := range st.below(namespace, "") {
		if len(valued) > MaxValued {
			break
		}
		if l.granted != (mode.Counts{}) || l.line != nil {
			return nil, true
		}
		valued = append(valued, l)
	}
	return valued, false
}

// resetFloors resets the floors of unused locks to the token counter, as for new records. The old floors were
// computed under a different hierarchy setting and may not account for grants on ancestors.
func (e *Engine) resetFloors(valued []*lock) {
	for _, l := range valued {
		l = e.touchLock(l)
		l.base, l.last = e.lastToken, lastTokens{}
	}
}

// Requeueing is rate limited in log time so that repeated rule changes cannot overload the replicas.
const (
	// requeuedAtOnce is the work budget for requeueing waiters immediately after a rule change. It is
	// enough for short queues.
	requeuedAtOnce = 128
	// requeuedLater is the work budget for requeueing waiters in each subsequent requeueInterval.
	requeuedLater   = 512
	requeueInterval = LogTime(10 * time.Millisecond)
)

// requeueMore continues requeueing once per requeueInterval. before is the previous entry's log time.
func (e *Engine) requeueMore(before LogTime) {
	if before/requeueInterval < e.time/requeueInterval {
		e.requeue(requeuedLater)
	}
}

// requeueDue returns the start of the next requeueInterval.
func (st *state) requeueDue() LogTime {
	return (st.time/requeueInterval + 1) * requeueInterval
}

// requeue reorders waiters according to the current rules. It processes them in log order until either
// the given work budget or the entry's budget is exhausted. When the pass completes, it schedules
// deadlock detection for all waiters, because the new order may have created cycles.
//
// It also removes waiters whose locks have moved, and unparks waiters after a drain.
func (e *Engine) requeue(moves int) {
	if e.requeued.next == 0 {
		return
	}
	var moved []*waiter
	reserve := max(0, e.moves-moves)
	for {
		id, w, found := first(&e.waiting, e.requeued.next)
		if !found {
			e.requeued.end()
			e.recheck.from(1)
			break
		}
		e.requeued.next = id
		if e.moves <= reserve {
			break
		}
		e.requeued.next++
		e.spend(1)
		if e.hasMoved(w) {
			e.spend(movesPerEnd * movesOf(w))
			e.loseWait(w, EndMoved)
			continue
		}
		next := *w
		next.key = e.keyAgain(w)
		next.parked = w.parked && e.mustPark(w)
		if next.key == w.key && next.parked == w.parked {
			continue
		}
		e.move(w)
		s := e.dequeue(w)
		e.queueAgain(s, &next)
		moved = append(moved, &next)
		testprobe.Reached(testprobe.EngineQueuedAnew)
	}
	for _, w := range moved {
		e.reexamine(w)
	}
	e.settle()
}

// reexamine records which lock is blocking a requeued waiter, and schedules the waiter's locks to be
// reevaluated by settle.
func (e *Engine) reexamine(w *waiter) {
	s, _ := cow.Get(&e.sessions, w.session)
	slot, _ := e.firstBlockedSlot(s, w)
	e.stick(w, slot)
	for _, p := range w.places {
		l, _ := e.findLock(p.path)
		e.touch(l)
	}
}

// keyAgain returns the key of a queued request under the current rules.
func (e *Engine) keyAgain(w *waiter) queue.Key {
	if w.convert != 0 {
		return w.key
	}
	return e.keyFor(w, w.arrival(w.since.Index, w.sinceTime, w.id))
}
