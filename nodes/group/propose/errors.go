package propose

import "errors"

var (
	// ErrOver means that a command is certainly not in the log: the leadership ended before the
	// command reached Raft, or Raft rejected it.
	ErrOver = errors.New("propose: leadership lost")
	// ErrUnknown means that a command may or may not take effect, now or later.
	ErrUnknown = errors.New("propose: outcome unknown")
	// ErrFull is returned by Submit when the queue is full.
	ErrFull = errors.New("propose: too many commands are waiting")
)
