package fairshare

import (
	"fmt"
	"sync"
	"sync/atomic"

	"lockstep/api/capacity"
)

// CanAllocate reports whether a principal can allocate n more units of a resource. own is the principal's
// current usage, used is the total across all principals, and limit is the most that one principal can
// use on an otherwise idle node.
//
// Total capacity is twice limit, and no principal can use more than the amount left free. One greedy
// principal leaves half of the capacity free, two leave a third, and so on.
func CanAllocate(own, n, used, limit int64) bool { return own+n <= 2*limit-(used+n) }

// ReportUsage adds a resource's usage to the capacity report. It is for resources whose limit is
// enforced with CanAllocate.
func ReportUsage(r capacity.UsageReport, l *capacity.Limit, top capacity.TopConsumer, used, limit int64) {
	r.ObserveFairShare(l, top, used, 2*limit, 1)
}

// CanAllocateWithReserve lets operators also use the reserved capacity. It only calls isOperator if
// CanAllocate fails.
func CanAllocateWithReserve(own, n, used, limit int64, isOperator func() bool) bool {
	return CanAllocate(own, n, used, limit) || used+n <= 2*limit+OperatorReserve(limit) && isOperator()
}

// OperatorReserve returns the extra capacity set aside for operators, so that they can still diagnose and fix
// an overloaded node.
func OperatorReserve(limit int64) int64 { return max(1, limit/16) }

// Resource identifies a type of node resource that clients consume, such as connections or buffer memory.
type Resource uint8

// Resource kinds. Byte counts refer to memory usage.
const (
	// ResourceConnections counts client connections to this node.
	ResourceConnections Resource = iota
	// ResourceStreams counts the streams on client connections.
	ResourceStreams
	// ResourceRelayStreams counts the streams opened to the leader on behalf of clients.
	ResourceRelayStreams
	// ResourceRequestBytes counts the bytes buffered for requests that are incomplete or waiting for the leader.
	ResourceRequestBytes
	// ResourceResponseBytes counts the bytes of responses and events that clients have not read yet.
	ResourceResponseBytes
	// ResourceInFlightReads counts reads in progress.
	ResourceInFlightReads
	// ResourceSessionBindings counts session bindings across all connections and streams.
	ResourceSessionBindings
	// ResourceSearches counts audit log searches in progress.
	ResourceSearches

	numResources
)

// resourceDescriptors holds each resource's capacity entry, along with the name and advice used in errors.
var resourceDescriptors = [numResources]struct {
	capacityLimit            *capacity.Limit
	displayName, errorAdvice string
}{
	ResourceConnections: {
		capacity.Connections, "connections", "close unused connections, share one between goroutines, or use another node",
	},
	ResourceStreams:         {capacity.Streams, "streams", "close unused streams or use another node"},
	ResourceRelayStreams:    {capacity.RelayedStreams, "streams relayed to the leader", "close unused streams or connect to the leader"},
	ResourceRequestBytes:    {capacity.RequestBytes, "bytes of unfinished requests", "send fewer large requests at once"},
	ResourceResponseBytes:   {capacity.ResponseBytes, "bytes of unread responses", "read pending responses first"},
	ResourceInFlightReads:   {capacity.ConcurrentReads, "reads in progress", "wait for some to finish"},
	ResourceSessionBindings: {capacity.SessionBindings, "sessions bound on connections", "close connections that you do not need"},
	ResourceSearches:        {capacity.AuditSearches, "audit log searches in progress", "wait for one to finish"},
}

// String returns the name of the resource.
func (r Resource) String() string { return resourceDescriptors[r].displayName }

// MetricLabel returns the name of the resource in metrics.
func (r Resource) MetricLabel() string { return resourceDescriptors[r].capacityLimit.Name }

// AllResources returns all resources.
func AllResources() []Resource {
	all := make([]Resource, numResources)
	for k := range all {
		all[k] = Resource(k)
	}
	return all
}

// Limits holds the per-principal maximum for each resource. The total for all principals is twice that.
type Limits [numResources]int64

// DefaultLimits returns limits sized for a few GB of memory and thousands of clients per principal.
func DefaultLimits() Limits {
	return Limits{
		ResourceConnections:     16 << 10,
		ResourceStreams:         48 << 10,
		ResourceRelayStreams:    6 << 10,
		ResourceRequestBytes:    128 << 20,
		ResourceResponseBytes:   128 << 20,
		ResourceInFlightReads:   16 << 10,
		ResourceSessionBindings: 512 << 10,
		ResourceSearches:        2,
	}
}

// LimitError reports that a principal has reached its limit for a resource.
type LimitError struct {
	Principal string
	Resource  Resource
	// InUse is the principal's current usage, and Max is its limit on an otherwise idle node.
	InUse, Max int64
}

