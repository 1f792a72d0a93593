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
// Invariant: an eligible waiter that is not parked is blocked, unless Engine.grantableWaiters has work left
// (checkNoGrantableWaiter).
type waiter struct {
	// Invariant: 0 < id <= state.lastWaiterID (checkWaiterSession).
	id WaiterID
	// Invariant: it contains id, and sorts first exactly for conversions
	// (checkWaiterQueued).
	queueKey queue.Key
	// Invariant: the session exists (checkWaiterSession). It indexes the waiter by ID, owner and
	// sequence number, so an owner has at most one (checkSessionIndex).
	session  SessionID
	owner    OwnerID
	sequence uint64
	// requestedLocks holds the requested locks in path order.
	requestedLocks []LockRequest
	queuedPosition Position
	queuedAt       LogTime
	// Invariant: deadline is 0, or is at least queuedAt (checkWaiterSession) and in Engine.deadlines
	// (checkWaitDeadlineIndexed).
	deadline  LogTime
	holdLimit time.Duration
	lockDelay time.Duration
	// persistent is set if the grants should outlive the session.
	persistent bool
	// parkedByDrain is set if only a drain is preventing the request from being granted.
	//
	// Invariant: it is set only during a drain, or until requeueing finishes after one
	// (checkWaiterRoutes).
	parkedByDrain bool
	priority      uint32
	// source identifies the caller's job or trace, if any. It is always nil for conversions.
	source *Source
	// ownerAge is the owner's age. Lower numbers are older. See assignOwnerAge.
	//
	// Invariant: 0 < ownerAge <= state.lastOwnerAge (checkWaiterTimestamps).
	ownerAge uint64
	// convertingToken is the token of the grant being converted, or 0 for a new acquisition.
	convertingToken Token
	// convertingFromMode is the current mode of the grant being converted.
	//
	// Invariant: the converted grant exists, belongs to the same owner and has this mode, which does not
	// cover the requested one (checkQueuedConversions).
	convertingFromMode Mode

	// queueSlots lists every lock that the request queues on, including ancestors if hierarchy is on.
	//
	// Invariant: it follows from the requested locks and the current rules, and the waiter is in the
	// queue of each of these locks (checkWaiterQueued).
	queueSlots          []queueSlot
	fingerprintInDigest uint64
	// blockedQueueSlot is one of the locks that is blocking the request.
	//
	// Invariant: it is one of the waiter's slots, and that lock's index lists the waiter under its
	// class. The lock still blocks an eligible waiter that is not parked, unless Engine.grantableWaiters has work
	// left (checkWaiterQueued).
	blockedQueueSlot queueSlot
	// blockedClass determines which group the request belongs to in the blocking lock's index.
	blockedClass blockedWaiterClass
	// overlappingOwnGrants counts the owner's grants at or below the locks that the request queues
	// on. These grants do not block the request.
	//
	// Invariant: it equals a recount by countOverlappingOwnGrants (checkWaiterQueued).
	overlappingOwnGrants int
	// lastDeadlockTraversal identifies the last graph traversal that reached this waiter, and deadlockGraphNode is its
	// index in that graph.
	lastDeadlockTraversal uint64
	deadlockGraphNode     int32
}

func (w *waiter) firstPath() string { return w.requestedLocks[0].Path }

func (w *waiter) firstMode() Mode { return w.requestedLocks[0].Mode }

// ownsGrant reports whether a grant belongs to the owner of the request.
func (w *waiter) ownsGrant(g *grant) bool { return g.session == w.session && g.owner == w.owner }

// lockRequestFor returns the LockRequest for path, or nil if w did not request that exact lock.
func (w *waiter) lockRequestFor(path string) *LockRequest {
	for i := range w.requestedLocks {
		if w.requestedLocks[i].Path == path {
			return &w.requestedLocks[i]
		}
	}
	return nil
}

// findQueueSlot returns the index of path in w.queueSlots and reports whether it was found.
func (w *waiter) findQueueSlot(path string) (int, bool) {
	return slices.BinarySearchFunc(w.queueSlots, path, func(p queueSlot, path string) int { return strings.Compare(p.path, path) })
}

