package engine

import (
	"cmp"
	"fmt"

	"lockstep/engine/cow"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// Engine is the lock state machine. It is not safe for concurrent use, but its Views are.
type Engine struct {
	state
	generation uint64

	// Indexes derived from the state. Restore rebuilds them, and views do not use them.
	bySecret      map[[32]byte]SessionID
	leaseBySecret map[[32]byte]SessionID
	// receiptByHash maps a secret hash to the sequence number of its entry in the receipts queue.
	receiptByHash map[[32]byte]uint64
	users         map[string]*user
	// memory is the total usage charged against Limits.Memory.
	memory int
	due    cow.Tree[dueKey, dueItem]
	// ending holds the ended sessions that are still being cleaned up.
	ending cow.Tree[SessionID, struct{}]
	// carriers holds the waiters whose owners or outer owners may be holding locks.
	carriers cow.Tree[WaiterID, *waiter]
	// checkOrder holds the pending deadlock checks in processing order.
	checkOrder cow.Tree[checkKey, struct{}]
	// expiries indexes keyed records by expiry time. running indexes active runs by grant token.
	expiries         cow.Tree[expiryKey, struct{}]
	running          map[Token]RecordKey
	rateReceiptIndex receiptIndex

	digest digest

	// budgets limits the work done per entry. Tests lower it.
	budgets budgets
	// These fields track the entry being applied. They hold its output so far, the index of the current
	// command and the remaining work budgets.
	events      []Event
	runChanges  []RunChange
	command     uint32
	freeable    uint32
	searchSteps int
	moves       int
	// stepsUsed is the number of search steps that each principal has used in this entry.
	stepsUsed map[string]int
	scratch   []byte
	// dirty lists the modified locks that settle has not processed yet.
	dirty []string
	// ready holds the waiters that can be granted, in queue order. It may be incomplete, but always
	// includes the first grantable waiter for each lock.
	ready   cow.Tree[queue.Key, *waiter]
	buffers buffers
	// visits is incremented for each traversal of the wait-for graph. Waiters are stamped with it, which
	// avoids a separate visited set.
	visits uint64
	graph  graph
	// shrunk lists the leases that have lost a grant or waiter since endEmptyLeases last ran.
	shrunk []SessionID
	// Free lists of lock and lease records.
	freeLocks  []*lock
	freeLeases []*session
	// lastFound caches recent findLock results.
	lastFound lookups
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
	return &Engine{
		state:         st,
		budgets:       budgets{searchSteps: SearchStepsPerEntry, moves: int(cmp.Or(st.limits.Moves, MovesPerEntry))},
		generation:    1,
		bySecret:      make(map[[32]byte]SessionID),
		leaseBySecret: make(map[[32]byte]SessionID),
		receiptByHash: make(map[[32]byte]uint64),
		users:         make(map[string]*user),
		stepsUsed:     make(map[string]int),
		due:           cow.New[dueKey, dueItem](dueKey.compare),
		ending:        cow.New[SessionID, struct{}](cmp.Compare[SessionID]),
		ready:         cow.New[queue.Key, *waiter](queue.Key.Compare),
		carriers:      cow.New[WaiterID, *waiter](cmp.Compare[WaiterID]),
		checkOrder:    cow.New[checkKey, struct{}](checkKey.compare),
		expiries:      cow.New[expiryKey, struct{}](expiryKey.compare),
		running:       make(map[Token]RecordKey),
	}
}

// Apply applies a committed entry. It first fires up to Limits.DuePerEntry deadlines and removes up to
// Limits.FreedPerEntry grants and waiters from ended sessions. It then executes the commands in order.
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
	if cap(e.events) < len(entry.Commands)+1 || cap(e.events) > maxEventsKept {
		e.events = make([]Event, 0, len(entry.Commands)+1)
	}
	e.events = e.events[:0]
	e.runChanges = nil
	e.freeable = e.limits.FreedPerEntry
	e.searchSteps = e.budgets.searchSteps
	e.moves = e.budgets.moves
	clear(e.stepsUsed)

	e.catchUp(before)
	var results []Result
	e.step(func() { results = e.executeAll(entry.Commands) })

	e.digest.settle(&e.scratch)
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
	e.forgetReceipts()
	e.forgetRateReceipts()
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

// maxEventsKept is the largest event buffer that is reused between entries. Only entries that end a
// very large number of grants or waits need more.
const maxEventsKept = 1024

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

// emit records an event and returns its position.
func (e *Engine) emit(ev Event) Position {
	ev.Position = Position{Index: e.index, N: uint32(len(e.events) + 1)}
	ev.Time, ev.Command = e.time, e.command
	e.events = append(e.events, ev)
	return ev.Position
}

// position returns the position of the most recent event. A client receives all of its events up to a
// response's position before it receives that response.
func (e *Engine) position() Position {
	return Position{Index: e.index, N: uint32(len(e.events))}
}

// bug panics on an internal inconsistency, since the state can no longer be trusted.
func bug(format string, args ...any) {
	panic("engine: bug: " + fmt.Sprintf(format, args...))
}
