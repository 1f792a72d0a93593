package quorum

import "errors"

var (
	// ErrOver means that the term has changed: this node must no longer speak as its leader.
	ErrOver = errors.New("quorum: leadership lost")
	// ErrNoQuorum means that no majority of the voters confirmed the term in time.
	ErrNoQuorum = errors.New("quorum: a majority of the voters is not responding")
	// ErrFull means that too many requests are waiting for a quorum check.
	ErrFull = errors.New("quorum: too many requests are waiting")
)
