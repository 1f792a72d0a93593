package engine

import (
	"slices"
	"strings"

	"lockstep/api/lockpath"
	"lockstep/engine/authz"
)

// Usage is a principal's resource usage, including orphans from past sessions.
type Usage struct {
	Principal        string
	Sessions, Leases uint32
	// Grants is the number of held locks. RequestedLocks is the total number of locks requested by Waiters.
	Grants, RequestedLocks, Waiters uint32
	// OrphanedLocks counts lock delays and ownerless persistent grants. Values, ValueBytes and Rules count
	// the data that the principal has written.
	OrphanedLocks, Values, Rules uint32
	ValueBytes                   int
	// Limiters and Runs count the rate limiters and run records that the principal has created.
	Limiters, Runs uint32
	// MemoryBytes is the number of bytes charged against Limits.MemoryBytes.
	MemoryBytes int
}

// principalUsage tracks a principal that is currently using resources. It is derived from the state and is not
// used by views.
type principalUsage struct {
	Usage
	// weightedLockCount is the principal's usage for the fair-share lock limit. See lockFairShareWeight.
	weightedLockCount int
	// unclaimedLeases is the number of leases whose callers have not received their grants yet.
	unclaimedLeases, requestReceiptCount uint32
	rateWaiterCount, rateReceiptCount    int
	// The next three fields are cached from the ACL. aclVersion is the ACL version that they were computed from.
	permissions         *authz.PrincipalAccess
	quota               authz.Quota
	lastRevokedWaiterID WaiterID
	aclVersion          uint64
}

// usageTracker tracks the resources that are charged to each principal. Restore rebuilds it.
type usageTracker struct {
	byPrincipal map[string]*principalUsage
	memoryBytes int
}

// Usages returns every principal's resource usage, in unspecified order.
func (e *Engine) Usages() []Usage {
	all := make([]Usage, 0, len(e.byPrincipal))
	for _, u := range e.byPrincipal {
		all = append(all, u.Usage)
	}
	return all
}

// UsageOf returns a principal's resource usage.
func (e *Engine) UsageOf(principal string) Usage {
	if u := e.byPrincipal[principal]; u != nil {
		return u.Usage
	}
	return Usage{Principal: principal}
}

// ensureUsage returns a principal's usage, creating it if necessary. The caller must either charge a
// resource to it or call dropUsageIfEmpty.
func (ut *usageTracker) ensureUsage(principal string) *principalUsage {
	u := ut.byPrincipal[principal]
	if u == nil {
		u = &principalUsage{Usage: Usage{Principal: principal}}
		ut.byPrincipal[principal] = u
	}
	return u
}

func (ut *usageTracker) dropUsageIfEmpty(u *principalUsage) {
	if u.Sessions+u.Leases+u.requestReceiptCount+u.OrphanedLocks+u.Values+u.Rules+u.Limiters+u.Runs == 0 &&
		u.rateWaiterCount+u.rateReceiptCount == 0 {
		delete(ut.byPrincipal, u.Principal)
	}
}

// refreshPermissions reloads u's cached permissions and quota if the ACL has changed.
func (st *state) refreshPermissions(u *principalUsage) {
	if st.acl != nil && u.aclVersion != st.acl.version {
		u.permissions = st.acl.PermissionsOf(u.Principal)
		u.quota = st.acl.PrincipalQuota(u.Principal)
		u.lastRevokedWaiterID = st.acl.lastRevokedWaiterID(u.Principal)
		u.aclVersion = st.acl.version
	}
}

func (st *state) sessionPermissions(s *session) *authz.PrincipalAccess {
	if st.acl == nil {
		return nil
	}
	st.refreshPermissions(s.usage)
	return s.usage.permissions
}

// Sessions, locks, memory, value bytes and rules are shared among all principals. Each principal is
// charged for its usage, including resources that outlive its sessions (see orphans.go).

const (
	// operatorReserveDivisor sets aside 1/32 of each limit for operators, so that they can still repair a full
	// cluster. It applies only when access control is on.
	operatorReserveDivisor = 32
	// fairShareFactor caps a principal's usage at this multiple of the remaining free capacity. One principal
	// can use 3/4 of a limit and two can use 3/7 each, which always leaves capacity for another.
	fairShareFactor = 3
	// perPrincipalSuffix is appended to the limit name when a principal exceeds its fair share.
	perPrincipalSuffix = " per principal"
)

