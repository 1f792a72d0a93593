package engine

import (
	"iter"
	"strings"

	"lockstep/api/lockpath"
	"lockstep/engine/cow"
	"lockstep/engine/queue"
)

// View is an immutable, point-in-time copy of the state. It is safe for concurrent use while the
// engine applies more entries.
type View struct {
	state
}

// View returns a view of the current state in O(1). Each record and tree node must then be copied on
// its next write, so taking views frequently slows down Apply.
func (e *Engine) View() *View {
	e.generation++
	return &View{state: e.state}
}

// Locks yields the locks at and below prefix that have holders, waiters, a lock delay or a value.
// Results are in path order and start after the given path. A prefix of "" or "/" matches all locks.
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

// below yields the locks at and below prefix, starting at from. It skips unrelated paths that sort in
// between, such as "/a-b" between "/a" and "/a/b".
func (st *state) below(prefix, from string) iter.Seq2[string, *lock] {
	prefix = strings.TrimSuffix(prefix, "/")
	return func(yield func(string, *lock) bool) {
		if l, found := cow.Get(&st.locks, prefix); found && prefix >= from && !yield(prefix, l) {
			return
		}
		for path, l := range cow.From(&st.locks, max(prefix+"/", from)) {
			if !lockpath.Contains(prefix, path) || !yield(path, l) {
				return
			}
		}
	}
}

// Deadlocks returns the most recently resolved deadlocks, oldest first.
func (v *View) Deadlocks() []Deadlock { return v.deadlocks }

// RulesOf returns the effective rules for a lock and the path that they were set on, which is "" for
// the built-in defaults.
func (st *state) RulesOf(path string) (r Rules, at string) {
	found := st.rulesOf(path)
	return found.Rules, found.path
}

// AllRules yields all explicitly configured rules in path order.
func (v *View) AllRules() iter.Seq2[string, Rules] {
	return func(yield func(string, Rules) bool) {
		for path, r := range cow.All(&v.rules) {
			if !yield(path, r.Rules) {
				return
			}
		}
	}
}

// Waiters yields the waiters at and below prefix, sorted by path and queue position. A multi-lock
// request is listed under each of its locks.
//
// Iteration resumes after afterWaiter on afterPath, or at the next path if that waiter has left the
// queue. A paginated listing may therefore miss waiters, but never repeats one for the same lock.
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
			for _, w := range queue.All(&l.line.waiters) {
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
