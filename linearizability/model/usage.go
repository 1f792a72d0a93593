package model

import "lockstep/linearizability/history"

// Usage is a principal's resource usage.
type Usage struct {
	// Locks includes grants, pending requests, persistent grants and lock delays.
	Sessions, Leases, Waiters, Locks, Rules, Limiters, Runs int
	MemoryBytes, ValueBytes                                 int
	// weightedLockCount is the weighted lock count used for the per-principal limit.
	weightedLockCount int
}

// Usage returns a principal's current resource usage.
func (s *Service) Usage(principal string) Usage {
	u := s.principalUsage(principal)
	u.weightedLockCount = 0
	own := func(r *limiterOrRunRecord) bool { return r.principal == principal }
	u.Limiters = len(filter(s.limiterOrRunBudgetFor(history.RecordLimiter).records, own))
	u.Runs = len(filter(s.limiterOrRunBudgetFor(history.RecordRun).records, own))
	return u
}

func (s *Service) principalUsage(principal string) Usage {
	return s.sumUsage(func(p string) bool { return p == principal })
}

func (s *Service) sumUsage(include func(principal string) bool) (u Usage) {
	for _, sess := range s.sessions {
		if !include(sess.principal) {
			continue
		}
		if sess.lease == nil {
			u.Sessions++
		} else {
			u.Leases++
			u.MemoryBytes += leaseMemoryBytes
		}
		if sess.isRedisKey() {
			u.MemoryBytes += len(sess.lease.originalRequest.Data)
		}
		u.Waiters += len(sess.waiters)
		u.MemoryBytes += 128 * len(sess.waitOutcomes)
		for _, w := range sess.waiters {
			u.Locks += len(w.requestedLocks)
			u.weightedLockCount += weightedLockCountOf(w.requestedLocks)
			u.MemoryBytes += w.memoryBytes()
		}
		for _, cached := range sess.cachedResponses {
			u.MemoryBytes += responseMemoryBytes(cached.result)
		}
	}
	for _, r := range s.secretReceipts {
		if include(r.principal) {
			u.MemoryBytes += receiptMemoryBytes * (1 + 2*(len(r.limitName)+len(r.path))/receiptMemoryBytes)
		}
	}
	addLock := func(path, payer string) {
		if include(payer) {
			u.Locks++
			u.weightedLockCount += weightedLockCountOf([]history.LockRequest{{Path: path}})
			u.MemoryBytes += 256
		}
	}
	for path, l := range s.locks {
		for _, g := range l.holders {
			addLock(path, g.chargedPrincipal())
		}
		for _, delay := range l.lockDelays {
			addLock(path, delay.chargedPrincipal)
		}
		if l.value.Data != "" && include(l.valueWriter) {
			u.weightedLockCount += weightedLockCountOf([]history.LockRequest{{Path: path}})
			u.ValueBytes += len(l.value.Data)
		}
	}
	for _, r := range s.lockRulesByPath {
		if include(r.chargedPrincipal) {
			u.Rules++
		}
	}
	return u
}

func (g *grant) chargedPrincipal() string {
	if g.session.id == 0 {
		return g.creatorPrincipal
	}
	return g.session.principal
}

// weightedLockCountOf returns how much the requested locks count toward the per-principal limit. Each lock counts
// as one unit per four path segments, rounded up.
func weightedLockCountOf(requested []history.LockRequest) (weight int) {
	for _, r := range requested {
		weight += (len(pathSegments(r.Path)) + 3) / 4
	}
	return weight
}

func (w *waiter) memoryBytes() int {
	n := 1024 + 256*len(w.pathModes)
	for _, r := range w.requestedLocks {
		n += len(r.Path)
	}
	return n
}

func responseMemoryBytes(r history.Result) (n int) {
	if r.Reason == history.ReasonDeadlock {
		return 8192
	}
	for _, g := range r.AdditionalGrants.Items() {
		n += 256 + len(g.Path)
	}
	return n
}

// exceededLimitName returns the name of the limit if it is exceeded, either overall or by the principal,
// and "" otherwise. total is the overall usage and own is the principal's usage.
func (s *Service) exceededLimitName(principal, name string, limit uint64, total, own int) string {
	isOperator := s.acl.isOperator(principal)
	if !isOperator {
		limit -= limit / 32 // reserve capacity for operators
	}
	remaining := int(limit) - total
	switch {
	case remaining < 0:
		return name
	case !isOperator && own > 3*remaining:
		return name + " per principal"
	}
	return ""
}

// memoryLimitExceededByWaiter returns the limit that a request would exceed, or "".
func (s *Service) memoryLimitExceededByWaiter(w *waiter, mustWait bool) string {
	addedBytes := w.memoryBytes()
	if !mustWait {
		addedBytes = 256 * len(w.requestedLocks)
		for _, r := range w.requestedLocks[1:] {
			addedBytes += 256 + len(r.Path)
		}
	}
	return s.memoryLimitExceededByBytes(w.session.principal, addedBytes)
}

// memoryLimitExceededByBytes returns the name of the limit that would be exceeded if the principal used the given
// number of additional bytes, or "" if they fit.
func (s *Service) memoryLimitExceededByBytes(principal string, addedBytes int) string {
	total, own := s.sumUsage(func(string) bool { return true }), s.principalUsage(principal)
	return s.exceededLimitName(principal, limitNameMemory, 8<<10+512*uint64(s.limits.Locks),
		total.MemoryBytes+addedBytes, own.MemoryBytes+addedBytes)
}
