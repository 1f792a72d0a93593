package engine

import (
	"cmp"
	"fmt"
	"strings"

	"lockstep/engine/cow"
	"lockstep/engine/logtime"
	"lockstep/engine/mode"
)

// state is the replicated state. A View is a shallow copy of it, protected by incrementing the
// generation (see recordHeader).
type state struct {
	// viewGeneration counts the views taken so far, starting at 1. It is local to this replica.
	viewGeneration uint64

	epoch          uint64
	limits         Limits
	clusterVersion ClusterVersion
	// restoredAtMs is the restore time in Unix milliseconds, or 0 if there is none. See restore_time.go.
	restoredAtMs uint64

	// appliedIndex and appliedTerm identify the last applied entry.
	appliedIndex uint64
	appliedTerm  uint64
	logTime      LogTime

	leadership Leadership

	// These counters hold the most recently assigned values. Values are never reused.
	lastSessionID     SessionID
	lastWaiterID      WaiterID
	lastToken         Token
	lastOwnerAge      uint64
	lastRateWaiterSeq uint64

	// recentDeadlocks holds the most recent deadlocks, oldest first.
	recentDeadlocks []Deadlock
	// deadlockChecks tracks the progress of deferred deadlock checks by owner.
	deadlockChecks cow.Tree[pendingDeadlockCheck, waiterScan]
	// deadlockScan and requeueScan track the passes that follow a rule or route change.
	deadlockScan, requeueScan waiterScan
	lastRevocationNumber      uint64

	// These totals are derived from the locks and are not stored in snapshots.
	usedLockCount uint64
	grantCount    uint64
	waiterCount   uint64
	valueCount    uint64
	valueBytes    uint64
	leaseCount    int

	sessions    cow.Tree[SessionID, *session]
	locks       cow.Tree[string, *lock]
	waitersByID cow.Tree[WaiterID, *waiter]
	// nestedWaiters indexes the waiters of nested sessions by outer owner. It is not encoded.
	nestedWaiters cow.Tree[nestedWaiterKey, *waiter]
	// lastReorderPosition is the last position at which waiters may have been reordered by a rule
	// change or a drain.
	lastReorderPosition Position
	rulesByPath         cow.Tree[string, *pathRules]
	// orphanCreators maps each orphan to the principal that it is charged to.
	orphanCreators cow.Tree[OrphanedResource, string]
	// requestReceipts caches the outcomes of recent lease and key requests for retries, oldest first.
	requestReceipts cow.Queue[requestReceipt]
	// keyedRecords holds the rate limiters and run history.
	keyedRecords    cow.Tree[RecordKey, *keyedRecord]
	rateWaiterCount int
	// rateReceipts holds the recent rate limit requests that had an effect, oldest first.
	rateReceipts cow.Queue[rateReceipt]
	// acl is nil if no access control list was ever set.
	acl *versionedACL
	// federation is nil for a standalone cluster.
	federation *federationState
}

func newState(epoch uint64, limits Limits) state {
	return state{
		viewGeneration: 1,
		epoch:          epoch,
		limits:         limits,
		sessions:       cow.New[SessionID, *session](cmp.Compare[SessionID]),
		locks:          cow.New[string, *lock](strings.Compare),
		waitersByID:    cow.New[WaiterID, *waiter](cmp.Compare[WaiterID]),
		nestedWaiters:  cow.New[nestedWaiterKey, *waiter](nestedWaiterKey.compare),
		rulesByPath:    cow.New[string, *pathRules](strings.Compare),
		deadlockChecks: cow.New[pendingDeadlockCheck, waiterScan](pendingDeadlockCheck.compare),
		orphanCreators: cow.New[OrphanedResource, string](OrphanedResource.compare),
		keyedRecords:   cow.New[RecordKey, *keyedRecord](RecordKey.compare),
	}
}

// waiterScan tracks the progress of a scan over all waiters, which may span several log entries.
type waiterScan struct {
	// nextID is the next waiter to process, or 0 if the pass is complete.
	nextID WaiterID
	// restartID is the starting point for a follow-up pass, or 0 if none is scheduled.
	restartID WaiterID
}

