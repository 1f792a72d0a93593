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
	for i := range w.queueSlots {
		if _, found := e.findLock(w.queueSlots[i].path); !found {
			missing++
		}
	}
	if missing > 0 {
		own := s.usage.weightedLockCount + totalLockWeight(w.requestedLocks)
		if rejection := e.checkLimit(e.sessionPermissions(s), limitLocks, uint64(e.limits.Locks),
			cow.Len(&e.locks)+missing, own); rejection != nil {
			return rejection
		}
	}
	namespace := ""
	for i := range w.requestedLocks {
		if next := lockpath.Namespace(w.requestedLocks[i].Path); e.acl != nil && missing > 0 && next != namespace {
			namespace = next
			if rejection := e.checkNamespaceQuota(namespace, func() int { return e.countNewLockRecords(w, namespace) }); rejection != nil {
				return rejection
			}
		}
		if l, found := e.findLock(w.requestedLocks[i].Path); found && l.requestCount() >= int(e.limits.RequestsPerLock) {
			return e.rejectExhausted(limitRequestsPerLock)
		}
	}
	freeWaits := int(e.limits.WaitsPerSession) - int(s.waiterCount) - len(s.waitOutcomes)
	switch {
	case int(s.grantCount+s.requestedLockCount)+len(w.requestedLocks) > int(e.limits.LocksPerSession):
		return e.rejectExhausted(limitLocksPerSession)
	case waits && freeWaits <= 0:
		return e.rejectExhausted(limitWaitsPerSession)
	case waits && s.maxWaitersPerLock(w.requestedLocks) >= freeWaits: // a hot lock leaves capacity for other locks
		return e.rejectExhausted(limitSessionWaitsPerLock)
	case waits && s.lease != nil && s.usage.unclaimedLeases >= e.limits.MaxWaitingLeases():
		return e.rejectExhausted(limitWaitingLeases)
	}
	if rejection := e.checkMemory(s, w.memoryNeeded(waits)); rejection != nil {
		return rejection
	}
	return e.checkQuota(s, w, waits)
}

func (lr *lockReader) countNewLockRecords(w *waiter, namespace string) (n int) {
	missing := func(p queueSlot) {
		if _, found := lr.findLock(p.path); !found {
			n++
		}
	}
	if i, stands := w.findQueueSlot(namespace); stands {
		missing(w.queueSlots[i])
	}
	for i, _ := w.findQueueSlot(namespace + "/"); i < len(w.queueSlots) && lockpath.IsAncestor(namespace, w.queueSlots[i].path); i++ {
		missing(w.queueSlots[i])
	}
	return n
}

// checkQuota returns a rejection if a request would exceed its principal's quota. Requested and
// orphaned locks count toward the quota along with held locks.
func (e *Engine) checkQuota(s *session, w *waiter, waits bool) Result {
	if e.acl == nil {
		return nil
	}
	e.refreshPermissions(s.usage)
	switch u, q := s.usage, &s.usage.quota; {
	case q.Locks > 0 && int(u.Grants+u.RequestedLocks+u.OrphanedLocks)+len(w.requestedLocks) > int(q.Locks) && e.needsMoreLockQuota(s, w):
		return e.rejectOverQuota(q.Locks, "locks held or waited for by this principal")
	case q.Waiters > 0 && waits && u.Waiters >= q.Waiters:
		return e.rejectOverQuota(q.Waiters, "waiting requests of this principal")
	default:
		return nil
	}
}

// needsMoreLockQuota reports whether a request needs a lock that is not already charged to its principal.
// Conversions are exempt. So are locks under the principal's own lock delay, which lets a restarted
// client wait for the locks that it held before.
func (e *Engine) needsMoreLockQuota(s *session, w *waiter) bool {
	if w.convertingToken != 0 {
		return false
	}
	for i := range w.requestedLocks {
		l, found := e.findLock(w.requestedLocks[i].Path)
		if !found || l.queue == nil {
			return true
		}
		if _, first, hasDelay := cow.Min(&l.queue.lockDelays); !hasDelay ||
			e.orphanCreator(OrphanedResource{l.path, OrphanedDelay, first.Token}) != s.usage {
			return true
		}
	}
	return false
}

// checkNamespaceQuota returns a rejection if a request would exceed the namespace's lock quota. The
// more callback returns the number of new lock records that the request needs.
func (e *Engine) checkNamespaceQuota(namespace string, more func() int) Result {
	quota, needs := uint32(0), 0
	if e.acl != nil {
		quota = e.acl.NamespaceQuota(namespace).Locks
	}
	if quota != 0 {
		needs = more()
	}
	if needs == 0 {
		return nil
	}
	if e.countNamespaceLocks(namespace)+needs > int(quota) {
		return e.rejectOverQuota(quota, "locks in use in "+namespace)
	}
	return nil
}

