package model

import (
	"cmp"
	"maps"
	"slices"
	"strings"

	"lockstep/linearizability/history"
)

// This file implements reads of the current state.

func (g *grant) info() history.Grant {
	return history.Grant{
		Path: g.lock.path, Session: g.session.id, Owner: g.ownerID, Mode: g.mode, Token: g.token, Floor: g.fencingFloor,
		HoldCount: g.reentryCount, Permits: g.permits, GrantedPosition: g.grantPosition, GrantedAt: g.grantedAt,
		Waiter: g.waiterID, ExpiresAt: g.expiresAt, FirstToken: g.originalToken,
		RevocationNumber: g.revocationID, Persistent: g.persistent,
	}
}

func grantInfos(grants []*grant) (infos []history.Grant) {
	for _, g := range grants {
		infos = append(infos, g.info())
	}
	return infos
}

func (s *Service) waiterInfo(w *waiter, requested []history.LockRequest) history.Waiter {
	first := requested[0]
	ahead := len(s.locks[first.Path].waitersAhead(w))
	return history.Waiter{
		Waiter: w.id, Path: first.Path, Session: w.session.id, Owner: w.ownerID, Mode: first.Mode, Sequence: w.requestSequence,
		Permits: first.Permits, TotalPermits: first.TotalPermits, AdditionalLocks: history.ListOf(requested[1:]...), Priority: w.priority,
		QueuedPosition: w.queuedPosition, QueuedAt: w.queuedAt, Deadline: w.deadline, WaitersAhead: uint32(ahead),
		ConvertingToken: w.convertingToken(),
	}
}

func (l *lock) info() history.Lock {
	info := history.Lock{
		Path: l.path, Waiters: uint32(len(l.directWaiters())), Permits: l.totalPermits(),
		LastToken: max(l.minFencingFloor, slices.Max(l.lastTokenByMode[:])),
		Value:     l.value, Holders: grantInfos(l.holders),
	}
	for _, delay := range l.lockDelays {
		info.LockDelays = append(info.LockDelays,
			history.LockDelay{Mode: delay.mode, Permits: delay.permits, Token: delay.token, ExpiresAt: delay.expiresAt})
	}
	return info
}

func (sess *session) info() history.SessionInfo {
	return history.SessionInfo{
		Session: sess.id, State: sess.state, Ended: sess.endReason == history.EndSessionEnded, Principal: sess.principal,
		Label: sess.label, TTL: sess.ttl, Grace: sess.gracePeriod, Unresponsive: sess.unresponsiveTime, Grants: uint32(len(sess.grants)),
		Waiters: uint32(len(sess.waiters)), OpenedPosition: sess.openPosition, LastGrantChange: sess.grantChangePosition,
		IsLease: sess.lease != nil,
	}
}

// isInUse reports whether the lock has holders, waiters, lock delays or a value. It is false for a record
// that exists only because a descendant is in use.
func (l *lock) isInUse() bool { return l.requestCount() > 0 || l.value.Data != "" }

// Deadlocks returns the most recently resolved deadlocks, oldest first.
func (s *Service) Deadlocks() []history.Deadlock { return slices.Clone(s.deadlockHistory) }

// IsAtOrBelow reports whether a path is at or below a prefix; "/" and "" include everything.
func IsAtOrBelow(path, prefix string) bool {
	if prefix == "/" || prefix == "" || path == prefix {
		return true
	}
	return strings.HasPrefix(path, prefix) && path[len(prefix)] == '/'
}

// lockPathsUnder returns the paths of the locks at and below a prefix, in order.
func (s *Service) lockPathsUnder(prefix string) []string {
	var paths []string
	for p := range s.locks {
		if IsAtOrBelow(p, prefix) {
			paths = append(paths, p)
		}
	}
	slices.Sort(paths)
	return paths
}

