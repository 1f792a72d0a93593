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
	entryState
	usageTracker

	// Each of these parts owns its indexes, and cannot change locks or sessions.
	recordStore  recordStore
	rateLimiter  rateLimiter
	runRecords   runRecords
	receiptStore receiptStore
	detector     deadlockDetector
	digest       digest

	// Indexes derived from the state. Restore rebuilds them, and views do not use them.
	bySecret      map[[32]byte]SessionID
	leaseBySecret map[[32]byte]SessionID
	due           cow.Tree[dueKey, dueItem]
	// ending holds the ended sessions that are still being cleaned up.
	ending cow.Tree[SessionID, struct{}]
	// ready holds the waiters that can be granted, in queue order. It may be incomplete, but always
	// includes the first grantable waiter for each lock.
	ready cow.Tree[queue.Key, *waiter]

	// dirty lists the modified locks that settle has not processed yet.
	dirty []string
	// shrunk lists the leases that have lost a grant or waiter since endEmptyLeases last ran.
	shrunk []SessionID

	// budgets limits the work done per entry. Tests lower it.
	budgets budgets
	buffers buffers
	pool    recordPool
}

// buffers holds memory that is reused to avoid allocations. The function that fills a buffer passes it
// on as an argument or result, so no function reads what another has left here.
type buffers struct {
	// request is the request being evaluated. It is copied if it has to wait.
	request      waiter
	leaseRequest Acquire
	compared     AcquireLease
	lockPath     []*lock
	movers       []mover
	settled      []string
	encoded      []byte
}

// budgets holds the per-entry work limits. See SearchStepsPerEntry and MovesPerEntry.
type budgets struct{ searchSteps, moves int }

// New returns an empty engine. It panics if cfg is invalid, so callers should validate it first.
func New(cfg Config) *Engine {
	if err := cfg.Validate(); err != nil {
		bug("New: %v", err)
	}
	return newEngine(newState(cfg.Epoch, cfg.Limits))
}

func newEngine(st state) *Engine {
	e := &Engine{
		lockReader:   lockReader{state: st},
		entryState:   entryState{stepsUsed: make(map[string]int)},
		usageTracker: usageTracker{users: make(map[string]*user)},
		recordStore:  recordStore{expiries: cow.New[expiryKey, struct{}](expiryKey.compare), running: make(map[Token]RecordKey)},
		receiptStore: receiptStore{receiptByHash: make(map[[32]byte]uint64)},
		detector: deadlockDetector{
			carriers:   cow.New[WaiterID, *waiter](cmp.Compare[WaiterID]),
			checkOrder: cow.New[checkKey, struct{}](checkKey.compare),
		},
		bySecret:      make(map[[32]byte]SessionID),
		leaseBySecret: make(map[[32]byte]SessionID),
		due:           cow.New[dueKey, dueItem](dueKey.compare),
		ending:        cow.New[SessionID, struct{}](cmp.Compare[SessionID]),
		ready:         cow.New[queue.Key, *waiter](queue.Key.Compare),
		budgets:       budgets{searchSteps: SearchStepsPerEntry, moves: int(cmp.Or(st.limits.WorkPerEntry, MovesPerEntry))},
	}
	e.connectParts()
	return e
}

// connectParts gives each part of the engine access to the parts that it depends on.
func (e *Engine) connectParts() {
	e.entryState.st = &e.state
	deps := storeDeps{state: &e.state, entry: &e.entryState, usage: &e.usageTracker, digest: &e.digest}
	e.recordStore.storeDeps = deps
	e.receiptStore.storeDeps = deps
	e.rateLimiter.recordStore = &e.recordStore
	e.runRecords = runRecords{recordStore: &e.recordStore, reader: &e.lockReader}
	e.detector.lockReader, e.detector.digest = &e.lockReader, &e.digest
}

// storeDeps holds what a store needs to keep records in the state, charge for them and build responses.
type storeDeps struct {
	*state
	entry  *entryState
	usage  *usageTracker
	digest *digest
}

// Apply applies a committed entry. It first fires up to Limits.DeadlinesPerEntry deadlines and removes up to
// Limits.CleanupsPerEntry grants and waiters from ended sessions. It then executes the commands in order.
//
// Apply panics if entries arrive out of order, because continuing would corrupt the replica. The
// contents of a batch returned by DecodeBatch never cause a panic.
func (e *Engine) Apply(entry Entry) Outcome {
	if entry.Index <= e.index || entry.Term < e.term || entry.Time > MaxLogTime {
		bug("entry %d of term %d at %d applied after entry %d of term %d at %d",
			entry.Index, entry.Term, entry.Time, e.index, e.term, e.time)
	}
	e.index, e.term = entry.Index, entry.Term
	if entry.Time < e.time {
		testprobe.Reached(testprobe.EngineTimeStoodStill)
	}
	before := e.time
	e.time = max(e.time, entry.Time)
	e.entryState.reset(len(entry.Commands), e.budgets.moves)
	e.searchSteps = e.budgets.searchSteps

	e.catchUp(before)
	var results []Result
	e.step(func() { results = e.executeAll(entry.Commands) })

	e.digest.settle()
	return Outcome{Results: results, Events: e.events, Runs: e.runChanges}
}

