package model

import (
	"cmp"
	"time"

	"lockstep/linearizability/history"
)

// Documented limits that are not configurable.
const (
	minTTL   = 3 * time.Second
	maxTTL   = 24 * time.Hour
	minHold  = time.Millisecond
	maxHold  = 30 * 24 * time.Hour
	maxDelay = time.Hour
	minWait  = time.Millisecond
	maxWait  = 30 * 24 * time.Hour

	maxKeyHold     = 100 * 365 * 24 * time.Hour
	maxKeySegments = 8

	maxPathBytes      = 512
	maxPathSegments   = 32
	maxPrincipalBytes = 256
	maxLabelBytes     = 256
	maxOuters         = 16
	maxNodeBytes      = 128
	maxValueBytes     = 4096
	maxLocksAtOnce    = 64
	maxKeysAtOnce     = 512
	maxPlaces         = 256
	maxPermits        = 1 << 30
	maxPriority       = 1000
	minStep           = time.Millisecond
	maxStep           = time.Hour
	maxRules          = 1024
	// maxACL limits the number of rules and quotas in an ACL. maxSerial limits the number of digits in a certificate serial number.
	maxACL    = 1024
	maxSerial = 40
	// maxLinks is the maximum number of cycle edges reported per deadlock. deadlocksKept is the size of
	// the deadlock history.
	maxLinks      = 16
	deadlocksKept = 16

	// window is how far a sequence number may run ahead of the last acknowledged one.
	window      = 64
	maxSequence = 1 << 62
	retryHint   = time.Second
	maxCount    = 1 << 16
	// agesKept is the number of aborted owners per session whose ages are saved.
	agesKept = 64

	// claimWithin is how long a queued lease survives without a retry. receiptsKept is the receipt retention time.
	claimWithin  = 10 * time.Second
	receiptsKept = 30 * time.Second
	// forgottenPerEntry is the maximum number of receipts deleted per entry.
	forgottenPerEntry = 4096
	// The number of bytes of memory charged for each lease and each receipt.
	leaseBytes   = 1536
	receiptBytes = 256

	// tenYears is the upper limit for rate limit periods, bucket refill times and run retention periods.
	tenYears        = 10 * 366 * 24 * time.Hour
	maxRate         = 1e15
	maxLimitsAtOnce = 8
	maxPollers      = 1024
	maxPoll         = 5 * time.Second
	pollGrace       = 3 * time.Second
	maxPollBackoff  = 250 * time.Millisecond
	maxRunIDBytes   = 256
	maxEvictions    = 4
	maxPruned       = 100

	// maxDrain is the maximum drain duration. movingHint is the retry delay suggested during a drain.
	maxDrain        = time.Minute
	movingHint      = 50 * time.Millisecond
	maxCopiedValues = 256
	// ratePercent is the clock drift bound r, which determines the minimum grace period.
	ratePercent = 1
)

// Limit names, as reported when a request is rejected.
const (
	limitSessions = "sessions"
	limitLocks    = "locks"
	limitMemory   = "memory for locks and waiting requests"
	limitPlaces   = "locks per request (including ancestors)"
	limitRequests = "requests per lock"
	limitHoldings = "locks held per session"
	limitWaits    = "waits per session"
	limitLeases   = "waiting leases per principal"
	limitCount    = "acquisitions per grant"
	limitValues   = "bytes of values"
	limitCharges  = "recent rate limit requests"
	limitRules    = "paths with custom rules"

	limitWaitsOnLock = "waits per session for one lock"
)

// DefaultLimits returns the limits to use when a history does not specify any.
func DefaultLimits() history.Limits {
	return history.Limits{
		Sessions: 100_000, Locks: 2_000_000, RequestsPerLock: 131_072, LocksPerSession: 100_000,
		WaitsPerSession: 8_192, DeadlinesPerEntry: 1_024, CleanupsPerEntry: 1_024, ValueBytes: 256 << 20, WorkPerEntry: 4_096,
	}
}

// withDefaults replaces zero limits by their defaults.
func withDefaults(l history.Limits) history.Limits {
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
	l.MaxHoldCount = cmp.Or(l.MaxHoldCount, maxCount)
	l.MaxOwnerAges = cmp.Or(l.MaxOwnerAges, agesKept)
	l.MaxDeadlockLinks = cmp.Or(l.MaxDeadlockLinks, maxLinks)
	l.MaxDeadlocks = cmp.Or(l.MaxDeadlocks, deadlocksKept)
	l.MaxRateWaiters = cmp.Or(l.MaxRateWaiters, maxPollers)
	l.RequeuedAtOnce = cmp.Or(l.RequeuedAtOnce, requeuedAtOnce)
	l.RequeuedLater = cmp.Or(l.RequeuedLater, requeuedLater)
	return l
}
