package engine

import (
	"slices"
	"strings"
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/queue"
)

// waiter is a waiting request, or a new one that is being examined. A queued waiter never changes,
// except for fields that only the engine uses.
type waiter struct {
	id       WaiterID
	key      queue.Key
	session  SessionID
	owner    OwnerID
	sequence uint64
	// wants holds the requested locks by path.
	requested []LockRequest
	since     Position
	sinceTime LogTime
	deadline  LogTime
	hold      time.Duration
	delay     time.Duration
	// persistent is set if the grants are to outlive the session.
	persistent bool
	// parked is set if the request would have been granted but for a drain.
	parked   bool
	priority uint32
	// source may be nil. A conversion has none.
	source *Source
	// age is the age of the owner; older owners have smaller numbers. See ageOf.
	age uint64
	// convert is the token of the grant whose mode the request changes; 0 if it asks for new
	// grants.
	convert Token
	// from is the current mode of that grant.
	from Mode

	// places follow from wants and rules.
	places []place
	// sum is the request's fingerprint in the digest.
	sum uint64
	// stuck is a place that blocks the request; see type stuck.
	stuck place
	// class is the request's class at that place.
	class class
	// inside counts the owner's grants at or below each of the places. They do not block the
	// request.
	inside int
	// visit is the number of the last walk through the wait-for graph that visited the request, and
	// node its index in that graph.
	visit uint64
	node  int32
}

// path returns the first requested lock.
func (w *waiter) path() string { return w.requested[0].Path }

// mode returns the mode requested for the first lock.
func (w *waiter) mode() Mode { return w.requested[0].Mode }

// owns reports whether a grant belongs to the owner of the request.
func (w *waiter) owns(g *grant) bool { return g.session == w.session && g.owner == w.owner }

// wanted returns what the request wants at a path, or nil if it is queued there only because of
// another lock.
func (w *waiter) wanted(path string) *LockRequest {
	for i := range w.requested {
		if w.requested[i].Path == path {
			return &w.requested[i]
		}
	}
	return nil
}

// standsAt returns the index of the request's place at a path.
func (w *waiter) standsAt(path string) (int, bool) {
	return slices.BinarySearchFunc(w.places, path, func(p place, path string) int { return strings.Compare(p.path, path) })
}

// info converts a waiter to its exported form, as the queue at one of its places shows it. ahead counts the requests before it there.
// A place above the requested locks shows the first lock below it.
func (w *waiter) info(path string, ahead int) Waiter {
	i := slices.IndexFunc(w.requested, func(r LockRequest) bool { return lockpath.Contains(path, r.Path) })
	want := &w.requested[i]
	info := Waiter{
		ID: w.id, Path: want.Path, Session: w.session, Owner: w.owner, Mode: want.Mode, Sequence: w.sequence,
		Permits: want.Permits, Of: want.Of,
		Since: w.since, SinceTime: w.sinceTime, Deadline: w.deadline, Priority: w.priority, Ahead: uint32(ahead), Converts: w.convert,
	}
	if len(w.requested) > 1 {
		info.And = slices.Concat(w.requested[:i], w.requested[i+1:])
	}
	return info
}