// checkLimit returns a rejection if a request would exceed a limit or the principal's fair share of it.
// used and own are the resulting total and per-principal usage. Fair shares do not apply to operators
// or when access control is off.
func (tx *applyContext) checkLimit(permissions *authz.PrincipalAccess, name string, limit uint64, used, own int) Result {
	if name := exceededLimitName(permissions, name, limit, used, own); name != "" {
		return tx.rejectExhausted(name)
	}
	return nil
}

// exceededLimitName is like applyContext.checkLimit, but returns the name of the exceeded limit, or
// "" if there is none.
func exceededLimitName(permissions *authz.PrincipalAccess, name string, limit uint64, used, own int) string {
	if !permissions.IsOperator() {
		limit -= limit / operatorReserveDivisor
	}
	switch left := int(limit) - used; {
	case left < 0:
		return name
	case !permissions.IsOperator() && own > fairShareFactor*left:
		return name + perPrincipalSuffix
	default:
		return ""
	}
}

// pathSegmentsPerLockWeight is the number of path segments charged as one lock toward a principal's share. It
// approximates the cost of ancestor records, which are often shared between locks.
const pathSegmentsPerLockWeight = 4

func lockFairShareWeight(path string) int {
	return (lockpath.Depth(path) + pathSegmentsPerLockWeight - 1) / pathSegmentsPerLockWeight
}

func totalLockWeight(requested []LockRequest) (share int) {
	for i := range requested {
		share += lockFairShareWeight(requested[i].Path)
	}
	return share
}

// Sizes charged against Limits.MemoryBytes, in bytes. They approximate real memory use, but are constants
// so that all replicas compute the same totals.
const (
	// lockEntryBytes is the number of bytes charged for each grant, lock delay and queue entry. It is also
	// charged for each additional grant in a cached response.
	lockEntryBytes = 256
	// waiterBytes is the number of bytes charged for each waiter, excluding its queue entries and paths.
	waiterBytes = 1024
	// waitOutcomeBytes is the number of bytes charged for each unacknowledged wait outcome.
	waitOutcomeBytes = 128
	// deadlockBytes is the number of bytes charged for each cached response that describes a deadlock.
	deadlockBytes = 8192
	// leaseBytes is the worst-case size of a lease record. It is also large enough for the receipt that
	// replaces the record when the lease ends.
	leaseBytes          = 1536
	requestReceiptBytes = 256
)

// MemoryBytes returns the memory limit in bytes for grants, waiters, leases, wait outcomes and large cached
// responses.
func (l Limits) MemoryBytes() uint64 { return 8<<10 + 512*uint64(l.Locks) }

func (w *waiter) memoryBytes() int {
	n := waiterBytes + lockEntryBytes*len(w.queueSlots)
	for i := range w.requestedLocks {
		n += len(w.requestedLocks[i].Path) + w.source.memoryBytes()
	}
	return n
}

// memoryNeeded returns the memory needed to queue a request, or to grant it immediately and cache the response.
func (w *waiter) memoryNeeded(waits bool) int {
	if waits {
		return w.memoryBytes()
	}
	n := (lockEntryBytes + w.source.memoryBytes()) * len(w.requestedLocks)
	for i := range w.requestedLocks[1:] {
		n += lockEntryBytes + len(w.requestedLocks[i+1].Path)
	}
	return n
}

