package engine

import (
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/queue"
)

// Policy is the order of a queue; see package queue.
type Policy = queue.Policy

// The policies.
const (
	FIFO     = queue.FIFO
	Priority = queue.Priority
	Hybrid   = queue.Hybrid
	Deadline = queue.Deadline
	Random   = queue.Random
)

// Scheme is the way in which a namespace handles deadlocks.
type Scheme uint8

const (
	// Timeout does nothing about deadlocks: waits end at their deadlines.
	Timeout Scheme = 1
	// Detect finds deadlocks and rejects one of the requests; see breakDeadlock.
	Detect Scheme = 2
	// WaitDie lets an owner wait only for younger owners, and rejects its request otherwise. An
	// older owner may still go ahead later, because of a policy or a conversion. Deadlocks that
	// result are found as with Detect.
	WaitDie Scheme = 3
	// WoundWait lets an owner wait only for older owners. Younger owners are asked to release what
	// it needs. A younger owner may still go ahead later, as with WaitDie.
	WoundWait Scheme = 4
	// Ordered rejects a lock whose path comes before that of a lock the owner holds.
	Ordered Scheme = 5
)

// Valid reports whether the scheme exists.
func (s Scheme) Valid() bool { return s >= Timeout && s <= Ordered }

// detects reports whether the engine searches for deadlocks under this scheme.
func (s Scheme) detects() bool { return s == Detect || s == WaitDie || s == WoundWait }

// Rules apply to the locks of a namespace.
type Rules struct {
	// Hierarchy is set if a lock covers everything below it.
	Hierarchy bool
	Policy    Policy
	Scheme    Scheme
	// Step is the waiting time that counts like one level of priority, with policy Hybrid, and the last part of
	// a wait, in which no later request overtakes, with policy Deadline.
	Step time.Duration
	// Seed determines the order, with policy Random.
	Seed uint64
}

// DefaultRules returns the rules of a namespace for which none were set.
func DefaultRules() Rules {
	return Rules{Hierarchy: defaultHierarchy, Policy: FIFO, Scheme: defaultScheme, Step: DefaultStep}
}

const (
	defaultHierarchy = true
	defaultScheme    = Detect
)

// rules are Rules with the path to which they apply. They are immutable.
type rules struct {
	Rules
	path string
	// since is the position at which the rules were set. Requests queued earlier were subject to
	// other rules.
	since Position
}

// everything is the path of the rules for namespaces without rules of their own.
const everything = lockpath.Root

var defaults = &rules{Rules: DefaultRules()}

// rulesOf returns the rules of a lock: its own, which only a lock in a namespace without hierarchy
// can have, or else those of its namespace, or else those for all other namespaces.
func (st *state) rulesOf(path string) *rules {
	if st.rules.Len() == 0 {
		return defaults
	}
	if r, found := st.rules.Get(path); found {
		return r
	}
	if r, found := st.rules.Get(lockpath.Namespace(path)); found {
		return r
	}
	if r, found := st.rules.Get(everything); found {
		return r
	}
	return defaults
}
