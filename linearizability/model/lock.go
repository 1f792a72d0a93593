package model

import (
	"maps"
	"slices"
	"strings"
	"time"

	"lockstep/linearizability/history"
)

// lock is the state of one path. It exists only while the lock or a descendant is in use.
type lock struct {
	path string
	// minFencingFloor is the minimum fencing floor for new grants. It is the last token issued before this record
	// was created, unless it was inherited from the parent.
	minFencingFloor uint64
	// lastTokenByMode is the latest token granted in each mode, including intention modes from descendants.
	lastTokenByMode [history.Permit + 1]uint64
	// heldModes lists the grants and lock delays on this lock and its descendants.
	heldModes []heldMode
	// queue holds the waiting requests in the order in which they are served. It includes requests that
	// only need an intention lock on this path.
	queue []*waiter
	// holders are ordered by token.
	holders    []*grant
	lockDelays []*lockDelay
	// value is the lock's value, whose data is empty if it is unset. valueWriter is the principal that is
	// charged for it.
	value       history.Value
	valueWriter string
}

type grant struct {
	lock          *lock
	session       *session
	ownerID       uint64
	mode          history.Mode
	token         uint64
	fencingFloor  uint64
	reentryCount  uint32
	grantPosition history.Position
	// grantedAt and expiresAt are log times. expiresAt is 0 if the grant has no hold limit.
	grantedAt, expiresAt time.Duration
	waiterID             uint64
	// originalToken is the grant's original token, or 0 if the grant has never been converted.
	originalToken uint64
	lockDelay     time.Duration
	// permits is the number of semaphore permits held, and totalPermits is the semaphore size.
	permits      uint32
	totalPermits uint32
	ownerAge     uint64
	// revocationID is the ID of the pending revocation, or 0 if the grant is not being revoked.
	revocationID uint64
	// revocationReason is reported when the revocation completes.
	revocationReason history.EndReason
	// persistent means that the grant outlives its session, and has no owner after that.
	persistent bool
	// creatorPrincipal is the principal that created a persistent grant, set once its session is gone.
	creatorPrincipal string
}

type waiter struct {
	id      uint64
	session *session
	ownerID uint64
	// requestedLocks is in path order. pathModes also includes the intention locks on their ancestors.
	requestedLocks  []history.LockRequest
	pathModes       []pathMode
	queueKey        queueKey
	ownerAge        uint64
	priority        uint32
	requestSequence uint64
	// logIndex is the index of the entry that queued the request.
	logIndex       uint64
	queuedPosition history.Position
	queuedAt       time.Duration
	// deadline is 0 for a request that waits forever.
	deadline             time.Duration
	holdLimit, lockDelay time.Duration
	// convertingGrant is the grant to convert, or nil.
	convertingGrant *grant
	persistent      bool
	// isRevoked is set if the principal was revoked while the request was queued.
	isRevoked bool
	// blockedByDrain is set if the request could be granted but is held back by a drain.
	blockedByDrain bool
}

type lockDelay struct {
	lock             *lock
	mode             history.Mode
	permits          uint32
	totalPermits     uint32
	token            uint64
	expiresAt        time.Duration
	startPosition    history.Position
	chargedPrincipal string
}

// getOrCreateLock returns the record for path. With hierarchical locking, a new record inherits its
// parent's token history.
func (s *Service) getOrCreateLock(path string) *lock {
	l := s.locks[path]
	if l == nil {
		l = &lock{path: path, minFencingFloor: s.lastToken}
		if parent := s.locks[path[:strings.LastIndexByte(path, '/')]]; parent != nil && s.lockRulesFor(path).isHierarchical {
			l.minFencingFloor = parent.minFencingFloor
			for m := history.IntentShared; m <= history.Permit; m++ {
				l.lastTokenByMode[m] = parent.lastTokenByMode[history.IntentMode(m)]
			}
		}
		s.locks[path] = l
	}
	return l
}

func (s *Service) deleteLockIfUnused(l *lock) {
	if len(l.heldModes) == 0 && len(l.queue) == 0 && l.value.Data == "" {
		delete(s.locks, l.path)
	}
}