// responseBytes returns the number of bytes charged for a cached response. Small responses are not charged
// because the session limit already caps their total size.
func responseBytes(response Result) int {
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

// chargeUsage adjusts a principal's usage by the given amounts, which may be negative. u is nil if the
// principal is unknown.
func (ut *usageTracker) chargeUsage(u *principalUsage, share, memory int) {
	ut.memoryBytes += memory
	if u != nil {
		u.weightedLockCount += share
		u.MemoryBytes += memory
	}
}

// chargeResponseBytes adjusts the memory charged for a session's unacknowledged responses and wait outcomes.
func (ut *usageTracker) chargeResponseBytes(s *session, memory int) {
	if memory != 0 {
		s.cachedResponseBytes += int32(memory)
		ut.chargeUsage(s.usage, 0, memory)
	}
}

// checkMemory returns a rejection if the additional bytes would exceed the memory limit or the
// principal's fair share of it.
func (e *Engine) checkMemory(s *session, more int) Result {
	return e.checkLimit(e.sessionPermissions(s), limitMemory, e.limits.MemoryBytes(), e.memoryBytes+more, s.usage.MemoryBytes+more)
}

// A request for one lock with up to baseQueueSlotCount path segments has a weight of 1. Each PerWeight
// constant is the amount of extra work that adds 1 to the weight.
const (
	baseQueueSlotCount  = 8
	queueSlotsPerWeight = 4
	bytesPerWeight      = 1024
	// pathBytesPerWeight is the number of path bytes per unit of weight. It is low because every node writes a
	// path to its audit log twice and indexes it.
	pathBytesPerWeight = 128
	// searchStepsPerWeight is the number of search steps per unit of weight. It deliberately overcharges for
	// searches, because they block all other requests on every node.
	searchStepsPerWeight = 16
	// Cancellations may update many queues, and rule changes cause later entries to revisit every waiter.
	cancelCommandWeight   = 4
	setRulesCommandWeight = 64
)

// CommandWeight estimates the cost of applying a command. Nodes use it to limit batch sizes and enforce
// request quotas, because a small command can be expensive.
func CommandWeight(c Command) int {
	switch c := c.(type) {
	case *Acquire:
		return c.weight()
	case *AcquireLease:
		request := c.toAcquire()
		return request.weight() + len(c.Data)/bytesPerWeight
	case *ChangeKeys:
		return c.weight()
	case *CopyValues:
		return c.weight()
	case *TakePermits:
		return max(1, len(c.Limits))
	case *SetRoutes, *ActivateCluster, *SetClusters, *TransferRange, *AcceptRange, *SpreadNamespace:
		return setRulesCommandWeight
	case *SetValue:
		return weightOfQueueSlots(lockpath.Depth(c.Path)) + len(c.Data)/bytesPerWeight
	case singleLockCommand:
		path, _ := c.pathAndPermission()
		return weightOfQueueSlots(lockpath.Depth(path))
	case *Cancel, *AckRevocation:
		return cancelCommandWeight
	case *SetRules, *SetACL:
		return setRulesCommandWeight
	default:
		return 1
	}
}

func (cmd *Acquire) weight() int {
	slots := lockpath.Depth(cmd.Path)
	bytes := len(cmd.Path)
	long := len(cmd.Path) / pathBytesPerWeight
	previous := cmd.Path
	for i := range cmd.AdditionalLocks {
		path := cmd.AdditionalLocks[i].Path
		slots += lockpath.Depth(path) - commonSegmentCount(previous, path)
		bytes += len(path)
		long += len(path) / pathBytesPerWeight
		previous = path
	}
	bytes += cmd.Source.SizeBytes() * (1 + len(cmd.AdditionalLocks)) // the link is written to the audit log once per lock
	return max(weightOfQueueSlots(slots)+bytes/bytesPerWeight, 1+long)
}

// ReportSearchCosts calls charge with the weight of each principal's deadlock searches in the last entry,
// ignoring short searches. CommandWeight cannot include this cost because it is not known in advance.
func (e *Engine) ReportSearchCosts(charge func(principal string, weight int)) {
	var long []string
	for principal, searchSteps := range e.searchStepsByPrincipal {
		if searchSteps >= searchStepsPerWeight {
			long = append(long, principal)
		}
	}
	slices.Sort(long)
	for _, principal := range long {
		charge(principal, e.searchStepsByPrincipal[principal]/searchStepsPerWeight)
	}
}

// weightOfQueueSlots returns the weight of a request for a number of locks, including their ancestors.
func weightOfQueueSlots(slots int) int {
	return 1 + max(0, slots-baseQueueSlotCount)/queueSlotsPerWeight
}

func commonSegmentCount(a, b string) int {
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
