package engine

import (
	"iter"

	"lockstep/engine/cow"
	"lockstep/engine/queue"
)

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