// scheduleFrom schedules a scan of all waiters whose IDs are at least id. It never rewinds the current scan,
// so repeated calls cannot starve later waiters.
func (s *waiterScan) scheduleFrom(id WaiterID) {
	switch {
	case s.nextID == 0:
		s.nextID = id
	case id < s.nextID && (s.restartID == 0 || id < s.restartID):
		s.restartID = id
	}
}

// finishPass completes the current pass and starts the follow-up pass, if any.
func (s *waiterScan) finishPass() { s.nextID, s.restartID = s.restartID, 0 }

// recordHeader is embedded in every copy-on-write record. A record is writable only in the generation that
// created or cloned it. Each View increments the generation, so records visible to a view never
// change, except for their digest bookkeeping, which views do not read.
//
// Each record type also has a dirtyIndex field, which is its 1-based index in the digest's dirty list, or 0
// if it is clean. The field is declared in the outer struct to avoid padding.
type recordHeader struct {
	generation uint64
	// fingerprintInDigest is valid while dirtyIndex is 0.
	fingerprintInDigest uint64
}

// SessionID identifies a session within an epoch. IDs start at 1 and are never reused.
type SessionID uint64

// OwnerID identifies an owner within a session. It is chosen by the client and must be nonzero.
type OwnerID uint64

// WaiterID identifies a queued request within an epoch. IDs start at 1.
type WaiterID uint64

// Token is a fencing token. Tokens are nonzero, increase with every grant in the cluster, and are never reused.
type Token uint64

// LogTime is the highest entry timestamp applied so far, in nanoseconds. It never decreases, and it
// does not advance while there is no leader.
type LogTime = logtime.Time

// Position identifies an event by its Raft index and its 1-based number within that entry. The zero
// Position sorts before all others.
type Position struct {
	Index   uint64
	Ordinal uint32
}

// Compare returns -1, 0 or +1 if p is before, at or after q.
func (p Position) Compare(q Position) int {
	switch {
	case p.Index < q.Index || p.Index == q.Index && p.Ordinal < q.Ordinal:
		return -1
	case p == q:
		return 0
	default:
		return 1
	}
}

// String formats a position as index.n.
func (p Position) String() string { return fmt.Sprintf("%d.%d", p.Index, p.Ordinal) }

// Mode is a lock mode.
type Mode = mode.Mode

const (
	// IntentShared (IS) signals the intent to acquire shared locks on descendants.
	IntentShared = mode.IntentShared
	// IntentExclusive (IX) signals the intent to acquire exclusive locks on descendants.
	IntentExclusive = mode.IntentExclusive
	// SharedIntentExclusive (SIX) combines Shared and IntentExclusive.
	SharedIntentExclusive = mode.SharedIntentExclusive
	// Shared (S) allows other shared holders.
	Shared = mode.Shared
	// Exclusive (X) allows no other holders.
	Exclusive = mode.Exclusive
)

// ClusterVersion gates changes to engine behavior. During a rolling upgrade, nodes running different
// releases must apply the log identically, so new behavior and new commands are enabled only at the
// version that introduces them. A cluster starts at version 0, and the leader raises the version
// through the log once all members support it. A restore also raises it; see StartEpoch. The version never decreases.
type ClusterVersion uint32

// Version 1, which release 0.2.0 supports, behaves like version 0.
const (
	// ClusterVersionRestoreTime, from release 0.3.0, adds the restore time to the state, and the RaiseRestoreTime command.
	ClusterVersionRestoreTime ClusterVersion = 2
	// MaxClusterVersion is the highest cluster version that this binary supports.
	MaxClusterVersion = ClusterVersionRestoreTime
)

// RaiseClusterVersion raises the cluster version to at least Version.
//
//lockstep:command 22
type RaiseClusterVersion struct {
	Term    uint64
	Version ClusterVersion
}

// ClusterVersion returns the current cluster version.
func (st *state) ClusterVersion() ClusterVersion { return st.clusterVersion }

func (e *Engine) raiseClusterVersion(c *RaiseClusterVersion) Result {
	if c.Term != e.appliedTerm {
		return e.rejectStaleTerm()
	}
	e.clusterVersion = max(e.clusterVersion, c.Version)
	return &Done{Position: e.position()}
}
