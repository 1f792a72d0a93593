package engine

import (
	"iter"
	"slices"

	"lockstep/engine/authz"
	"lockstep/engine/cow"
	"lockstep/engine/queue"
)

// FilteredView is a View that hides everything a principal is not allowed to read. Nodes serve all
// client reads through it so that handlers cannot accidentally skip a permission check.
type FilteredView struct {
	view      *View
	principal string
	of        *authz.Of
}

// For returns a view filtered by the principal's permissions.
func (v *View) For(principal string) *FilteredView {
	return &FilteredView{view: v, principal: principal, of: v.PermissionsOf(principal)}
}

// Unfiltered returns a FilteredView that hides nothing, for the node's internal use.
func (v *View) Unfiltered() *FilteredView { return &FilteredView{view: v} }

// Principal returns the principal that the view is filtered for.
func (s *FilteredView) Principal() string { return s.principal }

// ReadsAll reports whether the principal may read everything.
func (s *FilteredView) ReadsAll() bool { return s.of.May(authz.Read, everything) }

// Reads reports whether the principal may read the lock at a path.
func (s *FilteredView) Reads(path string) bool { return s.of.May(authz.Read, path) }

// ReadsAnyBelow reports whether the principal may read any path at or below a prefix.
func (s *FilteredView) ReadsAnyBelow(prefix string) bool { return len(s.of.Readable(prefix)) > 0 }

// Index returns the index of the last applied entry.
func (s *FilteredView) Index() uint64 { return s.view.Index() }

// Time returns the log time.
func (s *FilteredView) Time() LogTime { return s.view.Time() }

// below is like readable, but also skips paths owned by other clusters. Records for those paths can
// exist during a move or after a restore.
func (s *FilteredView) below(prefix, from string) iter.Seq2[string, *lock] {
	table := s.view.Routes()
	if table == nil {
		return s.readable(prefix, from)
	}
	return func(yield func(string, *lock) bool) {
		for path, l := range s.readable(prefix, from) {
			if table.Serves(path) && !yield(path, l) {
				return
			}
		}
	}
}

// readable yields the readable locks at and below prefix, in path order. Its cost does not depend on
// the number of hidden locks.
func (s *FilteredView) readable(prefix, from string) iter.Seq2[string, *lock] {
	if s.ReadsAll() {
		return s.view.below(prefix, from)
	}
	return func(yield func(string, *lock) bool) {
		for _, span := range s.of.Readable(prefix) {
			for path, l := range cow.From(&s.view.locks, max(span.From, from)) {
				if path >= span.To {
					break
				}
				if !yield(path, l) {
					return
				}
			}
		}
	}
}

// Locks is like View.Locks, but omits locks that the principal cannot read.
func (s *FilteredView) Locks(prefix, after string) iter.Seq[LockInfo] {
	return locksOf(s.below(prefix, after), after)
}

// Parts is like View.Parts, but omits locks that the principal cannot read.
func (s *FilteredView) Parts(prefix, after string, limit int) iter.Seq[LockInfo] {
	return partsOf(s.below(prefix, after), after, limit)
}

// Lock is like View.Lock, but returns false if the lock is unreadable or belongs to another cluster.
func (s *FilteredView) Lock(path string) (LockInfo, bool) {
	if !s.Reads(path) || !s.view.Routes().Serves(path) {
		return LockInfo{}, false
	}
	return s.view.Lock(path)
}

// Waiters is like View.Waiters, but omits unreadable locks from multi-lock requests.
func (s *FilteredView) Waiters(prefix, afterPath string, afterWaiter WaiterID) iter.Seq[Waiter] {
	if s.ReadsAll() {
		return s.view.Waiters(prefix, afterPath, afterWaiter)
	}
	return func(yield func(Waiter) bool) {
		for w := range waitersOf(s.readable(prefix, afterPath), afterPath, afterWaiter) {
			if !yield(s.waiter(w)) {
				return
			}
		}
	}
}

// first returns the first readable path in a request. At least one must be readable.
func (s *FilteredView) first(w *waiter) string {
	return w.requested[slices.IndexFunc(w.requested, func(r LockRequest) bool { return s.Reads(r.Path) })].Path
}

// waiter removes unreadable locks from w.And. w.Path must be readable.
func (s *FilteredView) waiter(w Waiter) Waiter {
	if s.ReadsAll() {
		return w
	}
	w.AdditionalLocks = slices.DeleteFunc(slices.Clone(w.AdditionalLocks), func(r LockRequest) bool { return !s.Reads(r.Path) })
	if len(w.AdditionalLocks) == 0 {
		w.AdditionalLocks = nil
	}
	return w
}

// usage counts a session's grants and waiters on readable paths.
type usage struct{ grants, waiters uint32 }

// Sessions is like View.Sessions, but yields only the principal's own sessions and sessions that hold or are
// waiting for a readable lock. For other principals' sessions, activity on unreadable paths is hidden.
func (s *FilteredView) Sessions(after SessionID) iter.Seq[SessionInfo] {
	if s.ReadsAll() {
		return s.view.Sessions(after)
	}
	return func(yield func(SessionInfo) bool) {
		var seen map[SessionID]usage
		for id, record := range cow.From(&s.view.sessions, after) {
			if id == after {
				continue
			}
			if info, visible := s.session(record, &seen); visible && !yield(info) {
				return
			}
		}
	}
}

