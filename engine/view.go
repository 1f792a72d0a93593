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

// These methods are shared by Engine and View. On an Engine, they must not be called concurrently with Apply.

// Index returns the index of the last entry.
func (st *state) Index() uint64 { return st.index }

// Term returns the term of the last entry.
func (st *state) Term() uint64 { return st.term }

// Time returns the log time.
func (st *state) Time() LogTime { return st.time }

// Epoch returns the cluster epoch.
func (st *state) Epoch() uint64 { return st.epoch }

// Limits returns the configured limits.
func (st *state) Limits() Limits { return st.limits }

// Leadership returns the most recent leader, or the zero value if there has been none.
func (st *state) Leadership() Leadership { return st.leadership }

// Counts returns the number of sessions, locks and other objects.
func (st *state) Counts() Counts {
	limiters, runs := st.recordTotals()
	return Counts{
		Sessions:    uint64(cow.Len(&st.sessions) - st.leases),
		Leases:      uint64(st.leases),
		Locks:       st.usedLocks,
		LockRecords: uint64(cow.Len(&st.locks)),
		Grants:      st.grants,
		Waiters:     st.waiters,
		Values:      st.values,

		Limiters:     uint64(limiters),
		RateReceipts: uint64(st.rateReceipts.Len()),
		RateWaiters:  uint64(st.rateWaiters),
		Runs:         uint64(runs),
	}
}

// LastToken returns the current value of the token counter.
func (st *state) LastToken() Token { return st.lastToken }

// Session looks up a session by ID. An ended session remains visible until all of its grants are released.
func (st *state) Session(id SessionID) (SessionInfo, bool) {
	s, found := cow.Get(&st.sessions, id)
	if !found {
		return SessionInfo{}, false
	}
	return s.info(), true
}

// Sessions yields the sessions and leases with IDs larger than after.
func (st *state) Sessions(after SessionID) iter.Seq[SessionInfo] {
	return func(yield func(SessionInfo) bool) {
		if after == ^SessionID(0) {
			return
		}
		for _, s := range cow.From(&st.sessions, after+1) {
			if !yield(s.info()) {
				return
			}
		}
	}
}

// SessionGrants returns a session's grants in token order.
func (st *state) SessionGrants(id SessionID) []Grant {
	s, found := cow.Get(&st.sessions, id)
	if !found {
		return nil
	}
	grants := make([]Grant, 0, s.grants)
	for token, path := range s.grantsFrom(0) {
		l, _ := cow.Get(&st.locks, path)
		g, _ := l.holders.get(token)
		grants = append(grants, l.holder(g))
	}
	return grants
}

// SessionWaiters returns a session's waiters in ID order. Multi-lock requests are listed under their first lock.
func (st *state) SessionWaiters(id SessionID) []Waiter {
	s, found := cow.Get(&st.sessions, id)
	if !found {
		return nil
	}
	waiters := make([]Waiter, 0, s.waiters)
	for _, w := range cow.All(&s.own.waits) {
		l, _ := cow.Get(&st.locks, w.path())
		waiters = append(waiters, w.info(l.path, queue.Ahead(&l.line.waiters, w.key)))
	}
	return waiters
}

// SessionEnded returns a session's unacknowledged wait outcomes in log order.
func (st *state) SessionEnded(id SessionID) []WaitOutcome {
	s, found := cow.Get(&st.sessions, id)
	if !found {
		return nil
	}
	return append([]WaitOutcome(nil), s.endedWaits...)
}

// SessionResponses yields a session's unacknowledged responses in sequence order.
func (st *state) SessionResponses(id SessionID) iter.Seq2[uint64, Result] {
	return func(yield func(uint64, Result) bool) {
		s, found := cow.Get(&st.sessions, id)
		if !found {
			return
		}
		for _, r := range s.replies {
			if r.fingerprint != anyRequest && !yield(r.sequence, r.result) {
				return
			}
		}
	}
}

// FindGrant returns an owner's grant on a lock.
func (st *state) FindGrant(path string, session SessionID, owner OwnerID) (Grant, bool) {
	l, found := cow.Get(&st.locks, path)
	if !found {
		return Grant{}, false
	}
	s, found := cow.Get(&st.sessions, session)
	if !found {
		return Grant{}, false
	}
	g, found := l.ofOwner(s, owner)
	if !found {
		return Grant{}, false
	}
	return l.holder(g), true
}

// HadToken reports whether t is g's current token or one from before a conversion. g must exist and
// belong to a session.
func (st *state) HadToken(g *Grant, t Token) bool {
	l, _ := cow.Get(&st.locks, g.Path)
	s, _ := cow.Get(&st.sessions, g.Session)
	_, named := l.named(s, g.Owner, t)
	return named
}

// Lock returns the lock at path if it has holders, waiters, a lock delay or a value.
func (st *state) Lock(path string) (LockInfo, bool) {
	l, found := cow.Get(&st.locks, path)
	if !found || !l.used() {
		return LockInfo{}, false
	}
	return l.info(), true
}