// Locks returns the locks at or below prefix in path order, starting after the given path. If limit is
// nonzero, it returns at most that many, and more reports whether the result was truncated.
func (s *Service) Locks(prefix, after string, limit uint32) (locks []history.Lock, more bool) {
	for _, p := range s.lockPathsUnder(prefix) {
		if p > after && s.locks[p].isInUse() {
			locks = append(locks, s.locks[p].info())
		}
	}
	return firstPage(locks, limit)
}

// Lock returns the state of one lock, or false if the lock is not in use.
func (s *Service) Lock(path string) (history.Lock, bool) {
	l := s.locks[path]
	if l == nil || !l.isInUse() {
		return history.Lock{}, false
	}
	return l.info(), true
}

// Waiters returns the waiters at and below prefix, sorted by path and queue position. The list resumes
// after afterWaiter on afterPath, or at the next path if that waiter has left the queue.
func (s *Service) Waiters(prefix, afterPath string, afterWaiter uint64, limit uint32) (waiters []history.Waiter, more bool) {
	return s.listWaiters(prefix, afterPath, afterWaiter, limit, func(string) bool { return true })
}

// listWaiters is like Waiters, but includes only the paths for which visible returns true.
func (s *Service) listWaiters(
	prefix, afterPath string, afterWaiter uint64, limit uint32, visible func(path string) bool,
) (waiters []history.Waiter, more bool) {
	for _, p := range s.lockPathsUnder(prefix) {
		if p < afterPath {
			continue
		}
		queue := s.locks[p].queue
		start := 0
		if p == afterPath {
			start = 1 + slices.IndexFunc(queue, func(w *waiter) bool { return w.id == afterWaiter })
			if start == 0 {
				continue
			}
		}
		for _, w := range queue[start:] {
			here := filter(w.requestedLocks, func(r history.LockRequest) bool { return visible(r.Path) && r.Path == p })
			others := filter(w.requestedLocks, func(r history.LockRequest) bool { return visible(r.Path) && r.Path != p })
			if len(here) > 0 {
				waiters = append(waiters, s.waiterInfo(w, slices.Concat(here, others)))
			}
		}
	}
	return firstPage(waiters, limit)
}

// Sessions returns the sessions in ID order, starting after the given ID.
func (s *Service) Sessions(after uint64, limit uint32) (sessions []history.SessionInfo, more bool) {
	for _, id := range slices.Sorted(maps.Keys(s.sessions)) {
		if id > after {
			sessions = append(sessions, s.sessions[id].info())
		}
	}
	return firstPage(sessions, limit)
}

// Session returns a session along with its grants in token order, its waiters in arrival order and its
// wait outcomes in log order. It returns false if the session does not exist.
func (s *Service) Session(
	id uint64,
) (info history.SessionInfo, grants []history.Grant, waits []history.Waiter, outcomes []history.WaitOutcome, found bool) {
	sess := s.sessions[id]
	if sess == nil {
		return history.SessionInfo{}, nil, nil, nil, false
	}
	for _, w := range sess.waiters {
		waits = append(waits, s.waiterInfo(w, w.requestedLocks))
	}
	slices.SortFunc(waits, func(a, b history.Waiter) int { return cmp.Compare(a.Waiter, b.Waiter) })
	return sess.info(), grantInfos(sess.grants), waits, slices.Clone(sess.waitOutcomes), true
}

// ValidateGrant looks up a grant by token and reports whether it exists.
func (s *Service) ValidateGrant(session, owner uint64, path string, token uint64) (history.Grant, bool) {
	g := s.findOwnerGrant(s.sessions[session], owner, path, token) // an unknown session has no grant
	if g == nil {
		return history.Grant{}, false
	}
	return g.info(), true
}

// Counts summarizes the size of the state.
type Counts struct{ Sessions, Leases, Locks, Grants, Waiters int }

// Counts returns the current object counts.
func (s *Service) Counts() Counts {
	c := Counts{Sessions: len(s.sessions) - len(s.leases), Leases: len(s.leases), Locks: len(s.locks), Waiters: len(s.allWaiters())}
	for _, l := range s.locks {
		c.Grants += len(l.holders)
	}
	return c
}
