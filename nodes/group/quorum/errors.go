package quorum

import "errors"

var (
	// ErrLeadershipLost means that the term has changed and this node is no longer the leader.
	ErrLeadershipLost = errors.New("quorum: leadership lost")
	// ErrNoQuorum means that a majority of voters did not confirm the term in time.
	ErrNoQuorum = errors.New("quorum: cannot reach a majority of voters")
	// ErrQueueFull means that too many requests are waiting for a quorum check.
	ErrQueueFull = errors.New("quorum: too many requests are waiting")
)
