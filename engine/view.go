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
	e.viewGeneration++
	return &View{state: e.state}
}

// Locks yields the locks at and below prefix that have holders, waiters, a lock delay or a value.
// Results are in path order and start after the given path. A prefix of "" or "/" matches all locks.
func (v *View) Locks(prefix, after string) iter.Seq[LockInfo] {
	return lockInfosOf(v.locksAtOrBelow(prefix, after), after)
}

func lockInfosOf(all iter.Seq2[string, *lock], after string) iter.Seq[LockInfo] {
	return func(yield func(LockInfo) bool) {
		for _, l := range all {
			if l.path != after && l.isInUse() && !yield(l.info()) {
				return
			}
		}
	}
}

// LockChunks yields the same locks as Locks, but splits a lock with many holders into several records
// with at most limit holders each. Only the first record of a lock has its lock delays.
func (v *View) LockChunks(prefix, after string, limit int) iter.Seq[LockInfo] {
	return lockChunksOf(v.locksAtOrBelow(prefix, after), after, limit)
}

func lockChunksOf(all iter.Seq2[string, *lock], after string, limit int) iter.Seq[LockInfo] {
	return func(yield func(LockInfo) bool) {
		for _, l := range all {
			if l.path == after || !l.isInUse() {
				continue
			}
			part := l.infoWithoutHolders()
			for g := range l.holders.all() {
				if len(part.Holders) == limit {
					if !yield(part) {
						return
					}
					part.Holders, part.LockDelays = nil, nil
				}
				part.Holders = append(part.Holders, l.exportGrant(g))
			}
			if !yield(part) {
				return
			}
		}
	}
}

// locksAtOrBelow yields the locks at and below prefix, starting at from. It skips unrelated paths that sort in
// between, such as "/a-b" between "/a" and "/a/b".
func (st *state) locksAtOrBelow(prefix, from string) iter.Seq2[string, *lock] {
	prefix = strings.TrimSuffix(prefix, "/")
	return func(yield func(string, *lock) bool) {
		if l, found := cow.Get(&st.locks, prefix); found && prefix >= from && !yield(prefix, l) {
			return
		}
		for path, l := range cow.AllFrom(&st.locks, max(prefix+"/", from)) {
			if !lockpath.Contains(prefix, path) || !yield(path, l) {
				return
			}
		}
	}
}

// Deadlocks returns the most recently resolved deadlocks, oldest first.
func (v *View) Deadlocks() []Deadlock { return v.recentDeadlocks }

// RulesOf returns the effective rules for a lock and the path that they were set on, which is "" for
// the built-in defaults.
func (st *state) RulesOf(path string) (r Rules, at string) {
	found := st.effectiveRules(path)
	return found.Rules, found.path
}

