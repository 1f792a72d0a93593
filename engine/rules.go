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

// QueuePolicy determines the order in which waiters are served. See package queue.
type QueuePolicy = queue.Policy

// Queue policies.
const (
	PolicyFIFO     = queue.FIFO
	PolicyPriority = queue.Priority
	PolicyHybrid   = queue.Hybrid
	PolicyDeadline = queue.Deadline
	PolicyRandom   = queue.Random
)

// DeadlockScheme is a namespace's deadlock handling strategy.
type DeadlockScheme uint8

const (
	// SchemeTimeout performs no detection and relies on wait timeouts to break deadlocks.
	SchemeTimeout DeadlockScheme = 1
	// SchemeDetect finds deadlocks and breaks each one by rejecting a request. See breakDeadlock.
	SchemeDetect DeadlockScheme = 2
	// SchemeWaitDie rejects a request that would wait for an older owner. Queue policies and conversions can
	// still move an older owner ahead later, so deadlock detection also runs.
	SchemeWaitDie DeadlockScheme = 3
	// SchemeWoundWait preempts younger owners that block an older one by revoking their grants. As with
	// SchemeWaitDie, deadlock detection also runs.
	SchemeWoundWait DeadlockScheme = 4
	// SchemeOrdered requires each owner to acquire locks in path order. Upgrades and multi-lock requests
	// can still form a cycle, so deadlock detection also runs.
	SchemeOrdered DeadlockScheme = 5
)

// Valid reports whether the scheme exists.
func (s DeadlockScheme) Valid() bool { return s >= SchemeTimeout && s <= SchemeOrdered }

func (s DeadlockScheme) detectsDeadlocks() bool { return s != SchemeTimeout }

// Rules configures queuing, hierarchy and deadlock handling for a namespace.
type Rules struct {
	// Hierarchy is set if locking a path also locks all paths below it.
	Hierarchy      bool
	Policy         QueuePolicy
	DeadlockScheme DeadlockScheme
	// AgingStep is how long a request must wait to gain one priority level under the Hybrid policy.
	// Under the Deadline policy, a request that is within AgingStep of its deadline cannot be
	// overtaken by new requests.
	AgingStep time.Duration
	// Seed is the seed for the Random policy.
	Seed uint64
}

// DefaultRules returns the rules that apply when none are configured.
func DefaultRules() Rules {
	return Rules{Hierarchy: defaultHierarchy, Policy: PolicyFIFO, DeadlockScheme: defaultScheme, AgingStep: DefaultAgingStep}
}

const (
	defaultHierarchy = true
	defaultScheme    = SchemeDetect
)

// pathRules is an immutable set of Rules and the path that it was set on.
type pathRules struct {
	Rules
	path string
	// setPosition is the position at which the rules were set. Requests queued earlier were subject to
	// other rules.
	setPosition Position
}

// rootPath is the root path, which holds the default rules for all namespaces.
const rootPath = lockpath.Root

var builtinRules = &pathRules{Rules: DefaultRules()}

// effectiveRules returns the effective rules for a lock. It checks the lock itself, then its namespace, then
// "/", and finally falls back to the built-in defaults.
func (st *state) effectiveRules(path string) *pathRules {
	if cow.Len(&st.rulesByPath) == 0 {
		return builtinRules
	}
	if r, found := cow.Get(&st.rulesByPath, path); found {
		return r
	}
	if r, found := cow.Get(&st.rulesByPath, lockpath.Namespace(path)); found {
		return r
	}
	if r, found := cow.Get(&st.rulesByPath, rootPath); found {
		return r
	}
	return builtinRules
}

