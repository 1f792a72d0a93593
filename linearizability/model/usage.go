package model

import "lockstep/linearizability/history"

// Usage is a principal's resource usage.
type Usage struct {
	// Locks includes grants, pending requests, persistent grants and lock delays.
	Sessions, Leases, Waiters, Locks, Rules, Limiters, Runs int
	// Memory and Values are in bytes.
	Memory, Values int
	// share is the weighted lock count used for the per-principal limit.
	share int
}

// Usage returns a principal's current resource usage.
func (s *Service) Usage(principal string) Usage {
	u := s.usageOf(principal)
	u.share = 0
	own := func(r *record) bool { return r.principal == principal }
	u.Limiters = len(those(s.budgetOf(history.RecordLimiter).used, own))
	u.Runs = len(those(s.budgetOf(history.RecordRun).used, own))
	return u
}

func (s *Service) usageOf(principal string) Usage {
	return s.usageBy(func(who string) bool { return who == principal })
}

// usageBy sums the usage of all matching principals.
func (s *Service) usageBy(counts func(principal string) bool) (u Usage) {
	for _, x := range s.sessions {
		if !counts(x.principal) {
			continue
		}
		if x.lease == nil {
			u.Sessions++
		} else {
			u.Leases++
			u.Memory += leaseBytes
		}
		if x.isKey() {
			u.Memory += len(x.lease.asked.Data)
		}
		u.Waiters += len(x.waits)
		u.Memory += 128 * len(x.outcomes)
		for _, w := range x.waits {
			u.Locks += len(w.requested)
			u.share += shareOf(w.requested)
			u.Memory += w.memory()
		}
		for _, a := range x.responses {
			u.Memory += memoryOf(a.result)
		}
	}
	for _, r := range s.receipts {
		if counts(r.principal) {
			u.Memory += receiptBytes * (1 + 2*(len(r.limit)+len(r.path))/receiptBytes)
		}
	}
	lock := func(path, who string) {
		if counts(who) {
			u.Locks++
			u.share += shareOf([]history.LockRequest{{Path: path}})
			u.Memory += 256
		}
	}
	for path, l := range s.locks {
		for _, g := range l.holders {
			lock(path, g.principal())
		}
		for _, c := range l.lockDelays {
			lock(path, c.maker)
		}
		if l.value.Data != "" && counts(l.writer) {
			u.share += shareOf([]history.LockRequest{{Path: path}})
			u.Values += len(l.value.Data)
		}
	}
	for _, r := range s.rules {
		if counts(r.maker) {
			u.Rules++
		}
	}
	return u
}

// principal returns the principal that is charged for g.
func (g *grant) principal() string {
	if g.session.id == 0 {
		return g.maker
	}
	return g.session.principal
}

// shareOf returns how much the requested locks count toward the per-principal limit. Each lock counts
// as one unit per four path segments, rounded up.
func shareOf(requested []history.LockRequest) (share int) {
	for _, r := range requested {
		share += (len(segments(r.Path)) + 3) / 4
	}
	return share
}

// memory returns the bytes charged for a waiter.
func (w *waiter) memory() int {
	n := 1024 + 256*len(w.places)
	for _, r := range w.requested {
		n += len(r.Path)
	}
	return n
}

// memoryOf returns the bytes charged for an unacknowledged response.
func memoryOf(r history.Result) (n int) {
	if r.Reason == history.ReasonDeadlock {
		return 8192
	}
	for _, g := range r.AdditionalGrants.Items() {
		n += 256 + len(g.Path)
	}
	return n
}

// exceeded returns the name of the limit if it is exceeded, either overall or by the principal, and ""
// otherwise. used is the total usage and own is the principal's usage.
func (s *Service) exceeded(principal, name string, limit uint64, used, own int) string {
	operator := s.acl.operator(principal)
	if !operator {
		limit -= limit / 32 // reserve capacity for operators
	}
	left := int(limit) - used
	switch {
	case left < 0:
		return name
	case !operator && own > 3*left:
		return name + " per principal"
	}
	return ""
}

// memoryFor returns the limit that a request would exceed, or "".
func (s *Service) memoryFor(w *waiter, waits bool) string {
	more := w.memory()
	if !waits {
		more = 256 * len(w.requested)
		for _, r := range w.requested[1:] {
			more += 256 + len(r.Path)
		}
	}
	return s.overMemory(w.session.principal, more)
}

// overMemory returns the name of the limit that would be exceeded if the principal used the given
// number of additional bytes, or "" if they fit.
func (s *Service) overMemory(principal string, more int) string {
	all, own := s.usageBy(func(string) bool { return true }), s.usageOf(principal)
	return s.exceeded(principal, limitMemory, 8<<10+512*uint64(s.limits.Locks), all.Memory+more, own.Memory+more)
}