// Error implements error.
func (e *LimitError) Error() string {
	return fmt.Sprintf("reached the fair share limit for %s on this node: %d in use (max %d); %s (principal %q)",
		e.Resource, e.InUse, e.Max, resourceDescriptors[e.Resource].errorAdvice, e.Principal)
}

// UsageTable tracks a node's resource usage by principal. It is safe for concurrent use.
type UsageTable struct {
	limits Limits
	// isOperator reports whether a principal can use the reserved capacity.
	isOperator      func(principal string) bool
	totalUsage      [numResources]atomic.Int64
	rejectionCounts [numResources]atomic.Uint64

	mu       sync.Mutex
	accounts map[string]*Account
	// rateLimiters holds each principal's rate limit state. It outlives the Account, so that reconnecting does
	// not reset the limits.
	rateLimiters map[string]*principalLimiters
}

// New returns an empty UsageTable. isOperator reports whether a principal that has reached its
// limit may use the reserved capacity.
func New(limits Limits, isOperator func(principal string) bool) *UsageTable {
	return &UsageTable{limits: limits, isOperator: isOperator, accounts: map[string]*Account{}, rateLimiters: map[string]*principalLimiters{}}
}

// Account tracks one principal's resource usage.
type Account struct {
	// HeavyWorkSem is a semaphore with one slot. A gateway holds it while it does heavy work for the principal.
	HeavyWorkSem chan struct{}

	table         *UsageTable
	principal     string
	usage         [numResources]atomic.Int64
	pausedStreams atomic.Int64
	refCount      int // guarded by table.mu
	*principalLimiters
}

// RefAccount returns the account of a principal. The caller must call Unref.
func (t *UsageTable) RefAccount(principal string) *Account {
	t.mu.Lock()
	defer t.mu.Unlock()
	a := t.accounts[principal]
	if a == nil {
		a = &Account{
			HeavyWorkSem: make(chan struct{}, 1), table: t, principal: principal, principalLimiters: t.getOrCreateLimitersLocked(principal),
		}
		t.accounts[principal] = a
	}
	a.refCount++
	return a
}

// Unref releases the reference obtained by RefAccount. Resources can still be released through the
// account afterward.
func (a *Account) Unref() {
	a.table.mu.Lock()
	defer a.table.mu.Unlock()
	a.refCount--
	if a.refCount == 0 {
		delete(a.table.accounts, a.principal)
	}
}

// Allocate allocates n units of a resource, or returns a *LimitError.
func (a *Account) Allocate(k Resource, n int64) error {
	if err := a.checkAllocation(k, n); err != nil {
		return err
	}
	a.AdjustUsage(k, n)
	return nil
}

// CheckCapacity returns a *LimitError if the principal has reached its limit for a resource.
func (a *Account) CheckCapacity(k Resource) error { return a.checkAllocation(k, 1) }

func (a *Account) checkAllocation(k Resource, n int64) error {
	if a.hasCapacity(k, n) {
		return nil
	}
	a.table.rejectionCounts[k].Add(1)
	return &LimitError{Principal: a.principal, Resource: k, InUse: a.usage[k].Load(), Max: a.table.limits[k]}
}

func (a *Account) hasCapacity(k Resource, n int64) bool {
	return CanAllocateWithReserve(a.usage[k].Load(), n, a.table.totalUsage[k].Load(), a.table.limits[k],
		func() bool { return a.table.isOperator(a.principal) })
}

// AdjustUsage adjusts usage by n without checking the limit. Pass a negative n to release.
func (a *Account) AdjustUsage(k Resource, n int64) {
	a.usage[k].Add(n)
	a.table.totalUsage[k].Add(n)
}

// AdjustPausedStreams adjusts the number of the principal's streams that are paused for backpressure, and returns
// the new count.
func (a *Account) AdjustPausedStreams(change int64) int64 { return a.pausedStreams.Add(change) }

// IsAtLimit reports whether the principal has reached its limit for a resource.
func (a *Account) IsAtLimit(k Resource) bool {
	return !a.hasCapacity(k, 1)
}

// Usage holds the total usage of a resource and the number of rejected allocations.
type Usage struct {
	Used          int64
	RejectedCount uint64
}

// Usage returns the current usage of the given resource.
func (t *UsageTable) Usage(k Resource) Usage {
	return Usage{Used: t.totalUsage[k].Load(), RejectedCount: t.rejectionCounts[k].Load()}
}

// MeasureCapacity adds the usage of every resource to the capacity report.
func (t *UsageTable) MeasureCapacity(r capacity.UsageReport) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for k := range numResources {
		var top capacity.TopConsumer
		for principal, a := range t.accounts {
			top = top.Max(capacity.PrincipalConsumer(principal, a.usage[k].Load()))
		}
		ReportUsage(r, resourceDescriptors[k].capacityLimit, top, t.totalUsage[k].Load(), t.limits[k])
	}
}
