package engine

// Batch is the content of one Raft entry: commands, and the log time at which the batch was closed.
type Batch struct {
	Time     LogTime
	Commands []Command
}

// Entry is a committed batch with its place in the log.
type Entry struct {
	Index uint64
	Term  uint64
	Batch
}

// Outcome is the result of applying an entry.
type Outcome struct {
	// Results holds one answer for each command of the entry, in order. The engine keeps the
	// answers for retries, so callers must not change them.
	Results []Result
	// Events are in order of Position. They are valid until the next entry is applied; copy an
	// event to keep it longer.
	Events []Event
	// Runs holds the changes of run records, in order.
	Runs []RunChange
}