func (st *state) countNamespaceLocks(namespace string) int {
	from, to := lockpath.DescendantRange(namespace)
	used := cow.CountBefore(&st.locks, to) - cow.CountBefore(&st.locks, from)
	if _, found := cow.Get(&st.locks, namespace); found {
		used++
	}
	return used
}

func (tx *applyContext) rejectOverQuota(quota uint32, limit string) *Rejected {
	return tx.rejectWithCause(ReasonQuota, Cause{Limit: limit, Quota: quota})
}

// CapacityView is a View with a copy of each principal's usage.
type CapacityView struct {
	*View
	usages      []principalUsage
	memoryBytes int
}

// CapacityView returns the current usage, in time proportional to the number of principals. Like
// View, it needs exclusive access to the engine.
func (e *Engine) CapacityView() *CapacityView {
	v := &CapacityView{View: e.View(), usages: make([]principalUsage, 0, len(e.byPrincipal)), memoryBytes: e.memoryBytes}
	for _, u := range e.byPrincipal {
		v.usages = append(v.usages, *u)
	}
	return v
}

// MeasureTotals reports usage for the limits that the engine tracks with running totals.
func (v *CapacityView) MeasureTotals(r capacity.UsageReport) {
	v.measurePrincipals(r)
	sessions := cow.Len(&v.sessions) - v.leaseCount
	v.measureSharedLimit(r, capacity.Sessions, sessions, uint64(v.limits.Sessions), func(u *principalUsage) int { return int(u.Sessions) })
	v.measureSharedLimit(r, capacity.Locks, cow.Len(&v.locks), uint64(v.limits.Locks),
		func(u *principalUsage) int { return u.weightedLockCount })
	v.measureSharedLimit(r, capacity.MemoryBytes, v.memoryBytes, v.limits.MemoryBytes(), func(u *principalUsage) int { return u.MemoryBytes })
	v.measureSharedLimit(r, capacity.ValueBytes, int(v.valueBytes), uint64(v.limits.ValueBytes),
		func(u *principalUsage) int { return u.ValueBytes })
	v.measureSharedLimit(r, capacity.PathPolicies, cow.Len(&v.rulesByPath), MaxRules, func(u *principalUsage) int { return int(u.Rules) })
	limiters, runs := v.countLimitersAndRuns()
	v.measureSharedLimit(r, capacity.RunRecords, runs, v.limits.MaxRunRecords(), func(u *principalUsage) int { return int(u.Runs) })
	measureKeyed := func(l *capacity.Limit, used int, limit uint64, own func(*principalUsage) int) {
		v.measureSharedLimit(r, l, used, limitForKeyedRequests(limit), own) // requests with a key are the first to be rejected
	}
	measureKeyed(capacity.RateLimiters, limiters, v.limits.MaxLimiters(), func(u *principalUsage) int { return int(u.Limiters) })
	measureKeyed(capacity.RateReceipts, v.rateReceipts.Len(), v.limits.MaxRateReceipts(),
		func(u *principalUsage) int { return u.rateReceiptCount })
	measureKeyed(capacity.RateWaiters, v.rateWaiterCount, v.limits.MaxTotalRateWaiters(),
		func(u *principalUsage) int { return u.rateWaiterCount })
	if v.acl != nil {
		v.measureACL(r)
	}
	if table := v.Routes(); table != nil {
		table.ReportUsage(r)
	}
}

// MeasureTopConsumers reports the largest lock, session and namespace. It scans the view
// concurrently with the engine so that Apply does not have to track these maximums.
func (v *CapacityView) MeasureTopConsumers(r capacity.UsageReport) {
	v.measureLocks(r)
	v.measureSessions(r)
	v.measureNamespaces(r)
}

// measurePrincipals reports per-principal usage. It also refreshes the cached permissions that
// measureSharedLimit reads.
func (v *CapacityView) measurePrincipals(r capacity.UsageReport) {
	r.Observe(capacity.WaitingLeases, capacity.TopConsumer{}, int64(v.limits.MaxWaitingLeases()))
	for i := range v.usages {
		u := &v.usages[i]
		v.refreshPermissions(u)
		observe := func(l *capacity.Limit, used, limit uint32) {
			r.Observe(l, capacity.PrincipalConsumer(u.Principal, int64(used)), int64(limit))
		}
		observe(capacity.WaitingLeases, u.unclaimedLeases, v.limits.MaxWaitingLeases())
		observe(capacity.SessionQuota, u.Sessions, u.quota.Sessions)
		observe(capacity.LockQuota, u.Grants+u.RequestedLocks+u.OrphanedLocks, u.quota.Locks)
		observe(capacity.WaiterQuota, u.Waiters, u.quota.Waiters)
		observe(capacity.LimiterQuota, u.Limiters, limitForKeyedRequests(u.quota.Limiters))
		observe(capacity.RunQuota, u.Runs, u.quota.Runs)
	}
}