// AllRules yields all explicitly configured rules in path order.
func (v *View) AllRules() iter.Seq2[string, Rules] {
	return func(yield func(string, Rules) bool) {
		for path, r := range cow.All(&v.rulesByPath) {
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
	return v.waiterInfosOf(v.locksAtOrBelow(prefix, afterPath), afterPath, afterWaiter)
}

func (v *View) waiterInfosOf(all iter.Seq2[string, *lock], afterPath string, afterWaiter WaiterID) iter.Seq[Waiter] {
	return func(yield func(Waiter) bool) {
		for path, l := range all {
			if l.queue == nil {
				continue
			}
			waiters, ahead := queue.All(&l.queue.waiters), 0
			if path == afterPath {
				last, found := cow.Get(&v.waitersByID, afterWaiter)
				if !found {
					continue
				}
				if _, isQueued := queue.Get(&l.queue.waiters, last.queueKey); !isQueued {
					continue
				}
				waiters, ahead = queue.AllAfter(&l.queue.waiters, last.queueKey), queue.CountAhead(&l.queue.waiters, last.queueKey)+1
			}
			for _, w := range waiters {
				if w.lockRequestFor(path) != nil && !yield(w.info(path, ahead)) {
					return
				}
				ahead++
			}
		}
	}
}

// These methods are shared by Engine and View. On an Engine, they must not be called concurrently with Apply.

// Index returns the index of the last entry.
func (st *state) Index() uint64 { return st.appliedIndex }

// Term returns the term of the last entry.
func (st *state) Term() uint64 { return st.appliedTerm }

// Time returns the log time.
func (st *state) Time() LogTime { return st.logTime }

// Epoch returns the cluster epoch.
func (st *state) Epoch() uint64 { return st.epoch }

// Limits returns the configured limits.
func (st *state) Limits() Limits { return st.limits }

// Leadership returns the most recent leader, or the zero value if there has been none.
func (st *state) Leadership() Leadership { return st.leadership }

// Counts returns the number of sessions, locks and other objects.
func (st *state) Counts() Counts {
	limiters, runs := st.countLimitersAndRuns()
	return Counts{
		Sessions:    uint64(cow.Len(&st.sessions) - st.leaseCount),
		Leases:      uint64(st.leaseCount),
		Locks:       st.usedLockCount,
		LockRecords: uint64(cow.Len(&st.locks)),
		Grants:      st.grantCount,
		Waiters:     st.waiterCount,
		Values:      st.valueCount,

		Limiters:     uint64(limiters),
		RateReceipts: uint64(st.rateReceipts.Len()),
		RateWaiters:  uint64(st.rateWaiterCount),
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
		for _, s := range cow.AllFrom(&st.sessions, after+1) {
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
	grants := make([]Grant, 0, s.grantCount)
	for token, path := range s.grantsFrom(0) {
		l, _ := cow.Get(&st.locks, path)
		g, _ := l.holders.get(token)
		grants = append(grants, l.exportGrant(g))
	}
	return grants
}

// SessionWaiters returns a session's waiters in ID order. Multi-lock requests are listed under their first lock.
func (st *state) SessionWaiters(id SessionID) []Waiter {
	s, found := cow.Get(&st.sessions, id)
	if !found {
		return nil
	}
	waiters := make([]Waiter, 0, s.waiterCount)
	for _, w := range cow.All(&s.index.waitersByID) {
		l, _ := cow.Get(&st.locks, w.firstPath())
		waiters = append(waiters, w.info(l.path, queue.CountAhead(&l.queue.waiters, w.queueKey)))
	}
	return waiters
}

// SessionWaitOutcomes returns a session's unacknowledged wait outcomes in log order.
func (st *state) SessionWaitOutcomes(id SessionID) []WaitOutcome {
	s, found := cow.Get(&st.sessions, id)
	if !found {
		return nil
	}
	return append([]WaitOutcome(nil), s.waitOutcomes...)
}

// SessionResponses yields a session's unacknowledged responses in sequence order.
func (st *state) SessionResponses(id SessionID) iter.Seq2[uint64, Result] {
	return func(yield func(uint64, Result) bool) {
		s, found := cow.Get(&st.sessions, id)
		if !found {
			return
		}
		for _, r := range s.cachedResponses {
			if r.fingerprint != wildcardFingerprint && !yield(r.sequence, r.result) {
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
	g, found := l.grantOfOwner(s, owner)
	if !found {
		return Grant{}, false
	}
	return l.exportGrant(g), true
}

// HadToken reports whether t is g's current token or one from before a conversion. g must exist and
// belong to a session.
func (st *state) HadToken(g *Grant, t Token) bool {
	l, _ := cow.Get(&st.locks, g.Path)
	s, _ := cow.Get(&st.sessions, g.Session)
	_, named := l.findGrantByAnyToken(s, g.Owner, t)
	return named
}

// Lock returns the lock at path if it has holders, waiters, a lock delay or a value.
func (st *state) Lock(path string) (LockInfo, bool) {
	l, found := cow.Get(&st.locks, path)
	if !found || !l.isInUse() {
		return LockInfo{}, false
	}
	return l.info(), true
}
