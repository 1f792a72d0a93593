package engine

import (
	"slices"
	"strings"
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/queue"
)

// waiter is a queued request, or a new request being evaluated. Once queued, it is immutable except
// for fields that views do not read. The invariants apply only to queued requests.
//
// Invariant: an eligible waiter that is not parked is blocked, unless Engine.ready has work left
// (noWaiterForgotten).
type waiter struct {
	// Invariant: 0 < id <= state.lastWaiter (waitersOfTheLiving).
	id WaiterID
	// Invariant: key.Waiter equals id, and key.Front is set exactly for conversions
	// (waitersInTheirQueues).
	key queue.Key
	// Invariant: the session exists (waitersOfTheLiving). It indexes the waiter by ID, owner and
	// sequence number, so an owner has at most one (sessionsOwnWhatTheyHold).
	session  SessionID
	owner    OwnerID
	sequence uint64
	// requested holds the requested locks in path order.
	requested []LockRequest
	since     Position
	sinceTime LogTime
	// Invariant: deadline is 0, or is at least sinceTime (waitersOfTheLiving) and in Engine.due
	// (waitDeadlineIndexed).
	deadline LogTime
	hold     time.Duration
	delay    time.Duration
	// persistent is set if the grants should outlive the session.
	persistent bool
	// parked is set if only a drain is preventing the request from being granted.
	//
	// Invariant: it is set only during a drain, or until requeueing finishes after one
	// (waitersFollowRoutes).
	parked   bool
	priority uint32
	// source identifies the caller's job or trace, if any. It is always nil for conversions.
	source *Source
	// age is the owner's age. Lower numbers are older. See ageOf.
	//
	// Invariant: 0 < age <= state.lastAge (waiterNotFromTheFuture).
	age uint64
	// convert is the token of the grant being converted, or 0 for a new acquisition.
	convert Token
	// from is the current mode of the grant being converted.
	//
	// Invariant: the converted grant exists, belongs to the same owner and has this mode, which does not
	// cover the requested one (conversionsOfHolders).
	from Mode

	// places lists every lock that the request queues on, including ancestors if hierarchy is on.
	//
	// Invariant: it follows from the requested locks and the current rules, and the waiter is in the
	// queue of each of these locks (waitersInTheirQueues).
	places []place
	// sum is the request's fingerprint in the digest.
	sum uint64
	// stuck is one of the locks that is blocking the request.
	//
	// Invariant: it is one of the waiter's places, and that lock's index lists the waiter under its
	// class. The lock still blocks an eligible waiter that is not parked, unless Engine.ready has work
	// left (waitersInTheirQueues).
	stuck place
	// class determines which group the request belongs to in the blocking lock's index.
	class class
	// inside counts the owner's grants at or below the locks that the request queues on. These grants do
	// not block the request.
	//
	// Invariant: it equals a recount by insideOf (waitersInTheirQueues).
	inside int
	// visit identifies the last graph traversal that reached this waiter, and node is its index in that graph.
	visit uint64
	node  int32
}

// path returns the first requested lock.
func (w *waiter) path() string { return w.requested[0].Path }

// mode returns the mode requested for the first lock.
func (w *waiter) mode() Mode { return w.requested[0].Mode }

// owns reports whether a grant belongs to the owner of the request.
func (w *waiter) owns(g *grant) bool { return g.session == w.session && g.owner == w.owner }

// wanted returns the LockRequest for path, or nil if w did not request that exact lock.
func (w *waiter) wanted(path string) *LockRequest {
	for i := range w.requested {
		if w.requested[i].Path == path {
			return &w.requested[i]
		}
	}
	return nil
}

// standsAt returns the index of path in w.places and reports whether it was found.
func (w *waiter) standsAt(path string) (int, bool) {
	return slices.BinarySearchFunc(w.places, path, func(p place, path string) int { return strings.Compare(p.path, path) })
}

// info returns the exported form of w as seen from the queue at path. ahead is the number of earlier
// requests there. If path is an ancestor, the result describes the first requested lock below it.
func (w *waiter) info(path string, ahead int) Waiter {
	i := slices.IndexFunc(w.requested, func(r LockRequest) bool { return lockpath.Contains(path, r.Path) })
	want := &w.requested[i]
	info := Waiter{
		ID: w.id, Path: want.Path, Session: w.session, Owner: w.owner, Mode: want.Mode, Sequence: w.sequence,
		Permits: want.Permits, TotalPermits: want.TotalPermits,
		QueuedPosition: w.since, QueuedAt: w.sinceTime, Deadline: w.deadline, Priority: w.priority,
		WaitersAhead: uint32(ahead), ConvertingToken: w.convert,
	}
	if len(w.requested) > 1 {
		info.AdditionalLocks = slices.Concat(w.requested[:i], w.requested[i+1:])
	}
	return info
}
