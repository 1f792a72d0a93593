package engine

import (
	"cmp"
	"fmt"
	"time"

	"lockstep/engine/logtime"
	"lockstep/engine/queue"
)

// Fixed limits that apply to every cluster.
const (
	// MinTTL and MaxTTL are the allowed range for a session TTL.
	MinTTL = 3 * time.Second
	MaxTTL = 24 * time.Hour
	// DefaultTTL is the TTL that clients request if the user does not choose one.
	DefaultTTL = 10 * time.Second
	// MinHold and MaxHold are the allowed range for a hold limit.
	MinHold = time.Millisecond
	MaxHold = 30 * 24 * time.Hour
	// MaxKeyTTL is the maximum TTL of a key. It is much higher than MaxHold because Redis applications
	// often use a TTL of many years to mean "never".
	MaxKeyTTL = 100 * 365 * 24 * time.Hour
	// MaxLockDelay is the maximum lock delay.
	MaxLockDelay = time.Hour
	// MinWait and MaxWait are the allowed range for a finite wait timeout.
	MinWait = time.Millisecond
	MaxWait = 30 * 24 * time.Hour
	// MaxLogTime is the maximum entry timestamp, chosen so that deadlines cannot overflow.
	MaxLogTime = logtime.MaxTime

	// MaxPrincipalBytes, MaxLabelBytes and MaxNodeNameBytes are maximum name lengths.
	MaxPrincipalBytes = 256
	MaxLabelBytes     = 256
	MaxNodeNameBytes  = 128
	// MaxHostBytes and MaxClientKindBytes are the maximum lengths of Client.Host and Client.Kind.
	MaxHostBytes       = 64
	MaxClientKindBytes = 32
	// MaxReasonBytes is the maximum length of a revocation reason.
	MaxReasonBytes = 256

	// ResponseWindow is how far a sequence number may be ahead of AckedThrough. It is also the maximum
	// number of cached responses per session.
	ResponseWindow = 64
	// MaxSequence is the maximum sequence number, chosen so that the response window cannot overflow.
	MaxSequence = 1 << 62
	// DefaultRetryAfter is the RetryAfter value used when a limit is reached.
	DefaultRetryAfter = time.Second
	// MaxHoldCount is the maximum number of reentrant acquisitions per grant.
	MaxHoldCount = 1 << 16
	// MaxBatchCommands is the maximum number of commands per entry.
	MaxBatchCommands = 4096
	// MaxVictimAges is the maximum number of deadlock victims whose ages are saved per session.
	MaxVictimAges = 64
	// MaxEnclosingOwners is the maximum number of owners that a session can be nested in.
	MaxEnclosingOwners = 16
	// MaxLocksPerRequest is the maximum number of locks per request. MaxPermits is the maximum semaphore size.
	MaxLocksPerRequest = 64
	MaxPermits         = 1 << 30
	// MaxKeysPerRequest is the maximum number of keys per ChangeKeys. At most MaxLocksPerRequest of
	// them can use KeyPut.
	MaxKeysPerRequest = 512
	// MaxQueueSlots is the maximum number of queues that one request can join, including ancestor locks if
	// hierarchy is on.
	MaxQueueSlots = 256
	// MaxPriority is the highest priority of a request.
	MaxPriority = queue.MaxPriority
	// DefaultAgingStep is the default for Rules.AgingStep. MinAgingStep and MaxAgingStep are the allowed range.
	DefaultAgingStep = time.Second
	MinAgingStep     = time.Millisecond
	MaxAgingStep     = time.Hour
	// MaxRules is the maximum number of paths with their own rules.
	MaxRules = 1024
	// MaxValuesOnHierarchyChange is the maximum number of values that a namespace can have when its
	// hierarchy setting changes.
	MaxValuesOnHierarchyChange = 4_096
	// MaxDeadlockLinks is the maximum number of links reported per deadlock. MaxRecentDeadlocks is the size of the
	// deadlock history.
	MaxDeadlockLinks   = 16
	MaxRecentDeadlocks = 16
	// WorkPerEntry is the work budget for granting and requeueing waiters in one log entry. Each request
	// costs 4 units, plus 1 for each queue that it is in. Requests that are in many queues cost extra.
	WorkPerEntry = 4_096
	// SearchStepsPerEntry limits the number of requests and locks that deadlock detection visits in one
	// entry. The budget applies separately to each principal's commands and to deferred searches.
	SearchStepsPerEntry = 16_384
	// ClaimTimeout is how long a queued lease request is kept if the caller stops retrying it.
	ClaimTimeout = 10 * time.Second
	// ReceiptRetention is how long a secret is retained after its lease ends or is rejected. It is also the
	// retry window for rate limit requests.
	ReceiptRetention = 30 * time.Second

	// MaxLimitsPerRequest is the maximum number of rate limits per request.
	MaxLimitsPerRequest = 8
	// MaxRate is the maximum rate or burst. It is small enough to be represented exactly in JSON.
	MaxRate uint64 = 1e15
	// MinPeriod and MaxPeriod are the shortest and longest periods allowed in a rate limit. MaxPeriod is
	// also the maximum time that a full burst may take to refill.
	MinPeriod = time.Millisecond
	MaxPeriod = 10 * 366 * 24 * time.Hour
	// MaxRateWaiters is the maximum queue length per rate limiter. Additional callers poll without being queued.
	MaxRateWaiters = 1024
	// MaxPollInterval is the longest time between polls for a queued rate limit request. The request is
	// dropped if its next poll is overdue by PollGracePeriod.
	MaxPollInterval = 5 * time.Second
	PollGracePeriod = 3 * time.Second
	// MaxHashStringBytes is the maximum length of a hashed limiter key or run nonce.
	MaxHashStringBytes = 32
	// MaxRunIDBytes is the maximum length of a run ID. MaxRetention is the longest retention period.
	MaxRunIDBytes = 256
	MaxRetention  = MaxPeriod
)