// directWaiters returns the requests that are waiting for this lock, excluding those that only want a descendant.
func (l *lock) directWaiters() []*waiter {
	return filter(l.queue, func(w *waiter) bool { return w.requestForPath(l.path) != nil })
}

// requestCount returns the number of holders, waiters and lock delays of the lock itself.
func (l *lock) requestCount() int { return len(l.holders) + len(l.directWaiters()) + len(l.lockDelays) }

// totalPermits returns the semaphore size, or 0 if the lock is not a semaphore.
func (l *lock) totalPermits() uint32 {
	for _, g := range l.holders {
		return g.totalPermits
	}
	for _, delay := range l.lockDelays {
		return delay.totalPermits
	}
	for _, w := range l.directWaiters() {
		return w.requestForPath(l.path).TotalPermits
	}
	return 0
}

func (l *lock) grantOfOwner(sess *session, owner uint64) *grant {
	return findFirst(l.holders, func(g *grant) bool { return g.session == sess && g.ownerID == owner })
}

// grantByToken looks up a grant by path and token. It returns nil if there is none.
func (s *Service) grantByToken(path string, token uint64) *grant {
	if l := s.locks[path]; l != nil {
		return findFirst(l.holders, func(g *grant) bool { return g.token == token })
	}
	return nil
}

// computeFencingFloor returns the highest token of any earlier grant that conflicts with the given paths and modes.
// It creates lock records as needed.
func (s *Service) computeFencingFloor(pathModes []pathMode) uint64 {
	floor := uint64(0)
	if s.routingTable != nil { // other clusters may have granted the lock
		floor = s.routingTable.routes.PathOwner(pathModes[len(pathModes)-1].path).Version
	}
	for _, p := range pathModes {
		l := s.getOrCreateLock(p.path)
		floor = max(floor, l.minFencingFloor)
		for otherMode, token := range l.lastTokenByMode {
			if !history.Compatible(p.mode, history.Mode(otherMode)) {
				floor = max(floor, token)
			}
		}
	}
	return floor
}

// issueGrants grants all locks in a request. Floors are computed first so that the grants do not
// fence each other out.
func (s *Service) issueGrants(w *waiter) []*grant {
	var grants []*grant
	for _, req := range w.requestedLocks {
		grants = append(grants, &grant{
			session: w.session, ownerID: w.ownerID, mode: req.Mode, permits: req.Permits, totalPermits: req.TotalPermits, ownerAge: w.ownerAge,
			fencingFloor: s.computeFencingFloor(s.pathModesFor(req)), expiresAt: s.deadlineAfter(w.holdLimit), lockDelay: w.lockDelay,
			persistent: w.persistent,
		})
	}
	for i, g := range grants {
		g.lock = s.getOrCreateLock(w.requestedLocks[i].Path)
		s.addHolder(g, w)
	}
	w.session.clearAbortedOwnerAge(w.ownerID)
	if w.id != 0 {
		w.session.waitOutcomes = append(w.session.waitOutcomes, history.WaitOutcome{
			Waiter: w.id, Sequence: w.requestSequence, Token: grants[0].token, Position: w.session.grantChangePosition,
		})
	}
	return grants
}

// registerGrant registers g and its token on its lock and, with hierarchical locking, on the lock's ancestors.
func (s *Service) registerGrant(g *grant) {
	pathModes := s.pathModesFor(g.lockRequest())
	s.addHeldModes(pathModes, g, nil)
	for _, p := range pathModes {
		s.locks[p.path].lastTokenByMode[p.mode] = g.token
	}
}

func (g *grant) lockRequest() history.LockRequest {
	return history.LockRequest{Path: g.lock.path, Mode: g.mode}
}

