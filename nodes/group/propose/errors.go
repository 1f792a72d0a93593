package propose

import "errors"

var (
	// ErrNotProposed means that the command was definitely not added to the log, because leadership was lost
	// first or Raft rejected it.
	ErrNotProposed = errors.New("propose: leadership lost")
	// ErrUnknownOutcome means that a command may or may not take effect, now or later.
	ErrUnknownOutcome = errors.New("propose: outcome unknown")
	// ErrQueueFull is returned by Submit when the queue is full.
	ErrQueueFull = errors.New("propose: command queue is full")
)
