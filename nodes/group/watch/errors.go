package watch

import (
	"errors"

	"lockstep/engine"
)

// ErrGap means that the history dropped the requested events before they were read, because the
// reader is too slow.
var ErrGap = errors.New("watch: the events asked for are no longer kept")

// errReplaced ends a stream after its client has reopened it.
var errReplaced = errors.New("watch: replaced by a newer stream with the same streamId")

// errBug ends a stream after a bug has kept the node from answering a request on it.
var errBug = errors.New("watch: internal error")

// errStopped ends a stream together with its connection.
var errStopped = errors.New("watch: the connection has ended")

// errNoData means that this node has not copied the cluster's data yet, or was started and has not found a leader. A listing
// would show no locks, or old ones.
var errNoData = errors.New("watch: this node has no data yet: try again")

// HistoryGoneError is returned for a resume position before the oldest kept event.
type HistoryGoneError struct {
	// Oldest is the oldest position from which a watch can resume.
	Oldest engine.Position
}

// Error returns a message that names the oldest position.
func (e *HistoryGoneError) Error() string {
	return "watch: events are only kept after " + e.Oldest.String() + ": start over with a listing"
}