// Limits caps the size of the state and the work done per entry. It is part of the replicated state
// because replicas with different limits would diverge.
type Limits struct {
	// Sessions is the maximum number of open sessions.
	Sessions uint32
	// Locks is the maximum number of locks that have holders, waiters, a lock delay or a value.
	Locks uint32
	// RequestsPerLock limits the combined number of grants, waiters and lock delays on one lock.
	RequestsPerLock uint32
	// LocksPerSession limits the number of locks that a session is holding or waiting for.
	LocksPerSession uint32
	// WaitsPerSession limits the combined number of waiters and unacknowledged wait outcomes in one session.
	// A lock can use only half of what the session's other locks have left.
	WaitsPerSession uint32
	// DeadlinesPerEntry is the maximum number of deadlines processed per entry.
	DeadlinesPerEntry uint32
	// CleanupsPerEntry limits how many grants and waiters from ended sessions are cleaned up per entry.
	CleanupsPerEntry uint32
	// ValueBytes is the maximum total size of all values.
	ValueBytes uint32

	// Tests use the next two fields to make small workloads defer work to later entries. They are not
	// stored in snapshots, so Restore copies them from its Config.

	// WorkPerEntry overrides WorkPerEntry if it is nonzero. The minimum is 8.
	WorkPerEntry uint32
	// DeferDeadlockSearch reduces the budget of inline deadlock searches to one step, so that every
	// search runs out of steps and is deferred to a later entry.
	DeferDeadlockSearch bool
}

// encodedFields returns the limits in the order in which they are encoded.
func (l *Limits) encodedFields() [8]*uint32 {
	return [...]*uint32{
		&l.Sessions, &l.Locks, &l.RequestsPerLock, &l.LocksPerSession,
		&l.WaitsPerSession, &l.DeadlinesPerEntry, &l.CleanupsPerEntry, &l.ValueBytes,
	}
}

// MaxWaitingLeases returns the maximum number of waiting or unclaimed leases per principal. Each one
// generates a command every few seconds.
func (l Limits) MaxWaitingLeases() uint32 { return (l.WaitsPerSession + 3) / 4 }

// MaxLimiters returns the maximum number of active rate limiters. This limit and the following ones scale
// with Locks but are tracked separately.
func (l Limits) MaxLimiters() uint64 { return max(4, uint64(l.Locks)/2) }

// MaxRateReceipts returns the maximum number of rate limit requests that can be allowed within ReceiptRetention.
func (l Limits) MaxRateReceipts() uint64 { return max(64, 2*uint64(l.Locks)) }

// MaxTotalRateWaiters returns the maximum number of queued requests across all rate limiters.
func (l Limits) MaxTotalRateWaiters() uint64 { return max(8, uint64(l.Locks)/20) }

// MaxRunRecords returns the maximum number of run records. A job's floor only counts as a record if the
// job has no scheduled runs.
func (l Limits) MaxRunRecords() uint64 { return max(8, uint64(l.Locks)/2) }

// scheduledRunsToKeep returns how many scheduled runs to keep per job, given the total number of run
// records. By default it is 10,000, dropping to 1,000 when the total exceeds half the limit.
func (l Limits) scheduledRunsToKeep(runs int) int {
	if uint64(runs) > l.MaxRunRecords()/2 {
		return max(2, int(l.MaxRunRecords()/1000))
	}
	return max(3, int(l.MaxRunRecords()/100))
}

// DefaultLimits returns limits suitable for a node with a few GB of memory.
func DefaultLimits() Limits {
	return Limits{
		Sessions:          100_000,
		Locks:             2_000_000,
		RequestsPerLock:   131_072,
		LocksPerSession:   100_000,
		WaitsPerSession:   8_192,
		DeadlinesPerEntry: 1_024,
		CleanupsPerEntry:  1_024,
		ValueBytes:        256 << 20,
	}
}

// Validate returns a wrapped ErrInvalidConfig if a limit is out of range. The per-lock and per-session ranges
// ensure that every record fits in a snapshot.
func (l Limits) Validate() error {
	for _, f := range [...]struct {
		name      string
		value     uint32
		low, high uint32
	}{
		{"sessions", l.Sessions, 1, 1 << 30},
		{"locks", l.Locks, 1, 1 << 30},
		{"requests per lock", l.RequestsPerLock, 1, 1 << 17},
		{"locks held per session", l.LocksPerSession, 1, 1 << 30},
		{"waits per session", l.WaitsPerSession, 1, 1 << 18},
		{"due per entry", l.DeadlinesPerEntry, 1, 1 << 20},
		{"freed per entry", l.CleanupsPerEntry, 1, 1 << 20},
		{"bytes of values", l.ValueBytes, 1, 1 << 30},
		{"moves per entry", cmp.Or(l.WorkPerEntry, WorkPerEntry), 8, WorkPerEntry},
	} {
		if f.value < f.low || f.value > f.high {
			return fmt.Errorf("%w: limit %s is %d: must be between %d and %d", ErrInvalidConfig, f.name, f.value, f.low, f.high)
		}
	}
	return nil
}