// addHolder assigns a token to g and adds it to the lock's holders.
func (s *Service) addHolder(g *grant, w *waiter) {
	l := g.lock
	s.lastToken++
	g.token = s.lastToken
	g.reentryCount = 1
	g.waiterID = w.id
	s.registerGrant(g)
	change := history.Change{
		Kind: history.ChangeGranted, Path: l.path, Session: g.session.id, Owner: g.ownerID, Mode: g.mode, Permits: g.permits,
		Token: g.token, Floor: g.fencingFloor, HoldCount: 1, ExpiresAt: g.expiresAt,
	}
	if w.id != 0 {
		change.Waiter, change.Sequence = w.id, w.requestSequence
	}
	g.grantPosition, g.grantedAt = s.emitChange(change), s.now
	g.session.grantChangePosition = g.grantPosition
	l.holders = append(l.holders, g)
	g.session.grants = append(g.session.grants, g)
	s.trackDeadline(g.expiresAt)
	s.deferNestedDeadlockCheck(g)
}

// endGrant removes a grant and serves any waiters that it was blocking. An expiry or forced release
// starts the requested lock delay.
func (s *Service) endGrant(g *grant, reason history.EndReason) {
	l, sess := g.lock, g.session
	if w := sess.waiterOfOwner(g.ownerID); w != nil && w.convertingGrant == g {
		s.endWait(w, history.EndGrantGone)
	}
	l.holders = removeElement(l.holders, g)
	sess.grants = removeElement(sess.grants, g)
	sess.grantChangePosition = s.emitChange(history.Change{
		Kind: history.ChangeGrantEnded, Path: l.path, Session: sess.id, Owner: g.ownerID, Mode: g.mode, Permits: g.permits,
		Token: g.token, Reason: reason,
	})
	sess.recordLeaseLoss(reason)
	s.clearEphemeralValue(g, reason)
	s.removeHeldModes(s.pathModesFor(g.lockRequest()), g, nil)
	if g.lockDelay > 0 && (reason == history.EndSessionExpired || reason == history.EndHoldExpired || reason == history.EndBroken) {
		delay := &lockDelay{
			lock: l, mode: g.mode, permits: g.permits, totalPermits: g.totalPermits, token: g.token,
			expiresAt: s.now + g.lockDelay, chargedPrincipal: g.chargedPrincipal(),
		}
		delay.startPosition = s.emitChange(history.Change{
			Kind: history.ChangeDelayStarted, Path: l.path, Mode: g.mode, Permits: g.permits, Token: g.token, ExpiresAt: delay.expiresAt,
		})
		s.addHeldModes(s.pathModesFor(g.lockRequest()), nil, delay)
		l.lockDelays = append(l.lockDelays, delay)
		s.trackDeadline(delay.expiresAt)
	}
	s.grantUnblockedWaiters()
	// The grant may have allowed the owner's pending request to bypass other waiters. They now block it,
	// so check for a deadlock.
	if w := sess.waiterOfOwner(g.ownerID); w != nil && s.isEligibleForGrant(w) &&
		detectsDeadlocks(s.lockRulesFor(w.requestedLocks[0].Path).deadlockScheme) &&
		slices.ContainsFunc(s.pathModesFor(g.lockRequest()), func(p pathMode) bool { return w.modeForPath(p.path) != 0 }) {
		s.checkOrDeferDeadlock(w)
	}
}

func (s *Service) endLockDelay(delay *lockDelay) {
	l := delay.lock
	l.lockDelays = removeElement(l.lockDelays, delay)
	s.emitChange(history.Change{Kind: history.ChangeDelayEnded, Path: l.path, Mode: delay.mode, Permits: delay.permits, Token: delay.token})
	s.removeHeldModes(s.pathModesFor(history.LockRequest{Path: l.path, Mode: delay.mode}), nil, delay)
}

// emitWaitChanges emits a change for each lock in w and returns the first position.
func (s *Service) emitWaitChanges(w *waiter, change history.Change) history.Position {
	var positions []history.Position
	for _, r := range w.requestedLocks {
		positions = append(positions, s.emitChange(history.Change{
			Kind: change.Kind, ExpiresAt: change.ExpiresAt, Reason: change.Reason, OwnerAge: change.OwnerAge,
			Path: r.Path, Mode: r.Mode, Permits: r.Permits,
			Session: w.session.id, Owner: w.ownerID, Token: w.convertingToken(), Waiter: w.id, Sequence: w.requestSequence,
		}))
	}
	return positions[0]
}

