package model

import (
	"cmp"
	"slices"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// Documented limits that are not configurable.
const (
	minTTL         = 3 * time.Second
	maxTTL         = 24 * time.Hour
	minHoldLimit   = time.Millisecond
	maxHoldLimit   = 30 * 24 * time.Hour
	maxLockDelay   = time.Hour
	minWaitTimeout = time.Millisecond
	maxWaitTimeout = 30 * 24 * time.Hour

	maxKeyTTL          = 100 * 365 * 24 * time.Hour
	maxKeyPathSegments = 8

	maxPathBytes          = 512
	maxPathSegments       = 32
	maxPrincipalBytes     = 256
	maxLabelBytes         = 256
	maxEnclosingOwners    = 16
	maxNodeNameBytes      = 128
	maxValueBytes         = 4096
	maxLocksPerRequest    = 64
	maxKeysPerRequest     = 512
	maxPathsWithAncestors = 256
	maxPermits            = 1 << 30
	maxPriority           = 1000
	minPriorityStep       = time.Millisecond
	maxPriorityStep       = time.Hour
	maxPathsWithRules     = 1024
	// maxACLEntries limits the number of rules and quotas in an ACL. maxCertSerialDigits limits the length
	// of a certificate serial number.
	maxACLEntries       = 1024
	maxCertSerialDigits = 40
	// maxReportedCycleEdges is the maximum number of cycle edges reported per deadlock.
	// maxDeadlockHistory is the size of the deadlock history.
	maxReportedCycleEdges = 16
	maxDeadlockHistory    = 16

	// sequenceWindow is how far a sequence number may run ahead of the last acknowledged one.
	sequenceWindow    = 64
	maxSequence       = 1 << 62
	defaultRetryAfter = time.Second
	maxReentryCount   = 1 << 16
	// maxAbortedOwnerAges is the number of aborted owners per session whose ages are saved.
	maxAbortedOwnerAges = 64

	// leaseClaimTimeout is how long a queued lease survives without a retry. receiptRetention is
	// the receipt retention time.
	leaseClaimTimeout          = 10 * time.Second
	receiptRetention           = 30 * time.Second
	maxReceiptsExpiredPerEntry = 4096
	// The number of bytes of memory charged for each lease and each receipt.
	leaseMemoryBytes   = 1536
	receiptMemoryBytes = 256

	// tenYears is the upper limit for rate limit periods, bucket refill times and run retention periods.
	tenYears                = 10 * 366 * 24 * time.Hour
	maxRateLimitPermits     = 1e15
	maxRateLimitsPerRequest = 8
	maxRateWaiters          = 1024
	maxRatePollInterval     = 5 * time.Second
	ratePollGracePeriod     = 3 * time.Second
	maxRatePollBackoff      = 250 * time.Millisecond
	maxRunIDBytes           = 256
	maxJobRunEvictions      = 4
	maxPrunedJobRuns        = 100

	// maxDrainDuration is the maximum drain duration. rangeMovingRetryAfter is the retry delay
	// suggested during a drain.
	maxDrainDuration      = time.Minute
	rangeMovingRetryAfter = 50 * time.Millisecond
	maxCopiedValues       = 256
	// maxClockDriftPercent is the clock drift bound r, which determines the minimum grace period.
	maxClockDriftPercent = 1
)

// Limit names, as reported when a request is rejected.
const (
	limitNameSessions        = "sessions"
	limitNameLocks           = "locks"
	limitNameMemory          = "memory for locks and waiting requests"
	limitNameLocksPerRequest = "locks per request (including ancestors)"
	limitNameRequestsPerLock = "requests per lock"
	limitNameLocksPerSession = "locks held per session"
	limitNameWaitsPerSession = "waits per session"
	limitNameWaitingLeases   = "waiting leases per principal"
	limitNameReentries       = "acquisitions per grant"
	limitNameValueBytes      = "bytes of values"
	limitNameRateReceipts    = "recent rate limit requests"
	limitNameRules           = "paths with custom rules"
	limitNameRuns            = "run records"

	limitNameWaitsPerLock = "waits per session for one lock"
)

// NeedsAction reports whether r is a rejection at a limit that waiting does not clear.
func NeedsAction(r history.Result) bool {
	limits := []string{
		limitNameLocksPerRequest, limitNameLocksPerSession, limitNameReentries, limitNameValueBytes, limitNameRules, limitNameRuns,
	}
	return r.Reason == history.ReasonResourceExhausted && slices.Contains(limits, strings.TrimSuffix(r.Limit, " per principal"))
}

// DefaultLimits returns the limits to use when a history does not specify any.
func DefaultLimits() history.Limits {
	return history.Limits{
		Sessions: 100_000, Locks: 2_000_000, RequestsPerLock: 131_072, LocksPerSession: 100_000,
		WaitsPerSession: 8_192, DeadlinesPerEntry: 1_024, CleanupsPerEntry: 1_024, ValueBytes: 256 << 20, WorkPerEntry: 4_096,
	}
}

func withDefaultLimits(l history.Limits) history.Limits {
	d := DefaultLimits()
	l.Sessions = cmp.Or(l.Sessions, d.Sessions)
	l.Locks = cmp.Or(l.Locks, d.Locks)
	l.RequestsPerLock = cmp.Or(l.RequestsPerLock, d.RequestsPerLock)
	l.LocksPerSession = cmp.Or(l.LocksPerSession, d.LocksPerSession)
	l.WaitsPerSession = cmp.Or(l.WaitsPerSession, d.WaitsPerSession)
	l.DeadlinesPerEntry = cmp.Or(l.DeadlinesPerEntry, d.DeadlinesPerEntry)
	l.CleanupsPerEntry = cmp.Or(l.CleanupsPerEntry, d.CleanupsPerEntry)
	l.ValueBytes = cmp.Or(l.ValueBytes, d.ValueBytes)
	l.WorkPerEntry = cmp.Or(l.WorkPerEntry, d.WorkPerEntry)
	l.MaxHoldCount = cmp.Or(l.MaxHoldCount, maxReentryCount)
	l.MaxOwnerAges = cmp.Or(l.MaxOwnerAges, maxAbortedOwnerAges)
	l.MaxDeadlockLinks = cmp.Or(l.MaxDeadlockLinks, maxReportedCycleEdges)
	l.MaxDeadlocks = cmp.Or(l.MaxDeadlocks, maxDeadlockHistory)
	l.MaxRateWaiters = cmp.Or(l.MaxRateWaiters, maxRateWaiters)
	l.RequeuedAtOnce = cmp.Or(l.RequeuedAtOnce, initialRequeueBudget)
	l.RequeuedLater = cmp.Or(l.RequeuedLater, periodicRequeueBudget)
	l.ReceiptsPerEntry = cmp.Or(l.ReceiptsPerEntry, maxReceiptsExpiredPerEntry)
	l.MaxQueueSlots = cmp.Or(l.MaxQueueSlots, maxPathsWithAncestors)
	return l
}