// catchUp processes expired deadlines and work deferred from earlier entries. before is the previous
// entry's log time.
func (e *Engine) catchUp(before LogTime) {
	e.lapseDrain()
	e.step(e.settle)
	e.step(e.fireDue)
	e.step(e.freePending)
	e.step(func() { e.requeueMore(before) })
	if e.acl != nil && e.acl.review.next != 0 {
		e.step(e.review)
	}
	e.searchMore(before) // has a separate search budget
	e.endEmptyLeases()
	e.receiptStore.forgetReceipts()
	e.rateLimiter.forgetRateReceipts()
	e.expireRecords()
}

// step runs one phase of Apply. Each phase is guaranteed at least an eighth of the entry's work
// budget, so that earlier phases cannot starve later ones.
func (e *Engine) step(run func()) {
	e.moves = max(e.moves, e.budgets.moves/8)
	run()
}

func (e *Engine) executeAll(commands []Command) []Result {
	results := make([]Result, len(commands))
	for i, c := range commands {
		e.command = uint32(i + 1)
		results[i] = e.execute(c)
		e.endEmptyLeases()
	}
	e.command = 0
	return results
}

// NoteIndex advances the index past an entry that is not a batch, such as a Raft configuration.
func (e *Engine) NoteIndex(index uint64) { e.index = max(e.index, index) }

func (e *Engine) execute(c Command) Result {
	if rejection := Check(c); rejection != nil {
		rejection.Position = e.position()
		return rejection
	}
	if c.header() == nil {
		return e.decide(c)
	}
	return e.request(c)
}

// bug panics on an internal inconsistency, since the state can no longer be trusted.
func bug(format string, args ...any) {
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

// Outcome is the result of applying an entry.
type Outcome struct {
	// Results holds one response per command, in order. Callers must not modify them, because the engine
	// caches them for retries.
	Results []Result
	// Events is sorted by Position. The slice is reused by the next Apply, so callers must copy any
	// events that they retain.
	Events []Event
	// Runs lists the changes to run records, in order.
	Runs []RunChange
}

// entryState holds the output and the remaining work budgets of the entry being applied. It also builds
// rejections, because they include the current position.
type entryState struct {
	st         *state
	events     []Event
	runChanges []RunChange
	// command is the 1-based index of the current command, or 0 before the first.
	command uint32
	// freeable and moves are what is left of Limits.CleanupsPerEntry and MovesPerEntry.
	freeable uint32
	moves    int
	// stepsUsed is the number of search steps that each principal has used in this entry.
	stepsUsed map[string]int
}

// maxEventsKept is the largest event buffer that is reused between entries. Only entries that end a
// very large number of grants or waits need more.
const maxEventsKept = 1024

// reset starts a new entry with the given number of commands and work budget.
func (es *entryState) reset(commands, moves int) {
	if cap(es.events) < commands+1 || cap(es.events) > maxEventsKept {
		es.events = make([]Event, 0, commands+1)
	}
	clear(es.stepsUsed)
	*es = entryState{st: es.st, events: es.events[:0], freeable: es.st.limits.CleanupsPerEntry, moves: moves, stepsUsed: es.stepsUsed}
}

// emit records an event and returns its position.
func (es *entryState) emit(ev Event) Position {
	ev.Position = Position{Index: es.st.index, Ordinal: uint32(len(es.events) + 1)}
	ev.Time, ev.Command = es.st.time, es.command
	es.events = append(es.events, ev)
	return ev.Position
}

// position returns the position of the most recent event. A client receives all of its events up to a
// response's position before it receives that response.
func (es *entryState) position() Position {
	return Position{Index: es.st.index, Ordinal: uint32(len(es.events))}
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

// Validate returns a wrapped ErrConfig that names the first invalid field.
func (c Config) Validate() error {
	if c.Epoch == 0 {
		return fmt.Errorf("%w: epoch must be at least 1", ErrConfig)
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
	// ErrVersion is returned by DecodeBatch and Restore for data written by a newer release. The node
	// must stop because it cannot apply the log.
	ErrVersion = errors.New("engine: written by a newer version: upgrade this node")

	// ErrObsolete is returned by DecodeBatch and Restore for a format that is no longer supported. The
	// node must stop because it would apply the data incorrectly.
	ErrObsolete = errors.New("engine: written by a pre-release build whose format is no longer supported: " +
		"use that build, or start a new cluster")

	// ErrCorrupt is returned by DecodeBatch and Restore for malformed data. The node must stop because
	// its log or snapshot is damaged.
	ErrCorrupt = errors.New("engine: corrupt data")

	// ErrEpoch is returned by Restore if the snapshot's epoch differs from the configured one, and by
	// Renew if the new epoch is out of range.
	ErrEpoch = errors.New("engine: epoch mismatch")

	// ErrLimits is returned by Restore if the snapshot was written under limits that differ from
	// the configured ones. Replicas with different limits would diverge.
	ErrLimits = errors.New("engine: snapshot written with different limits")

	// ErrConfig is returned by Config.Validate, wrapped with the name of the field.
	ErrConfig = errors.New("engine: invalid configuration")

	// ErrInvariant is returned by Engine.CheckInvariants, wrapped with the invariant's name and the
	// values that violate it.
	ErrInvariant = errors.New("engine: invariant violated")
)

// formatError returns the error for an unsupported batch or snapshot version.
func formatError(what string, got, want byte) error {
	err := ErrVersion
	if got < want {
		err = ErrObsolete
	}
	return fmt.Errorf("%w (%s format %d; this binary supports %d)", err, what, got, want)
}