// setRules updates the rules for a path and starts requeueing all waiters.
func (e *Engine) setRules(s *session, c *SetRules) Result {
	namespace := lockpath.Namespace(c.Path)
	current := e.effectiveRules(c.Path).Rules
	own, set := cow.Get(&e.rulesByPath, c.Path)
	if c.Hierarchy == SwitchUnset && !set {
		return &Done{Position: e.position()}
	}
	if c.Hierarchy != SwitchUnset && c.Path != namespace && (current.Hierarchy || c.Hierarchy != SwitchUnchanged || c.DeadlockScheme != 0) {
		return e.reject(ReasonNamespaceOnlyRule)
	}
	next := c.applyTo(current)
	if c.Hierarchy == SwitchUnset {
		next = e.inheritedRules(c.Path)
	}
	if next.Hierarchy != current.Hierarchy {
		valued, locked := e.valueOnlyLocks(namespace)
		switch {
		case locked:
			testprobe.Reached(testprobe.EngineRejectedHierarchyChange)
			return e.reject(ReasonNamespaceInUse)
		case len(valued) > MaxValuesOnHierarchyChange:
			return e.rejectExhausted(limitHierarchyChangeValues)
		}
		e.resetTokenFloors(valued)
	}
	if !set {
		if rejection := e.checkRulesCapacity(s); rejection != nil {
			return rejection
		}
	}
	position := e.emitEvent(Event{Kind: EventRulesSet, Path: c.Path, Client: s.client})
	e.lastReorderPosition = position
	if c.Hierarchy == SwitchUnset {
		e.deleteRules(own)
	} else {
		if _, set := cow.Get(&e.rulesByPath, namespace); !set && c.Path != namespace {
			// Pin the namespace's current rules. Otherwise, changing the defaults could turn hierarchy on
			// for the namespace but not for this lock.
			e.putRules(namespace, e.effectiveRules(namespace).Rules, position, s.usage)
		}
		e.putRules(c.Path, next, position, s.usage)
	}
	if c.Path == namespace && namespace != rootPath {
		e.updatePerLockRules(namespace, next, position, c.Hierarchy == SwitchUnset)
	}
	e.requeueScan.scheduleFrom(1)
	e.requeueWaiters(immediateRequeueBudget)
	rest := max(0, e.searchStepsLeft-e.workLimits.searchSteps/inlineSearchesPerEntry)
	e.searchStepsLeft -= rest
	e.continueDeadlockScan()
	e.searchStepsLeft += rest
	return &Done{Position: e.position()}
}

func (s *SetRules) applyTo(r Rules) Rules {
	if s.Hierarchy != SwitchUnchanged {
		r.Hierarchy = s.Hierarchy == SwitchOn
	}
	r.Policy, r.DeadlockScheme = cmp.Or(s.Policy, r.Policy), cmp.Or(s.DeadlockScheme, r.DeadlockScheme)
	r.AgingStep, r.Seed = cmp.Or(s.AgingStep, r.AgingStep), cmp.Or(s.Seed, r.Seed)
	return r
}

// inheritedRules returns the rules that path would inherit if its own were removed.
func (st *state) inheritedRules(path string) Rules {
	for _, ancestor := range [...]string{lockpath.Namespace(path), rootPath} {
		if r, set := cow.Get(&st.rulesByPath, ancestor); set && ancestor != path {
			return r.Rules
		}
	}
	return DefaultRules()
}

// checkRulesCapacity returns a rejection if no more rules can be added. It allows for two entries,
// because rules for a lock may also create rules for its namespace.
func (e *Engine) checkRulesCapacity(s *session) Result {
	permissions, own := e.sessionPermissions(s), int(s.usage.Rules)+2
	return e.checkLimit(permissions, limitRules, MaxRules, cow.Len(&e.rulesByPath)+2, own)
}

// putRules sets the rules of a path. They are charged to the principal that set them.
func (e *Engine) putRules(path string, r Rules, since Position, by *principalUsage) {
	next := &pathRules{r, path, since}
	if _, set := cow.Get(&e.rulesByPath, path); set {
		e.removeOrphan(OrphanedResource{Path: path, Kind: OrphanedRules})
		cow.Replace(&e.rulesByPath, e.viewGeneration, path, next)
	} else {
		cow.Insert(&e.rulesByPath, e.viewGeneration, path, next)
	}
	e.addOrphan(OrphanedResource{Path: path, Kind: OrphanedRules}, by)
}

func (e *Engine) deleteRules(r *pathRules) {
	e.removeOrphan(OrphanedResource{Path: r.path, Kind: OrphanedRules})
	cow.Delete(&e.rulesByPath, e.viewGeneration, r.path)
}

// updatePerLockRules updates per-lock rules after their namespace's rules change. They are deleted
// if hierarchy was turned on or the namespace's rules were removed.
func (e *Engine) updatePerLockRules(namespace string, r Rules, since Position, wereRemoved bool) {
	var below []*pathRules
	for path, own := range cow.AllFrom(&e.rulesByPath, namespace+"/") {
		if !lockpath.Contains(namespace, path) {
			break
		}
		below = append(below, own)
	}
	for _, own := range below {
		if r.Hierarchy || wereRemoved {
			e.deleteRules(own)
			continue
		}
		next := own.Rules
		next.DeadlockScheme = r.DeadlockScheme
		e.putRules(own.path, next, since, e.orphanCreator(OrphanedResource{Path: own.path, Kind: OrphanedRules}))
	}
}

