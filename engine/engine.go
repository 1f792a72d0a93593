package engine

import (
	"cmp"
	"errors"
	"fmt"

	"lockstep/engine/cow"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// Engine is the lock state machine. It is not safe for concurrent use, but its Views are.
type Engine struct {
	// The engine's own methods change locks and sessions. They build on these three layers.
	lockReader
	applyContext
	usageTracker

	// Each of these parts owns its indexes, and cannot change locks or sessions.
	recordStore      keyedRecordStore
	rateLimiter      rateLimiter
	runStore         runStore
	receiptStore     requestReceiptStore
	deadlockDetector deadlockDetector
	digest           stateDigest

	// Indexes derived from the state. Restore rebuilds them, and views do not use them.
	sessionsBySecret map[[32]byte]SessionID
	leasesBySecret   map[[32]byte]SessionID
	deadlines        cow.Tree[deadlineKey, deadlineItem]
	// endingSessions holds the ended sessions that are still being cleaned up.
	endingSessions cow.Tree[SessionID, struct{}]
	// grantableWaiters holds the waiters that can be granted, in queue order. It may be incomplete, but
	// always includes the first grantable waiter for each lock.
	grantableWaiters cow.Tree[queue.Key, *waiter]

	// changedLockPaths lists the modified locks that grantUnblockedWaiters has not processed yet.
	changedLockPaths []string
	// possiblyEmptyLeases lists the leases that have lost a grant or waiter since endEmptyLeases last ran.
	possiblyEmptyLeases []SessionID

	// workLimits limits the work done per entry. Tests lower it.
	workLimits perEntryWorkLimits
	buffers    scratchBuffers
	recordPool recordPool
}

// scratchBuffers holds memory that is reused to avoid allocations. The function that fills a buffer passes it
// on as an argument or result, so no function reads what another has left here.
type scratchBuffers struct {
	// candidateWaiter is the request being evaluated. It is copied if it has to wait.
	candidateWaiter  waiter
	leaseAsAcquire   Acquire
	normalizedLease  AcquireLease
	lockAndAncestors []*lock
	reblockedWaiters []reblockedWaiter
	reevaluatedPaths []string
	encodedBytes     []byte
}

// perEntryWorkLimits holds the per-entry work limits. See SearchStepsPerEntry and WorkPerEntry.
type perEntryWorkLimits struct{ searchSteps, workUnits int }

// New returns an empty engine. It panics if cfg is invalid, so callers should validate it first.
func New(cfg Config) *Engine {
	if err := cfg.Validate(); err != nil {
		panicOnBug("New: %v", err)
	}
	return newEngine(newState(cfg.Epoch, cfg.Limits))
}

func newEngine(st state) *Engine {
	e := &Engine{
		lockReader:   lockReader{state: st},
		applyContext: applyContext{searchStepsByPrincipal: make(map[string]int)},
		usageTracker: usageTracker{byPrincipal: make(map[string]*principalUsage)},
		recordStore: keyedRecordStore{
			expiryIndex:       cow.New[recordExpiryKey, struct{}](recordExpiryKey.compare),
			activeRunsByToken: make(map[Token]RecordKey),
		},
		receiptStore: requestReceiptStore{sequenceByHash: make(map[[32]byte]uint64)},
		deadlockDetector: deadlockDetector{
			waitersHoldingLocks: cow.New[WaiterID, *waiter](cmp.Compare[WaiterID]),
			pendingCheckOrder:   cow.New[pendingCheckOrderKey, struct{}](pendingCheckOrderKey.compare),
		},
		sessionsBySecret: make(map[[32]byte]SessionID),
		leasesBySecret:   make(map[[32]byte]SessionID),
		deadlines:        cow.New[deadlineKey, deadlineItem](deadlineKey.compare),
		endingSessions:   cow.New[SessionID, struct{}](cmp.Compare[SessionID]),
		grantableWaiters: cow.New[queue.Key, *waiter](queue.Key.Compare),
		workLimits:       perEntryWorkLimits{searchSteps: SearchStepsPerEntry, workUnits: int(cmp.Or(st.limits.WorkPerEntry, WorkPerEntry))},
	}
	e.wireComponents()
	return e
}

func (e *Engine) wireComponents() {
	e.replicatedState = &e.state
	deps := storeDeps{state: &e.state, applyCtx: &e.applyContext, usage: &e.usageTracker, digest: &e.digest}
	e.recordStore.storeDeps = deps
	e.receiptStore.storeDeps = deps
	e.rateLimiter.keyedRecordStore = &e.recordStore
	e.runStore = runStore{keyedRecordStore: &e.recordStore, reader: &e.lockReader}
	e.deadlockDetector.lockReader, e.deadlockDetector.digest = &e.lockReader, &e.digest
}

// storeDeps holds what a store needs to keep records in the state, charge for them and build responses.
type storeDeps struct {
	*state
	applyCtx *applyContext
	usage    *usageTracker
	digest   *stateDigest
}

// Apply applies a committed entry. It first fires up to Limits.DeadlinesPerEntry deadlines and removes up to
// Limits.CleanupsPerEntry grants and waiters from ended sessions. It then executes the commands in order.
//
// Apply panics if entries arrive out of order, because continuing would corrupt the replica. The
// contents of a batch returned by DecodeBatch never cause a panic.
func (e *Engine) Apply(entry Entry) ApplyResult {
	if entry.Index <= e.appliedIndex || entry.Term < e.appliedTerm || entry.Time > MaxLogTime {
		panicOnBug("entry %d of term %d at %d applied after entry %d of term %d at %d",
			entry.Index, entry.Term, entry.Time, e.appliedIndex, e.appliedTerm, e.logTime)
	}
	e.appliedIndex, e.appliedTerm = entry.Index, entry.Term
	if entry.Time < e.logTime {
		testprobe.Reached(testprobe.EngineLogTimeClamped)
	}
	before := e.logTime
	e.logTime = max(e.logTime, entry.Time)
	e.reset(len(entry.Commands), e.workLimits.workUnits)
	e.searchStepsLeft = e.workLimits.searchSteps

	e.runDeferredWork(before)
	var results []Result
	e.runApplyPhase(func() { results = e.executeCommands(entry.Commands) })

	e.digest.rehashIfTooDirty()
	return ApplyResult{Results: results, Events: e.events, RunChanges: e.jobRunChanges}
}

// runDeferredWork processes expired deadlines and work deferred from earlier entries. previousTime is the previous
// entry's log time.
func (e *Engine) runDeferredWork(previousTime LogTime) {
	e.expireDrain()
	e.runApplyPhase(e.grantUnblockedWaiters)
	e.runApplyPhase(e.processDeadlines)
	e.runApplyPhase(e.continueSessionCleanup)
	e.runApplyPhase(func() { e.continueRequeue(previousTime) })
	if e.acl != nil && e.acl.permissionRecheckScan.nextID != 0 {
		e.runApplyPhase(e.recheckPermissions)
	}
	e.runDeferredDeadlockChecks(previousTime) // has a separate search budget
	e.endEmptyLeases()
	e.receiptStore.expireReceipts()
	e.rateLimiter.expireRateReceipts()
	e.expireKeyedRecords()
}

// runApplyPhase runs one phase of Apply. Each phase is guaranteed at least an eighth of the entry's work
// budget, so that earlier phases cannot starve later ones.
func (e *Engine) runApplyPhase(run func()) {
	e.workBudget = max(e.workBudget, e.workLimits.workUnits/8)
	run()
}

func (e *Engine) executeCommands(commands []Command) []Result {
	results := make([]Result, len(commands))
	for i, c := range commands {
		e.commandIndex = uint32(i + 1)
		results[i] = e.executeCommand(c)
		e.endEmptyLeases()
	}
	e.commandIndex = 0
	return results
}

// AdvanceIndex advances the index past an entry that is not a batch, such as a Raft configuration.
func (e *Engine) AdvanceIndex(index uint64) { e.appliedIndex = max(e.appliedIndex, index) }

func (e *Engine) executeCommand(c Command) Result {
	if rejection := ValidateCommand(c); rejection != nil {
		rejection.Position = e.position()
		return rejection
	}
	if c.header() == nil {
		return e.dispatchSessionless(c)
	}
	return e.executeExactlyOnce(c)
}

// panicOnBug panics on an internal inconsistency, since the state can no longer be trusted.
func panicOnBug(format string, args ...any) {
	panic("engine: bug: " + fmt.Sprintf(format, args...))
}

// Batch is the payload of one Raft entry. It holds the commands and the log time assigned by the leader.
type Batch struct {
	Time     LogTime
	Commands []Command
}

// Entry is a committed batch with its Raft index and term.
type Entry struct {
	Index uint64
	Term  uint64
	Batch
}

// ApplyResult is the result of applying an entry.
type ApplyResult struct {
	// Results holds one response per command, in order. Callers must not modify them, because the engine
	// caches them for retries.
	Results []Result
	// Events is sorted by Position. The slice is reused by the next Apply, so callers must copy any
	// events that they retain.
	Events []Event
	// RunChanges lists the changes to run records, in order.
	RunChanges []RunChange
}

// applyContext holds the output and the remaining work budgets of the entry being applied. It also builds
// rejections, because they include the current position.
type applyContext struct {
	replicatedState *state
	events          []Event
	jobRunChanges   []RunChange
	// commandIndex is the 1-based index of the current command, or 0 before the first.
	commandIndex uint32
	// cleanupBudget and workBudget are what is left of Limits.CleanupsPerEntry and WorkPerEntry.
	cleanupBudget uint32
	workBudget    int
	// searchStepsByPrincipal is the number of search steps that each principal has used in this entry.
	searchStepsByPrincipal map[string]int
}

// maxReusedEvents is the largest event buffer that is reused between entries. Only entries that end a
// very large number of grants or waits need more.
const maxReusedEvents = 1024

func (tx *applyContext) reset(commands, workBudget int) {
	if cap(tx.events) < commands+1 || cap(tx.events) > maxReusedEvents {
		tx.events = make([]Event, 0, commands+1)
	}
	clear(tx.searchStepsByPrincipal)
	*tx = applyContext{
		replicatedState: tx.replicatedState, events: tx.events[:0], cleanupBudget: tx.replicatedState.limits.CleanupsPerEntry,
		workBudget: workBudget, searchStepsByPrincipal: tx.searchStepsByPrincipal,
	}
}

func (tx *applyContext) emitEvent(ev Event) Position {
	ev.Position = Position{Index: tx.replicatedState.appliedIndex, Ordinal: uint32(len(tx.events) + 1)}
	ev.Time, ev.Command = tx.replicatedState.logTime, tx.commandIndex
	tx.events = append(tx.events, ev)
	return ev.Position
}

// position returns the position of the most recent event. A client receives all of its events up to a
// response's position before it receives that response.
func (tx *applyContext) position() Position {
	return Position{Index: tx.replicatedState.appliedIndex, Ordinal: uint32(len(tx.events))}
}

// Config configures an engine.
type Config struct {
	// Epoch is the cluster epoch, starting at 1. If it is 0, Restore uses the snapshot's epoch.
	Epoch uint64
	// Limits must be identical on all replicas. If it is zero, Restore uses the snapshot's limits.
	Limits Limits
}

// DefaultConfig returns a Config with the default limits.
func DefaultConfig(epoch uint64) Config {
	return Config{Epoch: epoch, Limits: DefaultLimits()}
}

// Validate returns a wrapped ErrInvalidConfig that names the first invalid field.
func (c Config) Validate() error {
	if c.Epoch == 0 {
		return fmt.Errorf("%w: epoch must be at least 1", ErrInvalidConfig)
	}
	return c.Limits.Validate()
}

// Counts holds the number of objects of each kind in the state.
type Counts struct {
	Sessions uint64
	Leases   uint64
	// Locks counts locks that are held, waited for, under a lock delay, or have a value.
	Locks uint64
	// LockRecords also counts the ancestors of those locks. Limits.Locks applies to this number.
	LockRecords uint64
	Grants      uint64
	Waiters     uint64
	// Values counts the locks that have a value.
	Values uint64
	// These fields count the rate limiters, cached rate limit responses, queued rate limit requests and
	// run records.
	Limiters, RateReceipts, RateWaiters, Runs uint64
}

var (
	// ErrNewerVersion is returned by DecodeBatch and Restore for data written by a newer release. The node
	// must stop because it cannot apply the log.
	ErrNewerVersion = errors.New("engine: written by a newer version: upgrade this node")

	// ErrCorrupt is returned by DecodeBatch and Restore for malformed data. The node must stop because
	// its log or snapshot is damaged.
	ErrCorrupt = errors.New("engine: corrupt data")

	// ErrEpochMismatch is returned by Restore if the snapshot's epoch differs from the configured one, and by
	// StartEpoch if the new epoch is out of range.
	ErrEpochMismatch = errors.New("engine: epoch mismatch")

	// ErrLimitsMismatch is returned by Restore if the snapshot was written under limits that differ from
	// the configured ones. Replicas with different limits would diverge.
	ErrLimitsMismatch = errors.New("engine: snapshot written with different limits")

	// ErrInvalidConfig is returned by Config.Validate, wrapped with the name of the field.
	ErrInvalidConfig = errors.New("engine: invalid configuration")

	// ErrInvariantViolated is returned by Engine.CheckInvariants, wrapped with the invariant's name and the
	// values that violate it.
	ErrInvariantViolated = errors.New("engine: invariant violated")
)

// newFormatVersionError returns the error for an unsupported batch or snapshot version.
func newFormatVersionError(what string, got, want byte) error {
	return fmt.Errorf("%w (%s format %d; this binary supports %d)", ErrNewerVersion, what, got, want)
}
