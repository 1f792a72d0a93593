package engine

import (
	"slices"
	"strconv"

	"lockstep/api/capacity"
	"lockstep/api/lockpath"
	"lockstep/engine/authz"
	"lockstep/engine/cow"
)

// checkCapacity rejects a request that would exceed a limit. Waiters reserve capacity when they are
// queued, so granting them later cannot fail.
func (e *Engine) checkCapacity(s *session, w *waiter, waits bool) Result {
	missing := 0
	for i := range w.places {
		if _, found := e.findLock(w.places[i].path); !found {
			missing++
		}
	}
	if missing > 0 {
		own := s.user.share + totalShare(w.requested)
		if rejection := e.exceeded(e.permissionsOf(s), limitLocks, uint64(e.limits.Locks), cow.Len(&e.locks)+missing, own); rejection != nil {
			return rejection
		}
	}
	namespace := ""
	for i := range w.requested {
		if next := lockpath.Namespace(w.requested[i].Path); e.acl != nil && missing > 0 && next != namespace {
			namespace = next
			if rejection := e.overNamespaceQuota(namespace, func() int { return e.missingIn(w, namespace) }); rejection != nil {
				return rejection
			}
		}
		if l, found := e.findLock(w.requested[i].Path); found && l.requests() >= int(e.limits.RequestsPerLock) {
			return e.exhausted(limitRequests)
		}
	}
	freeWaits := int(e.limits.WaitsPerSession) - int(s.waiters) - len(s.endedWaits)
	switch {
	case int(s.grants+s.wanted)+len(w.requested) > int(e.limits.LocksPerSession):
		return e.exhausted(limitHoldings)
	case waits && freeWaits <= 0:
		return e.exhausted(limitWaits)
	case waits && s.mostWaitersOn(w.requested) >= freeWaits: // a hot lock leaves capacity for other locks
		return e.exhausted(limitWaitsOnLock)
	case waits && s.lease != nil && s.user.unclaimed >= e.limits.WaitingLeases():
		return e.exhausted(limitLeases)
	}
	if rejection := e.overMemory(s, w.takes(waits)); rejection != nil {
		return rejection
	}
	return e.overQuota(s, w, waits)
}

// missingIn returns the number of new lock records that w needs in a namespace.
func (lr *lockReader) missingIn(w *waiter, namespace string) (n int) {
	missing := func(p place) {
		if _, found := lr.findLock(p.path); !found {
			n++
		}
	}
	if i, stands := w.standsAt(namespace); stands {
		missing(w.places[i])
	}
	for i, _ := w.standsAt(namespace + "/"); i < len(w.places) && lockpath.IsAncestor(namespace, w.places[i].path); i++ {
		missing(w.places[i])
	}
	return n
}

