package model

import (
	"slices"

	"lockstep/linearizability/history"
)

// FilteredView exposes only the state that a principal is allowed to read.
type FilteredView struct {
	service   *Service
	principal string
}

// ViewFor returns the given principal's view of the state.
func (s *Service) ViewFor(principal string) FilteredView { return FilteredView{s, principal} }

// CanRead reports whether the principal may read the lock at a path.
func (v FilteredView) CanRead(path string) bool {
	return v.service.acl.Allows(v.principal, history.PermissionRead, path)
}

// CanReadAnyBelow reports whether the principal may read any path at or below a prefix.
func (v FilteredView) CanReadAnyBelow(prefix string) bool {
	return v.service.acl.CanReadAnyBelow(v.principal, prefix)
}

// Locks is like Service.Locks, but omits locks that the principal cannot read or the cluster does not serve.
func (v FilteredView) Locks(prefix, after string, limit uint32) (locks []history.Lock, more bool) {
	all, _ := v.service.Locks(prefix, after, 0)
	return firstPage(slices.DeleteFunc(all, func(l history.Lock) bool {
		return !v.CanRead(l.Path) || !v.service.routingTable.servesPath(l.Path)
	}), limit)
}

// Waiters is like Service.Waiters, but omits unreadable paths from each request.
func (v FilteredView) Waiters(prefix, afterPath string, afterWaiter uint64, limit uint32) (waiters []history.Waiter, more bool) {
	return v.service.listWaiters(prefix, afterPath, afterWaiter, limit, v.CanRead)
}

// Sessions is like Service.Sessions. It includes other principals' sessions only if they hold or are
// waiting for a readable lock, and counts only those locks.
func (v FilteredView) Sessions(after uint64, limit uint32) (sessions []history.SessionInfo, more bool) {
	all, _ := v.service.Sessions(after, 0)
	for _, info := range all {
		if info.Principal != v.principal && !v.CanRead(rootPath) {
			sess := v.service.sessions[info.Session]
			grants := filter(sess.grants, func(g *grant) bool { return v.CanRead(g.lock.path) })
			waits := filter(sess.waiters, func(w *waiter) bool {
				return slices.ContainsFunc(w.requestedLocks, func(r history.LockRequest) bool { return v.CanRead(r.Path) })
			})
			info.Grants = uint32(len(grants))
			info.Waiters = uint32(len(waits))
			info.LastGrantChange = history.Position{}
			if info.Grants+info.Waiters == 0 {
				continue
			}
		}
		sessions = append(sessions, info)
	}
	return firstPage(sessions, limit)
}

// firstPage returns up to limit rows and reports whether more remain. If limit is 0, it returns all rows.
func firstPage[T any](rows []T, limit uint32) (page []T, more bool) {
	if limit == 0 || len(rows) <= int(limit) {
		return rows, false
	}
	return rows[:limit], true
}
