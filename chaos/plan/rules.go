package plan

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"

	"lockstep/chaos/planfield"
)

// Namespace holds a namespace's initial rules. Path has a single segment, or is "/" to match all
// unlisted namespaces.
type Namespace struct {
	Path string
	// Hierarchy controls whether locking a path also locks its descendants.
	Hierarchy Switch
	Waiting   Waiting
}

// SetRules changes the wait policy for a lock, or for a whole namespace if Path has one segment. It
// also affects queued requests. Hierarchy can only be changed while the namespace has no held locks.
type SetRules struct {
	Path      string
	Hierarchy Switch
	Waiting   Waiting
}

// Waiting is the policy for waiting requests. Zero fields leave the current policy unchanged.
type Waiting struct {
	Queue     Queue
	Deadlocks Deadlocks
	// Step is how long a request must wait in a hybrid queue to gain one priority level.
	Step time.Duration
	// Seed determines the order of a random queue.
	Seed int
}

// Switch is an optional boolean setting.
type Switch uint8

const (
	// Unchanged keeps the current value.
	Unchanged Switch = 0
	// On enables the setting.
	On Switch = 1
	// Off disables the setting.
	Off Switch = 2
)

// Queue is a queueing policy. Its values match client.Policy.
type Queue uint8

// Deadlocks is a deadlock handling policy. Its values match client.Deadlocks.
type Deadlocks uint8

var (
	switches = []string{Unchanged: "as-it-is", On: "on", Off: "off"}
	queues   = []string{"as-it-is", "fifo", "priority", "hybrid", "deadline", "random"}
	schemes  = []string{"as-it-is", "timeout", "detect", "wait-die", "wound-wait", "ordered"}
)

// Plans only rely on detect, waitDie and woundWait to resolve deadlocks.
const (
	timeouts  Deadlocks = 1
	detect    Deadlocks = 2
	waitDie   Deadlocks = 3
	woundWait Deadlocks = 4
	ordered   Deadlocks = 5
)

func (d Deadlocks) resolve() bool { return d >= detect && d <= woundWait }

// maxPriority is the highest priority of a request.
const maxPriority = 1000

func (t *Namespace) fields() []planfield.Field {
	return append([]planfield.Field{planfield.OneOf("hierarchy", &t.Hierarchy, switches, Unchanged)}, t.Waiting.fields()...)
}

func (o *Waiting) fields() []planfield.Field {
	return []planfield.Field{
		planfield.OneOf("queue", &o.Queue, queues, 0),
		planfield.OneOf("deadlocks", &o.Deadlocks, schemes, 0),
		planfield.Duration("step", &o.Step, time.Millisecond, time.Hour, 0),
		planfield.Count("seed", &o.Seed, 1, 1<<31-1, 0),
	}
}

func (a *SetRules) fields() []planfield.Field {
	hierarchy := planfield.OneOf("hierarchy", &a.Hierarchy, switches, Unchanged)
	return append([]planfield.Field{path("path", &a.Path, "/a"), hierarchy}, a.Waiting.fields()...)
}

// NamespaceOf returns the first segment of a path, which identifies its namespace.
func NamespaceOf(path string) string {
	if i := strings.IndexByte(path[1:], '/'); i >= 0 {
		return path[:i+1]
	}
	return path
}

// Covers reports whether hierarchical locking is enabled in path's namespace for the entire run.
func (p Plan) Covers(path string) bool { return !slices.Contains(p.hierarchies(path), Off) }

// Hierarchical reports whether hierarchical locking may be enabled in path's namespace at any point in
// the run. It is enabled by default.
func (p Plan) Hierarchical(path string) bool {
	return slices.Contains(p.hierarchies(path), On) || !slices.ContainsFunc(p.Namespaces, func(t Namespace) bool {
		return t.Hierarchy == Off && t.rules(path)
	})
}

// Resolves reports whether the server always resolves deadlocks in the namespace of path, by
// rejecting one of the owners or asking it to release its locks.
func (p Plan) Resolves(path string) bool {
	own, others := Deadlocks(0), Deadlocks(0)
	for _, t := range p.Namespaces {
		switch t.Path {
		case NamespaceOf(path):
			own = max(t.Waiting.Deadlocks, timeouts)
		case "/":
			others = t.Waiting.Deadlocks
		}
	}
	return cmp.Or(own, others).resolve() && !slices.ContainsFunc(Actions[*SetRules](p), func(a *SetRules) bool {
		return (Namespace{Path: a.Path}).rules(path) && a.Waiting.Deadlocks != 0 && !a.Waiting.Deadlocks.resolve()
	})
}

// hierarchies returns all hierarchy settings that apply to path.
func (p Plan) hierarchies(path string) (all []Switch) {
	for _, t := range p.Namespaces {
		if t.rules(path) {
			all = append(all, t.Hierarchy)
		}
	}
	for _, a := range Actions[*SetRules](p) {
		if (Namespace{Path: a.Path}).rules(path) {
			all = append(all, a.Hierarchy)
		}
	}
	return all
}

// rules reports whether the namespace's rules may apply to path.
func (t Namespace) rules(path string) bool { return t.Path == "/" || t.Path == NamespaceOf(path) }

// Below returns the sorted descendants of path that the plan's workers lock.
func (p Plan) Below(path string) []string {
	var all []string
	for _, w := range p.Workers {
		for _, s := range w.Steps {
			for _, a := range s.Acquires() {
				if strings.HasPrefix(a.Path, path+"/") {
					all = append(all, a.Path)
				}
			}
		}
	}
	slices.Sort(all)
	return slices.Compact(all)
}

func (in *reader) readNamespace() error {
	t := Namespace{Path: in.next()}
	if err := checkNamespace(t.Path); err != nil {
		return in.fail(t.Path, "%v", err)
	}
	if err := in.once("namespace "+t.Path, t.Path); err != nil {
		return err
	}
	if err := in.values(t.fields()); err != nil {
		return err
	}
	in.plan.Namespaces = append(in.plan.Namespaces, t)
	return nil
}

func checkNamespace(s string) error {
	if err := checkPath(s); err != nil || NamespaceOf(s) != s {
		return fmt.Errorf("%q is not a namespace: expected one segment such as /a, or / for all others", s)
	}
	return nil
}
