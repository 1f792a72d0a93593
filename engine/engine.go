package engine

import (
	"cmp"
	"fmt"

	"lockstep/engine/cow"
	"lockstep/engine/queue"
	"lockstep/internal/testprobe"
)

// Engine is the lock state machine of one partition. It is not safe for concurrent use; its Views
// are.
type Engine struct {
	state
	generation uint64

	// Indexes. They follow from the state and are rebuilt by Restore. Only the engine uses them,
	// never a view.
	bySecret      map[[32]byte]SessionID
	leaseBySecret map[[32]byte]SessionID
	// receiptByHash finds the receipts by their hashes.
	receiptByHash map[[32]byte]uint64
	users         map[string]*user
	// memory is what all users take of Limits.Memory.
	memory int
	due    cow.Tree[dueKey, dueItem]
	// ending holds the ended sessions whose grants and waiters are not all freed yet.
	ending cow.Tree[SessionID, struct{}]
	// carriers holds the waiting requests whose owners, or outer owners, may hold something.
	carriers cow.Tree[WaiterID, *waiter]
	// checkOrder holds the pending checks in the order in which they are examined.
	checkOrder cow.Tree[checkKey, struct{}]
	// expiries holds the keyed records that expire, and running the running runs by their grants.
	expiries         cow.Tree[expiryKey, struct{}]
	running          map[Token]RecordKey
	rateReceiptIndex receiptIndex

	digest digest

	// budgets bound the work of an entry. Tests use smaller ones.
	budgets budgets
	// Events of the current entry, the number of the command being executed, and what remains of the
	// entry's budgets.
	events      []Event
	runChanges  []RunChange
	command     uint32
	freeable    uint32
	searchSteps int
	moves       int
	// stepsUsed holds the search steps that the requests of each principal have spent.
	stepsUsed map[string]int
	scratch   []byte
	// newcomer is the request being examined, and reached holds the records of its places. dirty
	// holds the paths of locks with a change that settle has not processed. movers holds the
	// requests that are now stuck at another place.
	newcomer waiter
	reached  []*lock
	dirty    []string
	movers   []mover
	// changed holds the locks that settle has processed. ready holds grantable requests by key: at
	// least the first of each lock.
	changed []string
	ready   cow.Tree[queue.Key, *waiter]
	// visits counts the walks through the wait-for graph. Each walk marks the waiters that it
	// visits with this number, which saves a map.
	visits uint64
	graph  graph
	// shrunk holds the leases that have lost a grant or their wait since the last call of endEmptyLeases.
	shrunk []SessionID
	// freeLocks holds empty lock records for reuse, and freeLeases those of leases.
	freeLocks  []*lock
	freeLeases []*session
	// leasing and compared are reusable buffers for the commands that an AcquireLease leads to.
	leasing  Acquire
	compared AcquireLease
	// lastFound caches the last lookups in the tree of locks; see findLock.
	lastFound lookups
}

// budgets holds the number of search steps and moves that an entry may spend.
type budgets struct{ searchSteps, moves int }

// New returns an engine without sessions or locks. It panics if the Config is invalid, because a
// program must validate its configuration first.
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

// Apply applies a committed entry. No other method changes the state. Apply first fires due
// deadlines, at most Limits.DuePerEntry. Then it frees grants and waiters of ended sessions, at
// most Limits.FreedPerEntry. Then it executes the commands in order.
//
// Entries must arrive in log order. Otherwise Apply panics, because the caller has a bug and
// continuing would corrupt the replica. Apply never panics because of the contents of a batch that
// DecodeBatch returned.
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

// catchUp does the work that time or earlier entries have left. before is the log time of the previous entry.
func (e *Engine) catchUp(before LogTime) {
	e.lapseDrain()
	e.step(e.settle)
	e.step(e.fireDue)
	e.step(e.freePending)
	e.step(func() { e.requeueMore(before) })
	if e.acl != nil && e.acl.review.next != 0 {
		e.step(e.review)
	}
	e.searchMore(before) // it has budgets of search steps of its own
	e.endEmptyLeases()
	e.forgetReceipts()
	e.forgetRateReceipts()
	e.expireRecords()
}

// step runs one step of an entry. The step has the moves that the steps before it have left, and at least an eighth of the
// budget. So no step can starve another, and none needs to know the others.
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

// maxEventsKept is the capacity of the event buffer that is reused. It suffices for all entries
// except those that end thousands of grants or waits at once.
const maxEventsKept = 1024

// NoteIndex advances the index past an entry that is not a batch, such as a Raft configuration.
func (e *Engine) NoteIndex(index uint64) { e.index = max(e.index, index) }

// execute executes one command.
func (e *Engine) execute(c Command) Result {
	if rejection := Check(c, e.limits); rejection != nil {
		rejection.Position = e.position()
		return rejection
	}
	if c.header() == nil {
		return e.decide(c)
	}
	return e.request(c)
}

// emit records an event at the next position of the entry.
func (e *Engine) emit(ev Event) Position {
	ev.Position = Position{Index: e.index, N: uint32(len(e.events) + 1)}
	ev.Time, ev.Command = e.time, e.command
	e.events = append(e.events, ev)
	return ev.Position
}

// position returns the position of the last event. Before a client gets a response, it is told of
// all its events up to the response's position.
func (e *Engine) position() Position {
	return Position{Index: e.index, N: uint32(len(e.events))}
}

// bug panics, because the state can no longer be trusted.
func bug(format string, args ...any) {
	panic("engine: bug: " + fmt.Sprintf(format, args...))
}
