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
	view        *View
	principal   string
	permissions *authz.PrincipalAccess
}

// FilterFor returns a view filtered by the principal's permissions.
func (v *View) FilterFor(principal string) *FilteredView {
	return &FilteredView{view: v, principal: principal, permissions: v.PermissionsOf(principal)}
}

// Unfiltered returns a FilteredView that hides nothing, for the node's internal use.
func (v *View) Unfiltered() *FilteredView { return &FilteredView{view: v} }

// Principal returns the principal that the view is filtered for.
func (v *FilteredView) Principal() string { return v.principal }

// CanReadAll reports whether the principal may read everything.
func (v *FilteredView) CanReadAll() bool { return v.permissions.Allows(authz.Read, rootPath) }

// CanRead reports whether the principal may read the lock at a path.
func (v *FilteredView) CanRead(path string) bool { return v.permissions.Allows(authz.Read, path) }

// CanReadAnyBelow reports whether the principal may read any path at or below a prefix.
func (v *FilteredView) CanReadAnyBelow(prefix string) bool {
	return len(v.permissions.ReadableSpans(prefix)) > 0
}

// Index returns the index of the last applied entry.
func (v *FilteredView) Index() uint64 { return v.view.Index() }

// Time returns the log time.
func (v *FilteredView) Time() LogTime { return v.view.Time() }

// servedLocks is like readableLocks, but also skips paths owned by other clusters. Records for those
// paths can exist during a move or after a restore.
func (v *FilteredView) servedLocks(prefix, from string) iter.Seq2[string, *lock] {
	table := v.view.Routes()
	if table == nil {
		return v.readableLocks(prefix, from)
	}
	return func(yield func(string, *lock) bool) {
		for path, l := range v.readableLocks(prefix, from) {
			if table.ServesPath(path) && !yield(path, l) {
				return
			}
		}
	}
}

