// Package logpos defines the internal representation of client.Position. Only packages in this module
// can convert one to a [Position], so it remains opaque to users.
package logpos

import (
	"cmp"
	"errors"
)

// ErrOldEpoch is wrapped by the error for a node that is running in an earlier epoch than its cluster.
var ErrOldEpoch = errors.New("its data is from before a restore or recovery")

// Position identifies an event by its log index and its 1-based number within that entry.
type Position struct {
	index       uint64
	eventNumber uint32
	logID       LogID
}

// LogID identifies the log that a position belongs to.
type LogID struct {
	// Cluster is the cluster's name. It is empty outside a federation.
	Cluster string
	// Epoch is the cluster's epoch, or 0 if it has never been restored. A restored cluster reuses the
	// indexes that were written after the backup.
	Epoch uint64
}

// NewPosition returns the position of event n at a log index.
func NewPosition(index uint64, n uint32) Position { return Position{index: index, eventNumber: n} }

// WithLogID returns a copy of p for the given log.
func (p Position) WithLogID(log LogID) Position { return Position{p.index, p.eventNumber, log} }

// LogID returns the ID set by WithLogID.
func (p Position) LogID() LogID { return p.logID }

// Index returns the index in the log.
func (p Position) Index() uint64 { return p.index }

// Ordinal returns the event's 1-based number within its log entry.
func (p Position) Ordinal() uint32 { return p.eventNumber }

// Compare returns -1, 0 or +1 if p is before, equal to or after q.
func (p Position) Compare(q Position) int {
	if c := cmp.Compare(p.index, q.index); c != 0 {
		return c
	}
	return cmp.Compare(p.eventNumber, q.eventNumber)
}
