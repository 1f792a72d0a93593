package watch

import (
	"errors"

	"lockstep/engine"
)

// ErrEventsDropped means that the history dropped the requested events before they were read, because the
// reader is too slow.
var ErrEventsDropped = errors.New("watch: the requested events are no longer available")

var errStreamReplaced = errors.New("watch: replaced by a newer stream with the same streamId")

var errInternal = errors.New("watch: internal error")

var errConnClosed = errors.New("watch: connection closed")

// errNodeHasNoData means that the node has not replicated the cluster state yet, or has not found a leader
// since it started. A watch's initial snapshot would therefore be empty or stale.
var errNodeHasNoData = errors.New("watch: this node has no data yet; try again shortly")

// HistoryGoneError is returned if a watch tries to resume from a position that is no longer in the history.
type HistoryGoneError struct {
	// OldestPosition is the oldest position from which a watch can resume.
	OldestPosition engine.Position
}

// Error implements error.
func (e *HistoryGoneError) Error() string {
	return "watch: history is only available after position " + e.OldestPosition.String() + "; restart the watch with a listing"
}
