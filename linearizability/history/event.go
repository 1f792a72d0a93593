package history

import "time"

// Event is the content of one line: one of the structs of this package that are named after the
// kinds. The set is closed. Events contain no pointers, are recorded by value and never modified
// afterwards; their slices belong to the history.
type Event interface {
	Kind() Kind
	// String describes the event in words. All programs use this description.
	String() string
}

// Line is an event with its position in the run.
type Line struct {
	// Seq numbers the lines from 1 without gaps. It defines the order of the run.
	Seq uint64
	// At is the true time since the run began. It never runs backwards.
	At time.Duration
	// Cluster is the cluster of a federation whose sessions, tokens and positions the event names. It is empty for other events.
	Cluster string
	Event
}
