package engine

import (
	"lockstep/api/lockpath"
	"lockstep/engine/cow"
)

// overQuota returns a rejection if a request would exceed its principal's quota. Requested and
// leftover locks count toward the quota along with held locks.
func (e *Engine) overQuota(s *session, w *waiter, waits bool) Result {
	if e.acl == nil {
		return nil
	}
	e.refreshPermissions(s.user)
	switch u, q := s.user, &s.user.quota; {
	case q.Locks > 0 && int(u.Grants+u.Wanted+u.OrphanedLocks)+len(w.requested) > int(q.Locks) && e.addsLocks(s, w):
		return e.quotaReached(q.Locks, "locks held or waited for by this principal")
	case q.Waiters > 0 && waits && u.Waiters >= q.Waiters:
		return e.quotaReached(q.Waiters, "waiting requests of this principal")
	default:
		return nil
	}
}

// addsLocks reports whether a request needs a lock that is not already charged to its principal.
// Conversions are exempt. So are locks under the principal's own lock delay, which lets a restarted
// client wait for the locks that it held before.
func (e *Engine) addsLocks(s *session, w *waiter) bool {
	if w.convert != 0 {
		return false
	}
	for i := range w.requested {
		l, found := e.findLock(w.requested[i].Path)
		if !found || l.line == nil {
			return true
		}
		if _, first, closed := cow.Min(&l.line.lockDelays); !closed ||
			e.creatorOf(OrphanedResource{l.path, OrphanedDelay, first.Token}) != s.user {
			return true
		}
	}
	return false
}

// overNamespaceQuota returns a rejection if a request would exceed the namespace's lock quota. The
// more callback returns the number of new lock records that the request needs.
func (e *Engine) overNamespaceQuota(namespace string, more func() int) Result {
	quota, needs := uint32(0), 0
	if e.acl != nil {
		quota = e.acl.QuotaIn(namespace).Locks
	}
	if quota != 0 {
		needs = more()
	}
	if needs == 0 {
		return nil
	}
	if e.countLocks(namespace)+needs > int(quota) {
		return e.quotaReached(quota, "locks in use in "+namespace)
	}
	return nil
}

// countLocks counts the lock records in a namespace.
func (st *state) countLocks(namespace string) int {
	from, to := lockpath.DescendantRange(namespace)
	used := cow.Rank(&st.locks, to) - cow.Rank(&st.locks, from)
	if _, found := cow.Get(&st.locks, namespace); found {
		used++
	}
	return used
}

func (es *entryState) quotaReached(quota uint32, limit string) *Rejected {
	return es.rejectWith(ReasonQuota, Cause{Limit: limit, Quota: quota})
}
