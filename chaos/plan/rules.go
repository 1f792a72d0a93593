package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/chaos/planfield"
)

// NamespaceRules holds a namespace's initial rules. Path has a single segment, or is "/" to match all
// unlisted namespaces.
type NamespaceRules struct {
	Path string
	// Hierarchy controls whether locking a path also locks its descendants.
	Hierarchy  Toggle
	WaitPolicy WaitPolicy
}

// SetNamespaceRules changes the wait policy for a lock, or for a whole namespace if Path has one segment. It
// also affects queued requests. Hierarchy can only be changed while the namespace has no held locks.
type SetNamespaceRules struct {
	Path       string
	Hierarchy  Toggle
	WaitPolicy WaitPolicy
}

// WaitPolicy is the policy for waiting requests. Zero fields leave the current policy unchanged.
type WaitPolicy struct {
	QueuePolicy    QueuePolicy
	DeadlockPolicy DeadlockPolicy
	// AgingInterval is how long a request must wait in a hybrid queue to gain one priority level.
	AgingInterval time.Duration
	// QueueSeed determines the order of a random queue.
	QueueSeed int
}

// Toggle is an optional boolean setting.
type Toggle uint8

const (
	// ToggleUnchanged keeps the current value.
	ToggleUnchanged Toggle = 0
	// ToggleOn enables the setting.
	ToggleOn Toggle = 1
	// ToggleOff disables the setting.
	ToggleOff Toggle = 2
	// ToggleRemoveRules, as the hierarchy setting, removes all of the path's rules.
	ToggleRemoveRules Toggle = 3
)

// QueuePolicy is a queueing policy. Its values match admin.Policy.
type QueuePolicy uint8

// DeadlockPolicy is a deadlock handling policy. Its values match admin.DeadlockScheme.
type DeadlockPolicy uint8

var (
	toggleNames         = []string{ToggleUnchanged: "as-it-is", ToggleOn: "on", ToggleOff: "off", ToggleRemoveRules: "remove-rules"}
	queuePolicyNames    = []string{"as-it-is", "fifo", "priority", "hybrid", "deadline", "random"}
	deadlockPolicyNames = []string{"as-it-is", "timeout", "detect", "wait-die", "wound-wait", "ordered"}
)

// Plans only rely on deadlockPolicyDetect, deadlockPolicyWaitDie and deadlockPolicyWoundWait to resolve deadlocks.
const (
	deadlockPolicyTimeout   DeadlockPolicy = 1
	deadlockPolicyDetect    DeadlockPolicy = 2
	deadlockPolicyWaitDie   DeadlockPolicy = 3
	deadlockPolicyWoundWait DeadlockPolicy = 4
	deadlockPolicyOrdered   DeadlockPolicy = 5
)

func (d DeadlockPolicy) resolvesDeadlocks() bool {
	return d >= deadlockPolicyDetect && d <= deadlockPolicyWoundWait
}

const maxPriority = 1000

func (r *NamespaceRules) fields() []planfield.Field {
	return append([]planfield.Field{planfield.Enum("hierarchy", &r.Hierarchy, toggleNames, ToggleUnchanged)}, r.WaitPolicy.fields()...)
}

func (p *WaitPolicy) fields() []planfield.Field {
	return []planfield.Field{
		planfield.Enum("queue", &p.QueuePolicy, queuePolicyNames, 0),
		planfield.Enum("deadlocks", &p.DeadlockPolicy, deadlockPolicyNames, 0),
		planfield.Duration("step", &p.AgingInterval, time.Millisecond, time.Hour, 0),
		planfield.Int("seed", &p.QueueSeed, 1, 1<<31-1, 0),
	}
}

func (r *SetNamespaceRules) fields() []planfield.Field {
	hierarchy := planfield.Enum("hierarchy", &r.Hierarchy, toggleNames, ToggleUnchanged)
	return append([]planfield.Field{pathField("path", &r.Path, "/a"), hierarchy}, r.WaitPolicy.fields()...)
}