// overQuota returns a rejection if a request would exceed its principal's quota. Requested and
// leftover locks count toward the quota along with held locks.
func (e *Engine) overQuota(s *session, w *waiter, waits bool) Result {
	if e.acl == nil {
		return nil
	}
	e.refreshPermissions(s.user)
	switch u, q := s.user, &s.user.quota; {
	case q.Locks > 0 && int(u.Grants+u.RequestedLocks+u.OrphanedLocks)+len(w.requested) > int(q.Locks) && e.addsLocks(s, w):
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

// CapacityView is a View with a copy of each principal's usage.
type CapacityView struct {
	*View
	users  []user
	memory int
}

// CapacityView returns the current usage, in time proportional to the number of principals. Like
// View, it needs exclusive access to the engine.
func (e *Engine) CapacityView() *CapacityView {
	v := &CapacityView{View: e.View(), users: make([]user, 0, len(e.users)), memory: e.memory}
	for _, u := range e.users {
		v.users = append(v.users, *u)
	}
	return v
}

// Measure reports usage for the limits that the engine tracks with running totals.
func (v *CapacityView) Measure(r capacity.Report) {
	v.measurePrincipals(r)
	sessions := cow.Len(&v.sessions) - v.leases
	v.measureBudget(r, capacity.Sessions, sessions, uint64(v.limits.Sessions), func(u *user) int { return int(u.Sessions) })
	v.measureBudget(r, capacity.Locks, cow.Len(&v.locks), uint64(v.limits.Locks), func(u *user) int { return u.share })
	v.measureBudget(r, capacity.MemoryBytes, v.memory, v.limits.Memory(), func(u *user) int { return u.MemoryBytes })
	v.measureBudget(r, capacity.ValueBytes, int(v.valueBytes), uint64(v.limits.ValueBytes), func(u *user) int { return u.ValueBytes })
	v.measureBudget(r, capacity.Policies, cow.Len(&v.rules), MaxRules, func(u *user) int { return int(u.Rules) })
	limiters, runs := v.recordTotals()
	v.measureBudget(r, capacity.RunRecords, runs, v.limits.Runs(), func(u *user) int { return int(u.Runs) })
	measureKeyed := func(l *capacity.Limit, used int, limit uint64, own func(*user) int) {
		v.measureBudget(r, l, used, keyedShare(limit), own) // requests with a key are the first to be rejected
	}
	measureKeyed(capacity.RateLimiters, limiters, v.limits.Limiters(), func(u *user) int { return int(u.Limiters) })
	measureKeyed(capacity.RateReceipts, v.rateReceipts.Len(), v.limits.RateReceipts(), func(u *user) int { return u.rateReceipts })
	measureKeyed(capacity.RateWaiters, v.rateWaiters, v.limits.RateWaiters(), func(u *user) int { return u.rateWaiters })
	if v.acl != nil {
		v.measureACL(r)
	}
	if table := v.Routes(); table != nil {
		table.Measure(r)
	}
}

// Scan reports the largest lock, session and namespace. It scans the view concurrently with the engine
// so that Apply does not have to track these maximums.
func (v *CapacityView) Scan(r capacity.Report) {
	v.measureLocks(r)
	v.measureSessions(r)
	v.measureNamespaces(r)
}

// measurePrincipals reports per-principal usage. It also refreshes the cached permissions that
// measureBudget reads.
func (v *CapacityView) measurePrincipals(r capacity.Report) {
	r.Observe(capacity.WaitingLeases, capacity.Top{}, int64(v.limits.WaitingLeases()))
	for i := range v.users {
		u := &v.users[i]
		v.refreshPermissions(u)
		observe := func(l *capacity.Limit, used, limit uint32) {
			r.Observe(l, capacity.Principal(u.Principal, int64(used)), int64(limit))
		}
		observe(capacity.WaitingLeases, u.unclaimed, v.limits.WaitingLeases())
		observe(capacity.SessionQuota, u.Sessions, u.quota.Sessions)
		observe(capacity.LockQuota, u.Grants+u.RequestedLocks+u.OrphanedLocks, u.quota.Locks)
		observe(capacity.WaiterQuota, u.Waiters, u.quota.Waiters)
		observe(capacity.LimiterQuota, u.Limiters, keyedShare(u.quota.Limiters))
		observe(capacity.RunQuota, u.Runs, u.quota.Runs)
	}
}

// measureBudget reports usage for a cluster-wide limit that is shared among principals. See entryState.exceeded.
func (v *CapacityView) measureBudget(r capacity.Report, l *capacity.Limit, used int, limit uint64, own func(*user) int) {
	var top capacity.Top
	var largestShare int64 // operators are exempt from fair-share limits
	for i := range v.users {
		u := &v.users[i]
		top = top.Max(capacity.Principal(u.Principal, int64(own(u))))
		if !u.permissions.Operator() {
			largestShare = max(largestShare, int64(own(u)))
		}
	}
	if v.acl == nil || len(v.acl.Rules) == 0 {
		r.Observe(l, capacity.Principal(top.Name, int64(used)), int64(limit))
		return
	}
	r.ObserveShared(l, capacity.Principal(top.Name, largestShare), int64(used), int64(limit-limit/reserved), fairShareFactor)
}

func (v *CapacityView) measureLocks(r capacity.Report) {
	var requests, reentries capacity.Top
	for path, l := range cow.All(&v.locks) {
		if n := int64(l.requests()); n > requests.Used {
			requests = capacity.Top{Kind: "lock", Name: path, Used: n}
		}
		for g := range l.holders.all() {
			if n := int64(g.count); n > reentries.Used {
				reentries = capacity.Top{Kind: "lock", Name: path, Used: n}
			}
		}
	}
	r.Observe(capacity.LockRequests, requests, int64(v.limits.RequestsPerLock))
	r.Observe(capacity.Reentries, reentries, MaxCount)
}

func (v *CapacityView) measureSessions(r capacity.Report) {
	top := func(s *session, used int64) capacity.Top {
		return capacity.Top{Kind: "session", Name: strconv.FormatUint(uint64(s.id), 10), Used: used}
	}
	var locks capacity.Top
	maxWaits := int64(v.limits.WaitsPerSession)
	r.ObserveShared(capacity.SessionWaiters, capacity.Top{}, 0, maxWaits, 1)
	for _, s := range cow.All(&v.sessions) {
		if s.lease != nil { // skip leases, which cannot acquire more locks
			continue
		}
		if n := int64(s.grants + s.wanted); n > locks.Used {
			locks = top(s, n)
		}
		if waits := int64(s.waiters) + int64(len(s.endedWaits)); waits > 0 {
			hottest := 0
			for _, n := range cow.All(&s.own.waitsByPath) {
				hottest = max(hottest, n)
			}
			r.ObserveShared(capacity.SessionWaiters, top(s, int64(hottest)), waits, maxWaits, 1)
		}
	}
	r.Observe(capacity.SessionLocks, locks, int64(v.limits.LocksPerSession))
}

func (v *CapacityView) measureACL(r capacity.Report) {
	observe := func(l *capacity.Limit, entries int) {
		r.Observe(l, capacity.Top{Used: int64(entries)}, authz.MaxEntries)
	}
	observe(capacity.ACLRules, len(v.acl.Rules))
	observe(capacity.ACLQuotas, len(v.acl.Quotas))
	observe(capacity.Passwords, len(v.acl.Passwords))
	ids, names := v.acl.RevocationUsage()
	r.Observe(capacity.ACLRevocations, capacity.Top{Used: int64(ids)}, authz.MaxRevokedIDs)
	r.Observe(capacity.ACLRevocations, capacity.Top{Used: int64(names)}, authz.MaxRevokedNames)
}

func (v *CapacityView) measureNamespaces(r capacity.Report) {
	if v.acl == nil || !slices.ContainsFunc(v.acl.Quotas, func(q authz.Quota) bool { return q.Namespace != "" }) {
		return
	}
	var previous string
	visit := func(path string) {
		if namespace := lockpath.Namespace(path); namespace != previous {
			v.measureNamespace(r, namespace)
			previous = namespace
		}
	}
	for path := range cow.All(&v.locks) {
		visit(path)
	}
	for key := range cow.All(&v.records) {
		visit(key.Path)
	}
}

func (v *CapacityView) measureNamespace(r capacity.Report, namespace string) {
	observe := func(l *capacity.Limit, used int, limit uint32) {
		r.Observe(l, capacity.Top{Kind: "namespace", Name: namespace, Used: int64(used)}, int64(limit))
	}
	quota, spans := v.acl.QuotaIn(namespace), authz.Spans(namespace)
	observe(capacity.NamespaceLockQuota, v.countLocks(namespace), quota.Locks)
	observe(capacity.NamespaceLimiterQuota, v.countRecords(limiterBudget.kinds, spans...), keyedShare(quota.Limiters))
	observe(capacity.NamespaceRunQuota, v.countRecords(runBudget.kinds, spans...), quota.Runs)
}
