package engine

import (
	"lockstep/api/lockpath"
	"lockstep/engine/authz"
)

// Sessions, locks, memory, value bytes and rules are shared among all principals. Each principal is
// charged for its usage, including resources that outlive its sessions (see leftover.go).

const (
	// reserved sets aside 1/32 of each limit for operators, so that they can still repair a full
	// cluster. It applies only when access control is on.
	reserved = 32
	// fairShareFactor caps a principal's usage at this multiple of the remaining free capacity. One principal
	// can use 3/4 of a limit and two can use 3/7 each, which always leaves capacity for another.
	fairShareFactor = 3
	// perPrincipal is appended to the limit name when a principal exceeds its fair share.
	perPrincipal = " per principal"
)

// exceeded returns a rejection if a request would exceed a limit or the principal's fair share of it.
// used and own are the resulting total and per-principal usage. Fair shares do not apply to operators
// or when access control is off.
func (es *entryState) exceeded(of *authz.Of, name string, limit uint64, used, own int) Result {
	if name := exceededLimit(of, name, limit, used, own); name != "" {
		return es.exhausted(name)
	}
	return nil
}

// exceededLimit is like entryState.exceeded, but returns the name of the exceeded limit, or "" if there is none.
func exceededLimit(of *authz.Of, name string, limit uint64, used, own int) string {
	if !of.Operator() {
		limit -= limit / reserved
	}
	switch left := int(limit) - used; {
	case left < 0:
		return name
	case !of.Operator() && own > fairShareFactor*left:
		return name + perPrincipal
	default:
		return ""
	}
}

// segmentsPerLock is the number of path segments charged as one lock toward a principal's share. It
// approximates the cost of ancestor records, which are often shared between locks.
const segmentsPerLock = 4

func shareOf(path string) int { return (lockpath.Depth(path) + segmentsPerLock - 1) / segmentsPerLock }

func totalShare(requested []LockRequest) (share int) {
	for i := range requested {
		share += shareOf(requested[i].Path)
	}
	return share
}

// Sizes charged against Limits.Memory, in bytes. They approximate real memory use, but are constants
// so that all replicas compute the same totals.
const (
	// lockEntryBytes is the number of bytes charged for each grant, lock delay and queue entry. It is also
	// charged for each additional grant in a cached response.
	lockEntryBytes = 256
	// waiterBytes is the number of bytes charged for each waiter, excluding its queue entries and paths.
	waiterBytes = 1024
	// outcomeBytes is the number of bytes charged for each unacknowledged wait outcome.
	outcomeBytes = 128
	// deadlockBytes is the number of bytes charged for each cached response that describes a deadlock.
	deadlockBytes = 8192
	// leaseBytes is the worst-case size of a lease record. It is also large enough for the receipt that
	// replaces the record when the lease ends.
	leaseBytes   = 1536
	receiptBytes = 256
)

// Memory returns the memory limit in bytes for grants, waiters, leases, wait outcomes and large cached
// responses.
func (l Limits) Memory() uint64 { return 8<<10 + 512*uint64(l.Locks) }

// memory returns the number of bytes charged for a queued request.
func (w *waiter) memory() int {
	n := waiterBytes + lockEntryBytes*len(w.places)
	for i := range w.requested {
		n += len(w.requested[i].Path) + w.source.memory()
	}
	return n
}

// takes returns the memory needed to queue a request, or to grant it immediately and cache the response.
func (w *waiter) takes(waits bool) int {
	if waits {
		return w.memory()
	}
	n := (lockEntryBytes + w.source.memory()) * len(w.requested)
	for i := range w.requested[1:] {
		n += lockEntryBytes + len(w.requested[i+1].Path)
	}
	return n
}

// memoryOf returns the number of bytes charged for a cached response. Small responses are not charged
// because the session limit already caps their total size.
func memoryOf(response Result) int {
	switch a := response.(type) {
	case *Granted:
		return grantsBytes(a.AdditionalGrants)
	case *Cancelled:
		return grantsBytes(a.AdditionalGrants)
	case *Rejected:
		if len(a.Links) > 0 {
			return deadlockBytes
		}
	}
	return 0
}

func grantsBytes(grants []Grant) (n int) {
	for i := range grants {
		n += lockEntryBytes + len(grants[i].Path)
	}
	return n
}

// charge adjusts a principal's usage by the given amounts, which may be negative. u is nil if the
// principal is unknown.
func (ut *usageTracker) charge(u *user, share, memory int) {
	ut.memory += memory
	if u != nil {
		u.share += share
		u.MemoryBytes += memory
	}
}

// keeps adjusts the memory charged for a session's unacknowledged responses and wait outcomes.
func (ut *usageTracker) keeps(s *session, memory int) {
	if memory != 0 {
		s.memory += int32(memory)
		ut.charge(s.user, 0, memory)
	}
}

// overMemory returns a rejection if the additional bytes would exceed the memory limit or the
// principal's fair share of it.
func (e *Engine) overMemory(s *session, more int) Result {
	return e.exceeded(e.permissionsOf(s), limitMemory, e.limits.Memory(), e.memory+more, s.user.MemoryBytes+more)
}