// valueOnlyLocks returns up to MaxValuesOnHierarchyChange+1 locks in a namespace that only store a
// value. locked is true if it finds a lock with holders, waiters or a lock delay.
func (st *state) valueOnlyLocks(namespace string) (valued []*lock, locked bool) {
	for _, l := range st.locksAtOrBelow(namespace, "") {
		if len(valued) > MaxValuesOnHierarchyChange {
			break
		}
		if l.heldModes != (mode.Counts{}) || l.queue != nil {
			return nil, true
		}
		valued = append(valued, l)
	}
	return valued, false
}

// resetTokenFloors resets the floors of unused locks to the token counter, as for new records. The old floors were
// computed under a different hierarchy setting and may not account for grants on ancestors.
func (e *Engine) resetTokenFloors(valued []*lock) {
	for _, l := range valued {
		l = e.mutableLock(l)
		l.baseToken, l.lastTokens = e.lastToken, lastTokenByMode{}
	}
}

// Requeueing is rate limited in log time so that repeated rule changes cannot overload the replicas.
const (
	// immediateRequeueBudget is the work budget for requeueing waiters immediately after a rule change. It is
	// enough for short queues.
	immediateRequeueBudget = 128
	// intervalRequeueBudget is the work budget for requeueing waiters in each subsequent requeueInterval.
	intervalRequeueBudget = 512
	requeueInterval       = LogTime(10 * time.Millisecond)
)

// continueRequeue continues requeueing once per requeueInterval. previousTime is the previous entry's log time.
func (e *Engine) continueRequeue(previousTime LogTime) {
	if previousTime/requeueInterval < e.logTime/requeueInterval {
		e.requeueWaiters(intervalRequeueBudget)
	}
}

func (st *state) nextRequeueTime() LogTime {
	return (st.logTime/requeueInterval + 1) * requeueInterval
}

// requeueWaiters reorders waiters according to the current rules. It processes them in log order until either
// the given work budget or the entry's budget is exhausted. When the pass completes, it schedules
// deadlock detection for all waiters, because the new order may have created cycles.
//
// It also removes waiters whose locks have moved, and unparks waiters after a drain.
func (e *Engine) requeueWaiters(budget int) {
	if e.requeueScan.nextID == 0 {
		return
	}
	var requeued []*waiter
	reserve := max(0, e.workBudget-budget)
	for {
		id, w, found := firstWaiterFrom(&e.waitersByID, e.requeueScan.nextID)
		if !found {
			e.requeueScan.finishPass()
			e.deadlockScan.scheduleFrom(1)
			break
		}
		e.requeueScan.nextID = id
		if e.workBudget <= reserve {
			break
		}
		e.requeueScan.nextID++
		e.chargeWork(1)
		if e.needsUnservedLock(w) {
			e.chargeWork(workPerWaiterRemoval * requestWorkUnits(w))
			e.removeWaiter(w, EndMoved)
			continue
		}
		next := *w
		next.queueKey = e.recomputeQueueKey(w)
		next.parkedByDrain = w.parkedByDrain && e.mustParkForDrain(w)
		if next.queueKey == w.queueKey && next.parkedByDrain == w.parkedByDrain {
			continue
		}
		e.chargeRequestWork(w)
		s := e.dequeueWaiter(w)
		e.insertWaiter(s, &next)
		requeued = append(requeued, &next)
		testprobe.Reached(testprobe.EngineRuleChangeRequeuedWaiter)
	}
	for _, w := range requeued {
		e.reevaluateWaiter(w)
	}
	e.grantUnblockedWaiters()
}

// reevaluateWaiter records which lock is blocking a requeued waiter, and schedules the waiter's locks to be
// reevaluated by grantUnblockedWaiters.
func (e *Engine) reevaluateWaiter(w *waiter) {
	s, _ := cow.Get(&e.sessions, w.session)
	slot, _ := e.firstBlockedQueueSlot(s, w)
	e.markBlocked(w, slot)
	for _, p := range w.queueSlots {
		l, _ := e.findLock(p.path)
		e.markLockChanged(l)
	}
}

func (e *Engine) recomputeQueueKey(w *waiter) queue.Key {
	if w.convertingToken != 0 {
		return w.queueKey
	}
	return e.queueKey(w, w.queueAttributes(w.queuedPosition.Index, w.queuedAt, w.id))
}
