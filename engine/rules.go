package engine

import (
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/queue"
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