// endWait removes a waiter from the queues without a grant.
func (s *Service) endWait(w *waiter, reason history.EndReason) {
	s.dequeueWaiter(w)
	position := s.emitWaitChanges(w,
		history.Change{Kind: history.ChangeWaitEnded, Reason: reason, OwnerAge: ownerAgeIfAborted(reason, w.ownerAge)})
	w.session.recordLeaseLoss(reason)
	if !w.session.hasEnded() { // otherwise there is no client to notify
		w.session.waitOutcomes = append(w.session.waitOutcomes, history.WaitOutcome{
			Waiter: w.id, Sequence: w.requestSequence, Reason: reason, Position: position, OwnerAge: ownerAgeIfAborted(reason, w.ownerAge),
		})
		if ownerAgeIfAborted(reason, w.ownerAge) != 0 {
			s.saveAbortedOwnerAge(w.session, w.ownerID, w.ownerAge)
		}
	}
}

// ownerAgeIfAborted returns age if the owner was wounded or chosen as a deadlock victim, and 0 otherwise.
func ownerAgeIfAborted(reason history.EndReason, age uint64) uint64 {
	if reason == history.EndWounded || reason == history.EndDeadlock {
		return age
	}
	return 0
}

func (s *Service) dequeueWaiter(w *waiter) {
	s.removeFromQueues(w)
	w.session.waiters = removeElement(w.session.waiters, w)
	maps.DeleteFunc(s.deadlockChecksByOwner, func(outer history.EnclosingOwner, _ *deferredDeadlockCheck) bool {
		return len(s.ownAndNestedWaiters(outer)) == 0
	})
}

// grantUnblockedWaiters grants unblocked requests in queue order until none remain or the log
// entry's work budget is exhausted. It then deletes unused lock records.
func (s *Service) grantUnblockedWaiters() {
	for s.workBudget > 0 {
		var next *waiter
		for _, l := range s.dirtyLocks {
			for _, w := range l.queue {
				if next != nil && w.queueKey.compare(next.queueKey) >= 0 {
					break
				}
				if !w.blockedByDrain && s.isEligibleForGrant(w) && s.canGrantNow(w) {
					next = w
				}
			}
		}
		if next == nil {
			break
		}
		s.chargeWork(grantWorkCost + s.workCost(next))
		switch {
		case !s.isAllowedToWait(next):
			s.endWait(next, history.EndForbidden)
		case s.waitsForMovedLock(next):
			s.endWait(next, history.EndMoved)
		case s.mustWaitForDrain(next):
			next.blockedByDrain = true
			if next.queueKey.requestClass == queueClassDrainHolder {
				s.requeueScan.start()
			}
		case next.convertingGrant != nil:
			s.dequeueWaiter(next)
			s.applyConversion(next.convertingGrant, next.requestedLocks[0].Mode, next)
		default:
			s.dequeueWaiter(next)
			s.issueGrants(next)
		}
	}
	for _, l := range s.dirtyLocks {
		s.deleteLockIfUnused(l)
	}
	s.dirtyLocks = slices.DeleteFunc(s.dirtyLocks, func(l *lock) bool { return s.workBudget > 0 || len(l.queue) == 0 })
}

// isEligibleForGrant reports whether a waiter is eligible for a grant. Waiters are skipped, but
// keep their position, if their deadline has passed, their session has ended or the grant being
// converted has expired.
func (s *Service) isEligibleForGrant(w *waiter) bool {
	expired := w.deadline != 0 && w.deadline <= s.now
	if w.convertingGrant != nil {
		expired = expired || w.convertingGrant.expiresAt != 0 && w.convertingGrant.expiresAt <= s.now
	}
	return !expired && !w.session.hasEnded()
}

func removeElement[T comparable](list []T, e T) []T {
	i := slices.Index(list, e)
	return slices.Delete(list, i, i+1)
}

func filter[T any](list []T, match func(T) bool) []T {
	return slices.DeleteFunc(slices.Clone(list), func(e T) bool { return !match(e) })
}

// findFirst returns the first element of a list that meets a condition, or nil.
func findFirst[T any](list []*T, match func(*T) bool) *T {
	if i := slices.IndexFunc(list, match); i >= 0 {
		return list[i]
	}
	return nil
}
