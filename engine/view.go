package engine

import (
	"iter"
	"strings"

	"lockstep/api/lockpath"
)

// View is the state at the moment when Engine.View was called. It never changes, and any number of
// goroutines may use it while the engine continues.
type View struct {
	state
}

// View returns the current state in O(1). Afterwards the engine copies each record and tree node
// once before it changes it, so frequent views have a cost.
func (e *Engine) View() *View {
	e.generation++
	return &View{state: e.state}
}

// Locks yields the locks at and below prefix that are held, waited for, under a lock delay, or have
// a value. It yields them by path, starting with the first one after the path after. The prefixes
// "" and "/" include all locks.
func (v *View) Locks(prefix, after string) iter.Seq[LockInfo] {
	return locksOf(v.below(prefix, after), after)
}

func locksOf(all iter.Seq2[string, *lock], after string) iter.Seq[LockInfo] {
	return func(yield func(LockInfo) bool) {
		for _, l := range all {
			if l.path != after && l.used() && !yield(l.info()) {
				return
			}
		}
	}
}

// Parts yields the same locks as Locks, but splits a lock with many holders into several records
// with at most limit holders each. Only the first record of a lock has its lock delays.
func (v *View) Parts(prefix, after string, limit int) iter.Seq[LockInfo] {
	return partsOf(v.below(prefix, after), after, limit)
}

func partsOf(all iter.Seq2[string, *lock], after string, limit int) iter.Seq[LockInfo] {
	return func(yield func(LockInfo) bool) {
		for _, l := range all {
			if l.path == after || !l.used() {
				continue
			}
			part := l.besideHolders()
			for g := range l.holders.all() {
				if len(part.Holders) == limit {
					if !yield(part) {
						return
					}
					part.Holders, part.LockDelays = nil, nil
				}
				part.Holders = append(part.Holders, l.holder(g))
			}
			if !yield(part) {
				return
			}
		}
	}
}

// below yields the locks at and below prefix, starting at the path from. In byte order, other paths
// may stand between a path and those below it ("/a-b" between "/a" and "/a/b"). below skips them.
func (st *state) below(prefix, from string) iter.Seq2[string, *lock] {
	prefix = strings.TrimSuffix(prefix, "/")
	return func(yield func(string, *lock) bool) {
		if l, found := st.locks.Get(prefix); found && prefix >= from && !yield(prefix, l) {
			return
		}
		for path, l := range st.locks.From(max(prefix+"/", from)) {
			if !lockpath.Contains(prefix, path) || !yield(path, l) {
				return
			}
		}
	}
}

// Deadlocks returns the last deadlocks that were broken, oldest first.
func (v *View) Deadlocks() []Deadlock { return v.deadlocks }

// RulesOf returns the rules of a lock and the path for which they were set. The path is "" for the
// default rules.
func (st *state) RulesOf(path string) (r Rules, at string) {
	found := st.rulesOf(path)
	return found.Rules, found.path
}

// AllRules yields all rules that were set, by path.
func (v *View) AllRules() iter.Seq2[string, Rules] {
	return func(yield func(string, Rules) bool) {
		for path, r := range v.rules.All() {
			if !yield(path, r.Rules) {
				return
			}
		}
	}
}

// Waiters yields the waiters for the locks at and below prefix, by path and then in the order of
// the queue. It starts after waiter afterWaiter of the path afterPath. If that waiter no longer
// waits, it continues with the next path. A listing may then miss a waiter, but never has one
// twice at one lock. A request for several locks is listed at each of them.
func (v *View) Waiters(prefix, afterPath string, afterWaiter WaiterID) iter.Seq[Waiter] {
	return waitersOf(v.below(prefix, afterPath), afterPath, afterWaiter)
}

func waitersOf(all iter.Seq2[string, *lock], afterPath string, afterWaiter WaiterID) iter.Seq[Waiter] {
	return func(yield func(Waiter) bool) {
		for path, l := range all {
			if l.line == nil {
				continue
			}
			skip := path == afterPath
			ahead := 0
			for _, w := range l.line.waiters.All() {
				if !skip && w.wanted(path) != nil && !yield(w.info(path, ahead)) {
					return
				}
				if skip && w.id == afterWaiter {
					skip = false
				}
				ahead++
			}
		}
	}
}