// measureSharedLimit reports usage for a cluster-wide limit that is shared among principals. See
// applyContext.checkLimit.
func (v *CapacityView) measureSharedLimit(
	r capacity.UsageReport, l *capacity.Limit, used int, limit uint64, own func(*principalUsage) int,
) {
	var top capacity.TopConsumer
	var largestShare int64 // operators are exempt from fair-share limits
	for i := range v.usages {
		u := &v.usages[i]
		top = top.Max(capacity.PrincipalConsumer(u.Principal, int64(own(u))))
		if !u.permissions.IsOperator() {
			largestShare = max(largestShare, int64(own(u)))
		}
	}
	if v.acl == nil || len(v.acl.Rules) == 0 {
		r.Observe(l, capacity.PrincipalConsumer(top.Name, int64(used)), int64(limit))
		return
	}
	r.ObserveFairShare(l, capacity.PrincipalConsumer(top.Name, largestShare), int64(used),
		int64(limit-limit/operatorReserveDivisor), fairShareFactor)
}

func (v *CapacityView) measureLocks(r capacity.UsageReport) {
	var requests, reentries capacity.TopConsumer
	for path, l := range cow.All(&v.locks) {
		if n := int64(l.requestCount()); n > requests.Used {
			requests = capacity.TopConsumer{Kind: "lock", Name: path, Used: n}
		}
		for g := range l.holders.all() {
			if n := int64(g.holdCount); n > reentries.Used {
				reentries = capacity.TopConsumer{Kind: "lock", Name: path, Used: n}
			}
		}
	}
	r.Observe(capacity.RequestsPerLock, requests, int64(v.limits.RequestsPerLock))
	r.Observe(capacity.ReentrantAcquires, reentries, MaxHoldCount)
}

func (v *CapacityView) measureSessions(r capacity.UsageReport) {
	top := func(s *session, used int64) capacity.TopConsumer {
		return capacity.TopConsumer{Kind: "session", Name: strconv.FormatUint(uint64(s.id), 10), Used: used}
	}
	var locks capacity.TopConsumer
	maxWaits := int64(v.limits.WaitsPerSession)
	r.ObserveFairShare(capacity.SessionWaiters, capacity.TopConsumer{}, 0, maxWaits, 1)
	for _, s := range cow.All(&v.sessions) {
		if s.lease != nil { // skip leases, which cannot acquire more locks
			continue
		}
		if n := int64(s.grantCount + s.requestedLockCount); n > locks.Used {
			locks = top(s, n)
		}
		if waits := int64(s.waiterCount) + int64(len(s.waitOutcomes)); waits > 0 {
			hottest := 0
			for _, n := range cow.All(&s.index.waiterCountByPath) {
				hottest = max(hottest, n)
			}
			r.ObserveFairShare(capacity.SessionWaiters, top(s, int64(hottest)), waits, maxWaits, 1)
		}
	}
	r.Observe(capacity.SessionLocks, locks, int64(v.limits.LocksPerSession))
}

func (v *CapacityView) measureACL(r capacity.UsageReport) {
	observe := func(l *capacity.Limit, entries int) {
		r.Observe(l, capacity.TopConsumer{Used: int64(entries)}, authz.MaxEntries)
	}
	observe(capacity.ACLRules, len(v.acl.Rules))
	observe(capacity.ACLQuotas, len(v.acl.Quotas))
	observe(capacity.Passwords, len(v.acl.Passwords))
	ids, names := v.acl.RevocationUsage()
	r.Observe(capacity.ACLRevocations, capacity.TopConsumer{Used: int64(ids)}, authz.MaxRevokedIDs)
	r.Observe(capacity.ACLRevocations, capacity.TopConsumer{Used: int64(names)}, authz.MaxRevokedNames)
}

func (v *CapacityView) measureNamespaces(r capacity.UsageReport) {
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
	for key := range cow.All(&v.keyedRecords) {
		visit(key.Path)
	}
}

func (v *CapacityView) measureNamespace(r capacity.UsageReport, namespace string) {
	observe := func(l *capacity.Limit, used int, limit uint32) {
		r.Observe(l, capacity.TopConsumer{Kind: "namespace", Name: namespace, Used: int64(used)}, int64(limit))
	}
	quota, spans := v.acl.NamespaceQuota(namespace), authz.SubtreeSpans(namespace)
	observe(capacity.NamespaceLockQuota, v.countNamespaceLocks(namespace), quota.Locks)
	observe(capacity.NamespaceLimiterQuota, v.countKeyedRecords(limiterRecordLimit.kinds, spans...), limitForKeyedRequests(quota.Limiters))
	observe(capacity.NamespaceRunQuota, v.countKeyedRecords(runRecordLimit.kinds, spans...), quota.Runs)
}
