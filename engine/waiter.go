package engine

import (
	"slices"
	"strings"
	"time"

	"lockstep/api/lockpath"
	"lockstep/engine/mode"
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

// LockRequest is a requested lock and its mode.
type LockRequest struct {
	Path string
	Mode Mode
	// Permits is the number of permits requested, and Of is the semaphore size. Both are set only in Permit mode.
	Permits      uint32
	TotalPermits uint32
}

// place identifies a lock that a request or grant needs, and the mode that it needs there. A request has one
// place for each requested lock. If hierarchy is on, it also has one for each ancestor, in an intent mode.
type place struct {
	path string
	mode Mode
}

// places appends the places for the requested locks to dst in path order, merging places that have the
// same path.
func (st *state) places(dst []place, requested []LockRequest) []place {
	for i := range requested {
		w := &requested[i]
		if st.rulesOf(w.Path).Hierarchy {
			for above := range lockpath.Ancestors(w.Path) {
				dst = append(dst, place{above, mode.Intent(w.Mode)})
			}
		}
		dst = append(dst, place{w.Path, w.Mode})
	}
	if len(requested) == 1 {
		return dst
	}
	slices.SortStableFunc(dst, func(a, b place) int { return strings.Compare(a.path, b.path) })
	joined := dst[:0]
	for _, p := range dst {
		if last := len(joined) - 1; last >= 0 && joined[last].path == p.path {
			joined[last].mode = mode.Join(joined[last].mode, p.mode)
		} else {
			joined = append(joined, p)
		}
	}
	return joined
}

// ownerAge is the saved age of an owner that was chosen as a deadlock victim.
type ownerAge struct {
	owner OwnerID
	age   uint64
}

// ageOf returns an owner's age, a sequence number assigned when it first requests a lock. Lower
// numbers are older. A deadlock victim keeps its age until its next grant, so it eventually becomes
// the oldest and cannot starve.
func (e *Engine) ageOf(s *session, owner OwnerID) uint64 {
	if g, holds := e.anyOf(s, owner); holds {
		return g.age
	}
	for _, kept := range s.ages {
		if kept.owner == owner {
			return kept.age
		}
	}
	e.lastAge++
	return e.lastAge
}

// keepAge saves a deadlock victim's age. If the session already has AgesKept entries, the earliest is
// evicted. s must be writable.
func (s *session) keepAge(owner OwnerID, age uint64) {
	s.unshareClientState()
	s.forgetAge(owner)
	if len(s.ages) == AgesKept {
		s.ages = slices.Delete(s.ages, 0, 1)
	}
	s.ages = append(s.ages, ownerAge{owner, age})
}

// forgetAge discards an owner's saved age after it acquires a lock.
func (s *session) forgetAge(owner OwnerID) {
	if len(s.ages) == 0 {
		return // avoid writing to the shared noClientState
	}
	s.ages = slices.DeleteFunc(s.ages, func(kept ownerAge) bool { return kept.owner == owner })
}

// anyOf returns an arbitrary grant held by owner. All of an owner's grants have the same age.
func (lr *lockReader) anyOf(s *session, owner OwnerID) (*grant, bool) {
	if s.grants == 0 {
		return nil, false
	}
	for k, token := range s.ownedFrom(ownKey{owner: owner}) {
		if k.owner != owner {
			break
		}
		l, _ := lr.findLock(k.path)
		return l.holders.get(token)
	}
	return nil, false
}
