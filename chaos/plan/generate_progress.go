package plan

import (
	"slices"
	"strings"
	"time"
)

// addUncontendedWriter adds a worker that writes under an uncontended lock, so that the run has
// something to check. It is needed if few steps are likely to acquire a lock and write (or just
// acquire, in a plan without writes). It is also needed if all locks share one tree, where a single
// holder could block all workers until the faults start.
func (g *generator) addUncontendedWriter() {
	const minUseful, entries = 3, 4
	acquires, minTimeout := ActionsOfType[*Acquire](g.plan), entries*g.plan.Settings.commitLatency()
	anyWrites := slices.ContainsFunc(acquires, func(a *Acquire) bool { return a.WriteInterval > 0 })
	isUseless := func(a *Acquire) bool {
		return anyWrites && a.WriteInterval == 0 || a.Timeout > 0 && a.Timeout < minTimeout
	}
	rootOf := func(a *Acquire) string { return strings.SplitN(a.Path+"/", "/", 3)[1] }
	hasSeveralRoots := slices.ContainsFunc(acquires, func(a *Acquire) bool { return rootOf(a) != rootOf(acquires[0]) })
	if len(acquires) > 0 && (!hasSeveralRoots || len(slices.DeleteFunc(acquires, isUseless)) < minUseful) {
		a := withDefaults(new(Acquire))
		a.Path = "/anchor"
		a.HoldFor = time.Millisecond
		a.WriteInterval = time.Millisecond
		g.plan.Workers = append(g.plan.Workers, Worker{Client: "c1", Name: "w99", Iterations: 1, Steps: []Step{{Action: a}}})
	}
}

// raiseLockLimit raises the lock limit if stored values could exhaust it. A lock with a value, along
// with its ancestors, counts toward the limit even after it is released. That could keep workers from
// reacquiring their locks at the end of the run.
func (g *generator) raiseLockLimit() {
	retained, maxDepth := map[string]bool{}, 0
	if g.plan.Settings.FinalAPICheck {
		maxDepth = strings.Count(RedisKeyPath(0), "/")
	}
	retain := func(path string) {
		for ; path != ""; path = path[:strings.LastIndexByte(path, '/')] {
			retained[path] = true
		}
	}
	for _, w := range g.plan.Workers {
		for _, s := range w.Steps {
			for _, a := range s.PerLockAcquires() {
				maxDepth = max(maxDepth, strings.Count(a.Path, "/"))
				if a.ValueKind == ValuePersistent {
					retain(a.Path)
				}
			}
			switch a := s.Action.(type) {
			case *AcquireBurst:
				maxDepth = max(maxDepth, strings.Count(a.Path, "/"))
			case *WriteValue:
				if !a.Clear {
					retain(a.Path)
				}
			}
		}
	}
	if len(retained) > 0 {
		g.plan.Settings.MaxLocks = max(g.plan.Settings.MaxLocks, len(retained)+maxDepth)
	}
}
