package client

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/probe"
)

// eventOrder tracks how far a session knows its own history: events arrive on a stream, and the state
// can be fetched as a whole. Guarded by Session.mu.
type eventOrder struct {
	// seen is the position up to which all events have been processed. told is the highest position
	// of an answer since the session was synced; all events before it have arrived. stateAt is the
	// position of the state that was fetched last.
	seen, told, stateAt Position
	// synced is set while no event can have been missed since the session was bound.
	synced bool
	// fetching is set while the state is fetched, again if it must be fetched once more after that.
	fetching, again bool
	fetchedAt       time.Time
	// heldBack holds the events that arrive while the state is fetched.
	heldBack []*lockstepv1.SessionEvents
}

// heard reports whether all events up to p have been processed.
func (o *eventOrder) heard(p Position) bool {
	return p.Compare(o.seen) <= 0 || o.synced && p.Compare(o.told) <= 0
}

// holdBack keeps events until the state has been fetched. It reports whether they must be kept.
func (o *eventOrder) holdBack(events *lockstepv1.SessionEvents) bool {
	if !o.fetching && o.synced {
		return false
	}
	if len(o.heldBack) >= MaxHeldBackPushes {
		o.heldBack, o.again = nil, true
	}
	probe.Reached(probe.ClientHeldEventsBack)
	o.heldBack = append(o.heldBack, events)
	return true
}

// next reports whether the event at position at is new, and records it.
func (o *eventOrder) next(at Position) bool {
	if at.Compare(o.seen) <= 0 {
		return false
	}
	o.seen = at
	return true
}

// adopt records that the state at a position was fetched. It returns false if later events have
// already been processed.
func (o *eventOrder) adopt(at Position) bool {
	if at.Compare(o.seen) < 0 {
		return false
	}
	o.stateAt, o.seen = at, at
	return true
}
