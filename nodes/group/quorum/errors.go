package quorum

import "errors"

var (
	// ErrOver means that the term has changed: this node must no longer speak as its leader.
	ErrOver = errors.New("quorum: the leadership is over")
	// ErrNoQuorum means that no majority of the voters confirmed the term in time.
	ErrNoQuorum = errors.New("quorum: no majority of the voters answers")
	// ErrFull means that too many requests are waiting for a quorum check.
	ErrFull = errors.New("quorum: too many requests are waiting")
)