// info returns the exported form of w as seen from the queue at path. ahead is the number of earlier
// requests there. If path is an ancestor, the result describes the first requested lock below it.
func (w *waiter) info(path string, ahead int) Waiter {
	i := slices.IndexFunc(w.requestedLocks, func(r LockRequest) bool { return lockpath.Contains(path, r.Path) })
	want := &w.requestedLocks[i]
	info := Waiter{
		ID: w.id, Path: want.Path, Session: w.session, Owner: w.owner, Mode: want.Mode, Sequence: w.sequence,
		Permits: want.Permits, TotalPermits: want.TotalPermits,
		QueuedPosition: w.queuedPosition, QueuedAt: w.queuedAt, Deadline: w.deadline, Priority: w.priority,
		WaitersAhead: uint32(ahead), ConvertingToken: w.convertingToken,
	}
	if len(w.requestedLocks) > 1 {
		info.AdditionalLocks = slices.Concat(w.requestedLocks[:i], w.requestedLocks[i+1:])
	}
	return info
}

// LockRequest is a requested lock and its mode.
type LockRequest struct {
	Path string
	Mode Mode
	// Permits is the number of permits requested, and TotalPermits is the semaphore size. Both are
	// set only in Permit mode.
	Permits      uint32
	TotalPermits uint32
}

// queueSlot identifies a lock that a request or grant needs, and the mode that it needs there. A
// request has one slot for each requested lock. If hierarchy is on, it also has one for each ancestor,
// in an intent mode.
type queueSlot struct {
	path string
	mode Mode
}

// appendQueueSlots appends the slots for the requested locks to dst in path order, merging slots that have the
// same path.
func (st *state) appendQueueSlots(dst []queueSlot, requested []LockRequest) []queueSlot {
	for i := range requested {
		w := &requested[i]
		if st.effectiveRules(w.Path).Hierarchy {
			for ancestor := range lockpath.Ancestors(w.Path) {
				dst = append(dst, queueSlot{ancestor, mode.Intent(w.Mode)})
			}
		}
		dst = append(dst, queueSlot{w.Path, w.Mode})
	}
	if len(requested) == 1 {
		return dst
	}
	slices.SortStableFunc(dst, func(a, b queueSlot) int { return strings.Compare(a.path, b.path) })
	merged := dst[:0]
	for _, p := range dst {
		if last := len(merged) - 1; last >= 0 && merged[last].path == p.path {
			merged[last].mode = mode.Join(merged[last].mode, p.mode)
		} else {
			merged = append(merged, p)
		}
	}
	return merged
}

// victimAge is the saved age of an owner that was chosen as a deadlock victim.
type victimAge struct {
	owner OwnerID
	age   uint64
}

// assignOwnerAge returns an owner's age, a sequence number assigned when it first requests a lock. Lower
// numbers are older. A deadlock victim keeps its age until its next grant, so it eventually becomes
// the oldest and cannot starve.
func (e *Engine) assignOwnerAge(s *session, owner OwnerID) uint64 {
	if g, holds := e.anyGrantOfOwner(s, owner); holds {
		return g.ownerAge
	}
	for _, saved := range s.victimAges {
		if saved.owner == owner {
			return saved.age
		}
	}
	e.lastOwnerAge++
	return e.lastOwnerAge
}

// saveVictimAge saves a deadlock victim's age. If the session already has MaxVictimAges entries, the earliest is
// evicted. s must be writable.
func (s *session) saveVictimAge(owner OwnerID, age uint64) {
	s.unshareSessionProtocolState()
	s.clearVictimAge(owner)
	if len(s.victimAges) == MaxVictimAges {
		s.victimAges = slices.Delete(s.victimAges, 0, 1)
	}
	s.victimAges = append(s.victimAges, victimAge{owner, age})
}

// clearVictimAge discards an owner's saved age after it acquires a lock.
func (s *session) clearVictimAge(owner OwnerID) {
	if len(s.victimAges) == 0 {
		return // avoid writing to the shared emptySessionProtocolState
	}
	s.victimAges = slices.DeleteFunc(s.victimAges, func(saved victimAge) bool { return saved.owner == owner })
}

// anyGrantOfOwner returns an arbitrary grant held by owner. All of an owner's grants have the same age.
func (lr *lockReader) anyGrantOfOwner(s *session, owner OwnerID) (*grant, bool) {
	if s.grantCount == 0 {
		return nil, false
	}
	for k, token := range s.ownerGrantsFrom(ownerGrantKey{owner: owner}) {
		if k.owner != owner {
			break
		}
		l, _ := lr.findLock(k.path)
		return l.holders.get(token)
	}
	return nil, false
}