// NamespaceOf returns the first segment of a path, which identifies its namespace.
func NamespaceOf(path string) string {
	if i := strings.IndexByte(path[1:], '/'); i >= 0 {
		return path[:i+1]
	}
	return path
}

// IsAlwaysHierarchical reports whether hierarchical locking is enabled in path's namespace for the entire run.
func (p Plan) IsAlwaysHierarchical(path string) bool {
	return !slices.Contains(p.hierarchySettings(path), ToggleOff)
}

// MayBeHierarchical reports whether hierarchical locking may be enabled in path's namespace at any point in
// the run. It is enabled by default.
func (p Plan) MayBeHierarchical(path string) bool {
	settings := p.hierarchySettings(path)
	return slices.Contains(settings, ToggleOn) || slices.Contains(settings, ToggleRemoveRules) ||
		!slices.ContainsFunc(p.Namespaces, func(ns NamespaceRules) bool { return ns.Hierarchy == ToggleOff && ns.appliesTo(path) })
}

// ResolvesDeadlocks reports whether the server always resolves deadlocks in the namespace of path, by
// rejecting one of the owners or asking it to release its locks.
func (p Plan) ResolvesDeadlocks(path string) bool {
	ownPolicy, rootPolicy := DeadlockPolicy(0), DeadlockPolicy(0)
	for _, ns := range p.Namespaces {
		switch ns.Path {
		case NamespaceOf(path):
			ownPolicy = max(ns.WaitPolicy.DeadlockPolicy, deadlockPolicyTimeout)
		case "/":
			rootPolicy = ns.WaitPolicy.DeadlockPolicy
		}
	}
	return cmp.Or(ownPolicy, rootPolicy).resolvesDeadlocks() &&
		!slices.ContainsFunc(ActionsOfType[*SetNamespaceRules](p), func(a *SetNamespaceRules) bool {
			return (NamespaceRules{Path: a.Path}).appliesTo(path) &&
				(a.Hierarchy == ToggleRemoveRules || a.WaitPolicy.DeadlockPolicy != 0 && !a.WaitPolicy.DeadlockPolicy.resolvesDeadlocks())
		})
}

func (p Plan) hierarchySettings(path string) (all []Toggle) {
	for _, ns := range p.Namespaces {
		if ns.appliesTo(path) {
			all = append(all, ns.Hierarchy)
		}
	}
	for _, a := range ActionsOfType[*SetNamespaceRules](p) {
		if (NamespaceRules{Path: a.Path}).appliesTo(path) {
			all = append(all, a.Hierarchy)
		}
	}
	return all
}

func (r NamespaceRules) appliesTo(path string) bool {
	return r.Path == "/" || r.Path == NamespaceOf(path)
}

// LockedDescendants returns the sorted descendants of path that the plan's workers lock.
func (p Plan) LockedDescendants(path string) []string {
	var all []string
	for _, w := range p.Workers {
		for _, s := range w.Steps {
			for _, a := range s.PerLockAcquires() {
				if strings.HasPrefix(a.Path, path+"/") {
					all = append(all, a.Path)
				}
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (p *planParser) parseNamespace() error {
	ns := NamespaceRules{Path: p.nextWord()}
	if err := checkNamespace(ns.Path); err != nil {
		return p.syntaxError(ns.Path, "%v", err)
	}
	if err := p.checkUnique("namespace "+ns.Path, ns.Path); err != nil {
		return err
	}
	if err := p.parseFields(ns.fields()); err != nil {
		return err
	}
	p.plan.Namespaces = append(p.plan.Namespaces, ns)
	return nil
}

func checkNamespace(s string) error {
	if err := checkPath(s); err != nil || NamespaceOf(s) != s {
		return fmt.Errorf("%q is not a namespace: expected one segment such as /a, or / for all others", s)
	}
	return nil
}