// readableLocks yields the readable locks at and below prefix, in path order. Its cost does not depend on
// the number of hidden locks.
func (v *FilteredView) readableLocks(prefix, from string) iter.Seq2[string, *lock] {
	if v.CanReadAll() {
		return v.view.locksAtOrBelow(prefix, from)
	}
	return func(yield func(string, *lock) bool) {
		for _, span := range v.permissions.ReadableSpans(prefix) {
			for path, l := range cow.AllFrom(&v.view.locks, max(span.From, from)) {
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
func (v *FilteredView) Locks(prefix, after string) iter.Seq[LockInfo] {
	return lockInfosOf(v.servedLocks(prefix, after), after)
}

// LockChunks is like View.LockChunks, but omits locks that the principal cannot read.
func (v *FilteredView) LockChunks(prefix, after string, limit int) iter.Seq[LockInfo] {
	return lockChunksOf(v.servedLocks(prefix, after), after, limit)
}

// Lock is like View.Lock, but returns false if the lock is unreadable or belongs to another cluster.
func (v *FilteredView) Lock(path string) (LockInfo, bool) {
	if !v.CanRead(path) || !v.view.Routes().ServesPath(path) {
		return LockInfo{}, false
	}
	return v.view.Lock(path)
}

// Waiters is like View.Waiters, but omits unreadable locks from multi-lock requests.
func (v *FilteredView) Waiters(prefix, afterPath string, afterWaiter WaiterID) iter.Seq[Waiter] {
	if v.CanReadAll() {
		return v.view.Waiters(prefix, afterPath, afterWaiter)
	}
	return func(yield func(Waiter) bool) {
		for w := range v.view.waiterInfosOf(v.readableLocks(prefix, afterPath), afterPath, afterWaiter) {
			if !yield(v.redactWaiter(w)) {
				return
			}
		}
	}
}

// firstReadablePath returns the first readable path in a request. At least one must be readable.
func (v *FilteredView) firstReadablePath(w *waiter) string {
	return w.requestedLocks[slices.IndexFunc(w.requestedLocks, func(r LockRequest) bool { return v.CanRead(r.Path) })].Path
}

// redactWaiter removes unreadable locks from w.AdditionalLocks. w.Path must be readable.
func (v *FilteredView) redactWaiter(w Waiter) Waiter {
	if v.CanReadAll() {
		return w
	}
	w.AdditionalLocks = slices.DeleteFunc(slices.Clone(w.AdditionalLocks), func(r LockRequest) bool { return !v.CanRead(r.Path) })
	if len(w.AdditionalLocks) == 0 {
		w.AdditionalLocks = nil
	}
	return w
}

type visibleSessionCounts struct{ grants, waiters uint32 }

// Sessions is like View.Sessions, but yields only the principal's own sessions and sessions that hold or are
// waiting for a readable lock. For other principals' sessions, activity on unreadable paths is hidden.
func (v *FilteredView) Sessions(after SessionID) iter.Seq[SessionInfo] {
	if v.CanReadAll() {
		return v.view.Sessions(after)
	}
	return func(yield func(SessionInfo) bool) {
		var counter visibleCounter
		for id, record := range cow.AllFrom(&v.view.sessions, after) {
			if id == after {
				continue
			}
			if info, visible := v.redactSession(record, &counter); visible && !yield(info) {
				return
			}
		}
	}
}

// SessionsByID looks up sessions by ID, skipping any that are hidden from the principal.
func (v *FilteredView) SessionsByID(ids []SessionID) (all []SessionInfo) {
	var counter visibleCounter
	for _, id := range ids {
		if record, found := cow.Get(&v.view.sessions, id); found {
			if info, visible := v.redactSession(record, &counter); visible {
				all = append(all, info)
			}
		}
	}
	return all
}

// IsLease reports whether id is a lease. The caller must ensure that id is visible to the principal.
func (v *FilteredView) IsLease(id SessionID) bool {
	if v.view.leaseCount == 0 {
		return false
	}
	record, found := cow.Get(&v.view.sessions, id)
	return found && record.lease != nil
}

// LeaseExpiry returns a lease's expiry time, or 0 if it has no TTL or is still waiting. The caller must
// ensure that id is visible to the principal.
func (v *FilteredView) LeaseExpiry(id SessionID) LogTime {
	record, found := cow.Get(&v.view.sessions, id)
	if !found || record.grantCount == 0 {
		return 0
	}
	token, path := record.firstGrant() // all grants in a lease expire together
	l, _ := cow.Get(&v.view.locks, path)
	g, _ := l.holders.get(token)
	return g.extras().expiresAt
}

// maxLocksForDirectScan is the size up to which a session does not count toward visibleCounter.scannedLocks.
const maxLocksForDirectScan = 4

// visibleCounter is the state of visibleCountsOf during one read.
type visibleCounter struct {
	// scannedLocks is the total size of the large sessions so far. readableLocks is set at the first one.
	scannedLocks, readableLocks int
	allCounts                   map[SessionID]visibleSessionCounts
}

// visibleCountsOf counts a session's grants and waiters on readable paths. It scans the session, so that
// a page of a listing does not cost a full scan. But sessions may have many hidden locks, so once that
// would cost more than scanning all readable locks, it does that instead and keeps the result.
func (v *FilteredView) visibleCountsOf(record *session, c *visibleCounter) visibleSessionCounts {
	if size := record.grantCount + record.requestedLockCount; c.allCounts == nil && size > maxLocksForDirectScan {
		if c.scannedLocks == 0 {
			c.readableLocks = v.countReadableLocks()
		}
		c.scannedLocks += int(size)
		if c.scannedLocks > c.readableLocks {
			c.allCounts = v.allVisibleCounts()
		}
	}
	if c.allCounts != nil {
		return c.allCounts[record.id]
	}
	return v.scanVisibleCounts(record)
}

// countReadableLocks counts the readable locks without visiting them. The principal must not be able to read everything.
func (v *FilteredView) countReadableLocks() (count int) {
	for _, span := range v.permissions.ReadableSpans(rootPath) {
		count += cow.CountBefore(&v.view.locks, span.To) - cow.CountBefore(&v.view.locks, span.From)
	}
	return count
}

func (v *FilteredView) scanVisibleCounts(record *session) (u visibleSessionCounts) {
	for _, path := range record.grantsFrom(0) {
		if v.CanRead(path) {
			u.grants++
		}
	}
	for _, w := range cow.All(&record.index.waitersByID) {
		if slices.ContainsFunc(w.requestedLocks, func(r LockRequest) bool { return v.CanRead(r.Path) }) {
			u.waiters++
		}
	}
	return u
}

func (v *FilteredView) allVisibleCounts() map[SessionID]visibleSessionCounts {
	seen := map[SessionID]visibleSessionCounts{}
	for path, l := range v.readableLocks(rootPath, "") {
		for g := range l.holders.all() {
			u := seen[g.session]
			u.grants++
			seen[g.session] = u
		}
		if l.queue == nil {
			continue
		}
		for _, w := range queue.All(&l.queue.waiters) {
			if v.firstReadablePath(w) == path {
				u := seen[w.session]
				u.waiters++
				seen[w.session] = u
			}
		}
	}
	return seen
}

func (v *FilteredView) redactSession(record *session, counter *visibleCounter) (SessionInfo, bool) {
	info := record.info()
	if v.CanReadAll() || info.Principal == v.principal {
		return info, true
	}
	u := v.visibleCountsOf(record, counter)
	info.Grants = u.grants
	info.Waiters = u.waiters
	info.LastGrantChange = Position{}
	info.LastSequence = 0
	visible := u != visibleSessionCounts{}
	return info, visible
}

// Explain is like View.Explain. For hidden blockers, it reports only that they exist.
func (v *FilteredView) Explain(path string, limit int) []ExplainedWaiter {
	if !v.CanRead(path) {
		return nil
	}
	all := v.view.Explain(path, limit)
	if v.CanReadAll() {
		return all
	}
	for i := range all {
		x := &all[i]
		x.Waiter = v.redactWaiter(x.Waiter)
		by := x.Blockers[:0]
		for _, o := range x.Blockers {
			if !v.CanRead(o.Path) {
				x.HasHiddenBlockers = true
				continue
			}
			if !v.CanRead(o.WaitsFor) {
				o.WaitsFor, o.NestedSessionWaits = "", false
			}
			if o.WaiterAhead != nil {
				ahead := v.redactWaiter(*o.WaiterAhead)
				o.WaiterAhead = &ahead
			}
			by = append(by, o)
		}
		x.Blockers = by
	}
	return all
}

// Deadlocks returns the deadlocks that involve only readable locks.
func (v *FilteredView) Deadlocks() []Deadlock {
	return slices.DeleteFunc(slices.Clone(v.view.Deadlocks()), func(d Deadlock) bool { return !v.CanReadDeadlockLinks(d.Links) })
}

// CanReadDeadlockLinks reports whether the principal can read every lock in a deadlock cycle.
func (v *FilteredView) CanReadDeadlockLinks(links []DeadlockLink) bool {
	return !slices.ContainsFunc(links, func(l DeadlockLink) bool { return !v.CanRead(l.Path) })
}

// RulesOf is like View.RulesOf. The default rules are visible to all principals.
func (v *FilteredView) RulesOf(path string) (r Rules, at string) { return v.view.RulesOf(path) }

// AllRules is like View.AllRules, but yields only the defaults and the rules that apply to readable locks.
func (v *FilteredView) AllRules() iter.Seq2[string, Rules] {
	return func(yield func(string, Rules) bool) {
		for path, r := range v.view.AllRules() {
			if (path == rootPath || v.CanReadAnyBelow(path)) && !yield(path, r) {
				return
			}
		}
	}
}

// ACL returns the access control list and its version. Non-operators see only the rules and quotas
// that apply to them.
func (v *FilteredView) ACL() (list authz.ACL, version uint64) {
	list, version = v.view.ACL()
	if !v.permissions.IsOperator() {
		list = list.EntriesFor(v.principal)
	}
	return list, version
}

// LockRef is a reference to a lock in a view. Unlike LockInfo, it requires no allocation, which makes
// it suitable for full scans.
type LockRef struct{ lockRecord *lock }

// LockRefs yields the readable locks at and below prefix in path order, starting at from. It includes locks
// for which InUse is false.
func (v *FilteredView) LockRefs(prefix, from string) iter.Seq2[string, LockRef] {
	return func(yield func(string, LockRef) bool) {
		for path, l := range v.servedLocks(prefix, from) {
			if !yield(path, LockRef{l}) {
				return
			}
		}
	}
}

// LockRef returns the lock at path. It returns false if the lock does not exist, is unreadable or belongs
// to another cluster.
func (v *FilteredView) LockRef(path string) (LockRef, bool) {
	l, found := cow.Get(&v.view.locks, path)
	if !found || !v.CanRead(path) || !v.view.Routes().ServesPath(path) {
		return LockRef{}, false
	}
	return LockRef{l}, true
}

// ClientOf returns a session's client, or nil if the session does not exist. The caller must ensure
// that id is visible to the principal.
func (v *FilteredView) ClientOf(id SessionID) *Client {
	if record, found := cow.Get(&v.view.sessions, id); found {
		return record.client
	}
	return nil
}

// Clients is the bulk form of ClientOf. It returns an iterator over all sessions in ID order, and
// their count. Hidden sessions are included, so the caller must filter the results.
func (v *FilteredView) Clients() (all iter.Seq2[SessionID, *Client], n int) {
	return func(yield func(SessionID, *Client) bool) {
		for id, record := range cow.All(&v.view.sessions) {
			if !yield(id, record.client) {
				return
			}
		}
	}, cow.Len(&v.view.sessions)
}

// GrantExpiries is the bulk form of LeaseExpiry. It yields each grant's session and expiry time, which is 0
// if the grant does not expire. As with Clients, the results are unfiltered.
func (v *FilteredView) GrantExpiries() (all iter.Seq2[SessionID, LogTime], n int) {
	return func(yield func(SessionID, LogTime) bool) {
		for _, l := range cow.All(&v.view.locks) {
			for g := range l.holders.all() {
				if !yield(g.session, g.extras().expiresAt) {
					return
				}
			}
		}
	}, max(int(v.view.grantCount), cow.Len(&v.view.locks))
}

// InUse reports whether the lock is held, waited for, under a lock delay, or has a value.
func (r LockRef) InUse() bool { return r.lockRecord.isInUse() }

// WaiterCount returns the number of requests waiting for the lock.
func (r LockRef) WaiterCount() int {
	if r.lockRecord.queue == nil {
		return 0
	}
	return r.lockRecord.queue.directWaiterCount
}

// HeldSince returns the log time of the oldest grant.
func (r LockRef) HeldSince() (since LogTime, held bool) {
	if only := &r.lockRecord.holders.inlineGrant; only.token != 0 {
		return only.grantedAt, true
	}
	if r.lockRecord.holders.len() == 0 {
		return 0, false
	}
	_, first, _ := cow.Min(&r.lockRecord.holders.tree.Tree) // the lowest token is the oldest
	return first.grantedAt, true
}

// OldestWaiter returns the session and queue time of the longest-waiting request, or zeros if there
// are no waiters.
func (r LockRef) OldestWaiter() (SessionID, LogTime) {
	if r.WaiterCount() == 0 {
		return 0, 0
	}
	var oldest *waiter
	for _, w := range queue.All(&r.lockRecord.queue.waiters) {
		if (oldest == nil || w.id < oldest.id) && w.lockRequestFor(r.lockRecord.path) != nil {
			oldest = w
		}
	}
	return oldest.session, oldest.queuedAt
}

// InvolvesSession reports whether matches returns true for any holder's or waiter's session.
func (r LockRef) InvolvesSession(matches func(SessionID) bool) bool {
	for g := range r.lockRecord.holders.all() {
		if g.session != 0 && matches(g.session) {
			return true
		}
	}
	if r.WaiterCount() == 0 {
		return false
	}
	for _, w := range queue.All(&r.lockRecord.queue.waiters) {
		if w.lockRequestFor(r.lockRecord.path) != nil && matches(w.session) {
			return true
		}
	}
	return false
}

// Info describes the lock and up to limit of its oldest holders. It also returns the number of holders omitted.
func (r LockRef) Info(limit int) (info LockInfo, more int) {
	info = r.lockRecord.infoWithoutHolders()
	for g := range r.lockRecord.holders.all() {
		if len(info.Holders) == limit {
			break
		}
		info.Holders = append(info.Holders, r.lockRecord.exportGrantWithSource(g))
	}
	return info, r.lockRecord.holders.len() - len(info.Holders)
}
