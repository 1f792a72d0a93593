package engine

import (
	"slices"
	"strings"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
)

// Usage is a principal's resource usage, including leftovers from past sessions.
type Usage struct {
	Principal        string
	Sessions, Leases uint32
	// Grants is the number of held locks. Wanted is the total number of locks requested by Waiters.
	Grants, RequestedLocks, Waiters uint32
	// OrphanedLocks counts lock delays and ownerless persistent grants. Values, ValueBytes and Rules count
	// the data that the principal has written.
	OrphanedLocks, Values, Rules uint32
	ValueBytes                   int
	// Limiters and Runs count the rate limiters and run records that the principal has created.
	Limiters, Runs uint32
	// MemoryBytes is the number of bytes charged against Limits.Memory.
	MemoryBytes int
}

// user tracks a principal that is currently using resources. It is derived from the state and is not
// used by views.
type user struct {
	Usage
	// share is the principal's usage for the fair-share lock limit. See shareOf.
	share int
	// unclaimed is the number of leases whose callers have not received their grants yet.
	unclaimed, receipts       uint32
	rateWaiters, rateReceipts int
	// The next three fields are cached from the ACL. version is the ACL version that they were computed from.
	permissions  *authz.Of
	quota        authz.Quota
	waiterCutoff WaiterID
	version      uint64
}

// usageTracker tracks the resources that are charged to each principal. Restore rebuilds it.
type usageTracker struct {
	users map[string]*user
	// memory is the total usage charged against Limits.Memory.
	memory int
}

// Usages returns every principal's resource usage, in unspecified order.
func (e *Engine) Usages() []Usage {
	all := make([]Usage, 0, len(e.users))
	for _, u := range e.users {
		all = append(all, u.Usage)
	}
	return all
}

// UsageOf returns a principal's resource usage.
func (e *Engine) UsageOf(principal string) Usage {
	if u := e.users[principal]; u != nil {
		return u.Usage
	}
	return Usage{Principal: principal}
}

// userOf returns the user for principal, creating it if necessary. The caller must either charge a
// resource to it or call forgetUser.
func (ut *usageTracker) userOf(principal string) *user {
	u := ut.users[principal]
	if u == nil {
		u = &user{Usage: Usage{Principal: principal}}
		ut.users[principal] = u
	}
	return u
}

// forgetUser deletes u if it no longer owns any resources.
func (ut *usageTracker) forgetUser(u *user) {
	if u.Sessions+u.Leases+u.receipts+u.OrphanedLocks+u.Values+u.Rules+u.Limiters+u.Runs == 0 && u.rateWaiters+u.rateReceipts == 0 {
		delete(ut.users, u.Principal)
	}
}

// refreshPermissions reloads u's cached permissions and quota if the ACL has changed.
func (st *state) refreshPermissions(u *user) {
	if st.acl != nil && u.version != st.acl.version {
		u.permissions = st.acl.Of(u.Principal)
		u.quota = st.acl.QuotaOf(u.Principal)
		u.waiterCutoff = st.acl.cutoffOf(u.Principal)
		u.version = st.acl.version
	}
}

// permissionsOf returns the permissions of a session's principal.
func (st *state) permissionsOf(s *session) *authz.Of {
	if st.acl == nil {
		return nil
	}
	st.refreshPermissions(s.user)
	return s.user.permissions
}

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

// A request for one lock with up to plainPlaces path segments has a weight of 1. Each PerWeight
// constant is the amount of extra work that adds 1 to the weight.
const (
	plainPlaces     = 8
	placesPerWeight = 4
	bytesPerWeight  = 1024
	// pathPerWeight is the number of path bytes per unit of weight. It is low because every node writes a
	// path to its audit log twice and indexes it.
	pathPerWeight = 128
	// stepsPerWeight is the number of search steps per unit of weight. It deliberately overcharges for
	// searches, because they block all other requests on every node.
	stepsPerWeight = 16
	// Cancellations may update many queues, and rule changes cause later entries to revisit every waiter.
	cancelWeight = 4
	rulesWeight  = 64
)

// Weight estimates the cost of applying a command. Nodes use it to limit batch sizes and enforce
// request quotas, because a small command can be expensive.
func Weight(c Command) int {
	switch c := c.(type) {
	case *Acquire:
		return c.weight()
	case *AcquireLease:
		request := c.acquire()
		return request.weight() + len(c.Data)/bytesPerWeight
	case *ChangeKeys:
		return c.weight()
	case *CopyValues:
		return c.weight()
	case *TakePermits:
		return max(1, len(c.Limits))
	case *SetRoutes, *ActivateCluster, *SetClusters, *TransferRange, *AcceptRange, *SpreadNamespace:
		return rulesWeight
	case *SetValue:
		return weightOf(lockpath.Depth(c.Path)) + len(c.Data)/bytesPerWeight
	case onLock:
		path, _ := c.lock()
		return weightOf(lockpath.Depth(path))
	case *Cancel, *AckRevocation:
		return cancelWeight
	case *SetRules, *SetACL:
		return rulesWeight
	default:
		return 1
	}
}

func (c *Acquire) weight() int {
	places := lockpath.Depth(c.Path)
	bytes := len(c.Path)
	long := len(c.Path) / pathPerWeight
	previous := c.Path
	for i := range c.AdditionalLocks {
		path := c.AdditionalLocks[i].Path
		places += lockpath.Depth(path) - sharedSegments(previous, path)
		bytes += len(path)
		long += len(path) / pathPerWeight
		previous = path
	}
	bytes += c.Source.Bytes() * (1 + len(c.AdditionalLocks)) // the link is written to the audit log once per lock
	return max(weightOf(places)+bytes/bytesPerWeight, 1+long)
}

// Searched calls charge with the weight of each principal's deadlock searches in the last entry,
// ignoring short searches. Weight cannot include this cost because it is not known in advance.
func (e *Engine) Searched(charge func(principal string, weight int)) {
	var long []string
	for principal, searchSteps := range e.stepsUsed {
		if searchSteps >= stepsPerWeight {
			long = append(long, principal)
		}
	}
	slices.Sort(long)
	for _, principal := range long {
		charge(principal, e.stepsUsed[principal]/stepsPerWeight)
	}
}

// weightOf returns the weight of a request for a number of locks, including their ancestors.
func weightOf(places int) int { return 1 + max(0, places-plainPlaces)/placesPerWeight }

// sharedSegments returns the number of leading segments that two paths have in common.
func sharedSegments(a, b string) int {
	i := 0
	for i < len(a) && i < len(b) && a[i] == b[i] {
		i++
	}
	shared := strings.Count(a[:i], "/")
	if i > 0 && (i == len(a) || a[i] == '/') && (i == len(b) || b[i] == '/') {
		return shared
	}
	return max(0, shared-1) // the last segment matches only partially
}
