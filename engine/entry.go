package engine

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
	// freeable and moves are what is left of Limits.FreedPerEntry and MovesPerEntry.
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
	*es = entryState{st: es.st, events: es.events[:0], freeable: es.st.limits.FreedPerEntry, moves: moves, stepsUsed: es.stepsUsed}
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
