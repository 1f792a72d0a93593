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
		Path: g.lock.path, Session: g.session.id, Owner: g.owner, Mode: g.mode, Token: g.token, Floor: g.floor,
		HoldCount: g.count, Permits: g.permits, GrantedPosition: g.since, GrantedAt: g.sinceTime,
		Waiter: g.waiter, ExpiresAt: g.until, FirstToken: g.first,
		RevocationNumber: g.revocation, Persistent: g.persistent,
	}
}

func infos(grants []*grant) (all []history.Grant) {
	for _, g := range grants {
		all = append(all, g.info())
	}
	return all
}

func (s *Service) waiterInfo(w *waiter, requested []history.LockRequest) history.Waiter {
	first := requested[0]
	ahead := len(s.locks[first.Path].ahead(w))
	return history.Waiter{
		Waiter: w.id, Path: first.Path, Session: w.session.id, Owner: w.owner, Mode: first.Mode, Sequence: w.sequence,
		Permits: first.Permits, TotalPermits: first.TotalPermits, AdditionalLocks: history.ListOf(requested[1:]...), Priority: w.priority,
		QueuedPosition: w.since, QueuedAt: w.sinceTime, Deadline: w.deadline, WaitersAhead: uint32(ahead),
		ConvertingToken: w.convertsToken(),
	}
}

func (l *lock) info() history.Lock {
	info := history.Lock{
		Path: l.path, Waiters: uint32(len(l.waiting())), Permits: l.permits(), LastToken: max(l.base, slices.Max(l.last[:])),
		Value: l.value, Holders: infos(l.holders),
	}
	for _, c := range l.lockDelays {
		info.LockDelays = append(info.LockDelays, history.LockDelay{Mode: c.mode, Permits: c.permits, Token: c.token, ExpiresAt: c.until})
	}
	return info
}

func (x *session) info() history.SessionInfo {
	return history.SessionInfo{
		Session: x.id, State: x.state, Ended: x.why == history.EndSessionEnded, Principal: x.principal,
		Label: x.label, TTL: x.ttl, Grace: x.grace, Unresponsive: x.silence, Grants: uint32(len(x.grants)),
		Waiters: uint32(len(x.waits)), OpenedPosition: x.opened, LastGrantChange: x.grantsChanged, IsLease: x.lease != nil,
	}
}

// used reports whether the lock has holders, waiters, lock delays or a value. It is false for a record
// that exists only because a descendant is in use.
func (l *lock) used() bool { return l.requests() > 0 || l.value.Data != "" }

// Deadlocks returns the most recently resolved deadlocks, oldest first.
func (s *Service) Deadlocks() []history.Deadlock { return slices.Clone(s.deadlocks) }

// Below reports whether a path is at or below a prefix; "/" and "" include everything.
func Below(path, prefix string) bool {
	if prefix == "/" || prefix == "" || path == prefix {
		return true
	}
	return strings.HasPrefix(path, prefix) && path[len(prefix)] == '/'
}

// paths returns the paths of the locks at and below a prefix, in order.
func (s *Service) paths(prefix string) []string {
	var paths []string
	for p := range s.locks {
		if Below(p, prefix) {
			paths = append(paths, p)
		}
	}
	slices.Sort(paths)
	return paths
}

// Locks returns the locks at or below prefix in path order, starting after the given path. If limit is
// nonzero, it returns at most that many, and more reports whether the result was truncated.
func (s *Service) Locks(prefix, after string, limit uint32) (locks []history.Lock, more bool) {
	for _, p := range s.paths(prefix) {
		if p > after && s.locks[p].used() {
			locks = append(locks, s.locks[p].info())
		}
	}
	return page(locks, limit)
}

// Lock returns the state of one lock, or false if the lock is not in use.
func (s *Service) Lock(path string) (history.Lock, bool) {
	l := s.locks[path]
	if l == nil || !l.used() {
		return history.Lock{}, false
	}
	return l.info(), true
}

// Waiters returns the waiters at and below prefix, sorted by path and queue position. The list resumes
// after afterWaiter on afterPath, or at the next path if that waiter has left the queue.
func (s *Service) Waiters(prefix, afterPath string, afterWaiter uint64, limit uint32) (waiters []history.Waiter, more bool) {
	return s.waiters(prefix, afterPath, afterWaiter, limit, func(string) bool { return true })
}

// waiters is like Waiters, but includes only the paths for which known returns true.
func (s *Service) waiters(
	prefix, afterPath string, afterWaiter uint64, limit uint32, known func(path string) bool,
) (waiters []history.Waiter, more bool) {
	for _, p := range s.paths(prefix) {
		if p < afterPath {
			continue
		}
		queue := s.locks[p].queue
		begin := 0
		if p == afterPath {
			begin = 1 + slices.IndexFunc(queue, func(w *waiter) bool { return w.id == afterWaiter })
			if begin == 0 {
				continue
			}
		}
		for _, w := range queue[begin:] {
			here := those(w.requested, func(r history.LockRequest) bool { return known(r.Path) && r.Path == p })
			others := those(w.requested, func(r history.LockRequest) bool { return known(r.Path) && r.Path != p })
			if len(here) > 0 {
				waiters = append(waiters, s.waiterInfo(w, slices.Concat(here, others)))
			}
		}
	}
	return page(waiters, limit)
}

// Sessions returns the sessions in ID order, starting after the given ID.
func (s *Service) Sessions(after uint64, limit uint32) (sessions []history.SessionInfo, more bool) {
	for _, id := range slices.Sorted(maps.Keys(s.sessions)) {
		if id > after {
			sessions = append(sessions, s.sessions[id].info())
		}
	}
	return page(sessions, limit)
}

// Session returns a session along with its grants in token order, its waiters in arrival order and its
// wait outcomes in log order. It returns false if the session does not exist.
func (s *Service) Session(
	id uint64,
) (info history.SessionInfo, grants []history.Grant, waits []history.Waiter, ended []history.WaitOutcome, found bool) {
	x := s.sessions[id]
	if x == nil {
		return history.SessionInfo{}, nil, nil, nil, false
	}
	for _, w := range x.waits {
		waits = append(waits, s.waiterInfo(w, w.requested))
	}
	slices.SortFunc(waits, func(a, b history.Waiter) int { return cmp.Compare(a.Waiter, b.Waiter) })
	return x.info(), infos(x.grants), waits, slices.Clone(x.outcomes), true
}

// Validate looks up a grant by token and reports whether it exists.
func (s *Service) Validate(session, owner uint64, path string, token uint64) (history.Grant, bool) {
	g := s.grantNamed(s.sessions[session], owner, path, token) // an unknown session has no grant
	if g == nil {
		return history.Grant{}, false
	}
	return g.info(), true
}

// Counts summarizes the size of the state.
type Counts struct{ Sessions, Leases, Locks, Grants, Waiters int }

// Counts returns the current object counts.
func (s *Service) Counts() Counts {
	c := Counts{Sessions: len(s.sessions) - len(s.leases), Leases: len(s.leases), Locks: len(s.locks), Waiters: len(s.waiting())}
	for _, l := range s.locks {
		c.Grants += len(l.holders)
	}
	return c
}