// SessionsAt looks up sessions by ID, skipping any that are hidden from the principal.
func (s *FilteredView) SessionsAt(ids []SessionID) (all []SessionInfo) {
	var seen map[SessionID]usage
	for _, id := range ids {
		if record, found := cow.Get(&s.view.sessions, id); found {
			if info, visible := s.session(record, &seen); visible {
				all = append(all, info)
			}
		}
	}
	return all
}

// IsLease reports whether id is a lease. The caller must ensure that id is visible to the principal.
func (s *FilteredView) IsLease(id SessionID) bool {
	if s.view.leases == 0 {
		return false
	}
	record, found := cow.Get(&s.view.sessions, id)
	return found && record.lease != nil
}

// LeaseEnd returns a lease's expiry time, or 0 if it has no TTL or is still waiting. The caller must
// ensure that id is visible to the principal.
func (s *FilteredView) LeaseEnd(id SessionID) LogTime {
	record, found := cow.Get(&s.view.sessions, id)
	if !found || record.grants == 0 {
		return 0
	}
	token, path := record.firstGrant() // all grants in a lease expire together
	l, _ := cow.Get(&s.view.locks, path)
	g, _ := l.holders.get(token)
	return g.terms().until
}

// fewLocks is the largest number of locks for which usageOf scans a session directly.
const fewLocks = 4

// usageOf counts a session's grants and waiters on readable paths. A large session may have many hidden locks,
// so in that case it scans all readable locks once and caches the result in seen. Small sessions are scanned
// directly, because a full scan per page would be too slow when listing 100,000 leases.
func (s *FilteredView) usageOf(record *session, seen *map[SessionID]usage) (u usage) {
	if *seen == nil && record.grants+record.wanted > fewLocks {
		*seen = s.usages()
	}
	if *seen != nil {
		return (*seen)[record.id]
	}
	for _, path := range record.grantsFrom(0) {
		if s.Reads(path) {
			u.grants++
		}
	}
	for _, w := range cow.All(&record.own.waits) {
		if slices.ContainsFunc(w.requested, func(r LockRequest) bool { return s.Reads(r.Path) }) {
			u.waiters++
		}
	}
	return u
}

// usages counts every session's grants and waiters on readable paths.
func (s *FilteredView) usages() map[SessionID]usage {
	seen := map[SessionID]usage{}
	for path, l := range s.readable(everything, "") {
		for g := range l.holders.all() {
			u := seen[g.session]
			u.grants++
			seen[g.session] = u
		}
		if l.line == nil {
			continue
		}
		for _, w := range queue.All(&l.line.waiters) {
			if s.first(w) == path {
				u := seen[w.session]
				u.waiters++
				seen[w.session] = u
			}
		}
	}
	return seen
}

func (s *FilteredView) session(record *session, seen *map[SessionID]usage) (SessionInfo, bool) {
	info := record.info()
	if s.ReadsAll() || info.Principal == s.principal {
		return info, true
	}
	u := s.usageOf(record, seen)
	info.Grants = u.grants
	info.Waiters = u.waiters
	info.LastGrantChange = Position{}
	info.LastSequence = 0
	visible := u != usage{}
	return info, visible
}

// Explain is like View.Explain. For hidden blockers, it reports only that they exist.
func (s *FilteredView) Explain(path string, limit int) []ExplainedWaiter {
	if !s.Reads(path) {
		return nil
	}
	all := s.view.Explain(path, limit)
	if s.ReadsAll() {
		return all
	}
	for i := range all {
		x := &all[i]
		x.Waiter = s.waiter(x.Waiter)
		by := x.Blockers[:0]
		for _, o := range x.Blockers {
			if !s.Reads(o.Path) {
				x.HasHiddenBlockers = true
				continue
			}
			if !s.Reads(o.WaitsFor) {
				o.WaitsFor, o.NestedSessionWaits = "", false
			}
			if o.WaiterAhead != nil {
				ahead := s.waiter(*o.WaiterAhead)
				o.WaiterAhead = &ahead
			}
			by = append(by, o)
		}
		x.Blockers = by
	}
	return all
}

// Deadlocks returns the deadlocks that involve only readable locks.
func (s *FilteredView) Deadlocks() []Deadlock {
	return slices.DeleteFunc(slices.Clone(s.view.Deadlocks()), func(d Deadlock) bool { return !s.Links(d.Links) })
}

// Links reports whether the principal can read every lock in a deadlock cycle.
func (s *FilteredView) Links(links []Link) bool {
	return !slices.ContainsFunc(links, func(l Link) bool { return !s.Reads(l.Path) })
}

// RulesOf is like View.RulesOf. The default rules are visible to all principals.
func (s *FilteredView) RulesOf(path string) (r Rules, at string) { return s.view.RulesOf(path) }

// AllRules is like View.AllRules, but yields only the defaults and the rules that apply to readable locks.
func (s *FilteredView) AllRules() iter.Seq2[string, Rules] {
	return func(yield func(string, Rules) bool) {
		for path, r := range s.view.AllRules() {
			if (path == everything || s.ReadsAnyBelow(path)) && !yield(path, r) {
				return
			}
		}
	}
}

// ACL returns the access control list and its version. Non-operators see only the rules and quotas
// that apply to them.
func (s *FilteredView) ACL() (list authz.List, version uint64) {
	list, version = s.view.ACL()
	if !s.of.Operator() {
		list = list.Own(s.principal)
	}
	return list, version
}

// LockRef is a reference to a lock in a view. Unlike LockInfo, it requires no allocation, which makes
// it suitable for full scans.
type LockRef struct{ l *lock }

// Scan yields the readable locks at and below prefix in path order, including locks for which Used is false.
func (s *FilteredView) Scan(prefix string) iter.Seq2[string, LockRef] {
	return func(yield func(string, LockRef) bool) {
		for path, l := range s.below(prefix, "") {
			if !yield(path, LockRef{l}) {
				return
			}
		}
	}
}

// Ref returns the lock at path. It returns false if the lock does not exist, is unreadable or belongs
// to another cluster.
func (s *FilteredView) Ref(path string) (LockRef, bool) {
	l, found := cow.Get(&s.view.locks, path)
	if !found || !s.Reads(path) || !s.view.Routes().Serves(path) {
		return LockRef{}, false
	}
	return LockRef{l}, true
}

// ClientOf returns a session's client, or nil if the session does not exist. The caller must ensure
// that id is visible to the principal.
func (s *FilteredView) ClientOf(id SessionID) *Client {
	if record, found := cow.Get(&s.view.sessions, id); found {
		return record.client
	}
	return nil
}

// Clients is the bulk form of ClientOf. It returns an iterator over all sessions in ID order, and
// their count. Hidden sessions are included, so the caller must filter the results.
func (s *FilteredView) Clients() (all iter.Seq2[SessionID, *Client], n int) {
	return func(yield func(SessionID, *Client) bool) {
		for id, record := range cow.All(&s.view.sessions) {
			if !yield(id, record.client) {
				return
			}
		}
	}, cow.Len(&s.view.sessions)
}

// GrantEnds is the bulk form of LeaseEnd. It yields each grant's session and expiry time, which is 0
// if the grant does not expire. As with Clients, the results are unfiltered.
func (s *FilteredView) GrantEnds() (all iter.Seq2[SessionID, LogTime], n int) {
	return func(yield func(SessionID, LogTime) bool) {
		for _, l := range cow.All(&s.view.locks) {
			for g := range l.holders.all() {
				if !yield(g.session, g.terms().until) {
					return
				}
			}
		}
	}, max(int(s.view.grants), cow.Len(&s.view.locks))
}

// Used reports whether the lock is held, waited for, under a lock delay, or has a value.
func (r LockRef) Used() bool { return r.l.used() }

// Waiters returns the number of requests waiting for the lock.
func (r LockRef) Waiters() int {
	if r.l.line == nil {
		return 0
	}
	return r.l.line.wanted
}

// HeldSince returns the log time of the oldest grant.
func (r LockRef) HeldSince() (since LogTime, held bool) {
	if only := &r.l.holders.only; only.token != 0 {
		return only.sinceTime, true
	}
	if r.l.holders.len() == 0 {
		return 0, false
	}
	_, first, _ := cow.Min(&r.l.holders.tree.Tree) // the lowest token is the oldest
	return first.sinceTime, true
}

// OldestWaiter returns the session and queue time of the longest-waiting request, or zeros if there
// are no waiters.
func (r LockRef) OldestWaiter() (SessionID, LogTime) {
	if r.Waiters() == 0 {
		return 0, 0
	}
	var oldest *waiter
	for _, w := range queue.All(&r.l.line.waiters) {
		if (oldest == nil || w.id < oldest.id) && w.wanted(r.l.path) != nil {
			oldest = w
		}
	}
	return oldest.session, oldest.sinceTime
}

// Involves reports whether matches returns true for any holder's or waiter's session.
func (r LockRef) Involves(matches func(SessionID) bool) bool {
	for g := range r.l.holders.all() {
		if g.session != 0 && matches(g.session) {
			return true
		}
	}
	if r.Waiters() == 0 {
		return false
	}
	for _, w := range queue.All(&r.l.line.waiters) {
		if w.wanted(r.l.path) != nil && matches(w.session) {
			return true
		}
	}
	return false
}

// Info describes the lock and up to limit of its oldest holders. It also returns the number of holders omitted.
func (r LockRef) Info(limit int) (info LockInfo, more int) {
	info = r.l.besideHolders()
	for g := range r.l.holders.all() {
		if len(info.Holders) == limit {
			break
		}
		info.Holders = append(info.Holders, r.l.listed(g))
	}
	return info, r.l.holders.len() - len(info.Holders)
}
