package model

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"lockstep/linearizability/history"
)

type session struct {
	id    uint64
	state history.SessionState
	// endReason distinguishes expiry from an explicit close when state is SessionExpired.
	endReason        history.EndReason
	secretHash       string
	principal        string
	label            string
	ttl, gracePeriod time.Duration
	unresponsiveTime time.Duration
	openPosition     history.Position
	// grantChangePosition is the position of the last change to the session's grants.
	grantChangePosition history.Position

	// enclosingOwners lists the owners that this session is nested under. They all have the same principal.
	enclosingOwners []history.EnclosingOwner

	lastSequence    uint64
	ackedSequence   uint64
	cachedResponses map[uint64]cachedResponse
	// waitOutcomes holds the wait outcomes that the client has not acknowledged.
	waitOutcomes []history.WaitOutcome
	// abortedOwnerAges contains the ages of recently aborted owners that have not been granted a lock since.
	abortedOwnerAges []abortedOwnerAge
	// lease is set if this session represents a lease, in which case ttl is the requested hold limit.
	lease *lease

	// grants is sorted by token, and waiters by arrival.
	grants  []*grant
	waiters []*waiter
}

type abortedOwnerAge struct{ owner, age uint64 }

// cachedResponse is a cached result and its request body. The body is empty if the request was canceled
// before it arrived.
type cachedResponse struct {
	request history.Command
	result  history.Result
}

func (sess *session) hasEnded() bool { return sess.state == history.SessionExpired }

// waiterOfOwner returns an owner's pending request, or nil. An owner can have at most one.
func (sess *session) waiterOfOwner(owner uint64) *waiter {
	return findFirst(sess.waiters, func(w *waiter) bool { return w.ownerID == owner })
}

// holdsLockSortedAfter reports whether an owner holds a lock that comes after path in the same namespace.
func (sess *session) holdsLockSortedAfter(owner uint64, path string) bool {
	return slices.ContainsFunc(sess.grants, func(g *grant) bool {
		return g.ownerID == owner && namespaceOf(g.lock.path) == namespaceOf(path) && g.lock.path > path
	})
}

func (sess *session) discardAckedResponses(ackedThrough uint64, seenThrough history.Position) {
	if ackedThrough > sess.ackedSequence {
		sess.ackedSequence = ackedThrough
		maps.DeleteFunc(sess.cachedResponses, func(sequence uint64, _ cachedResponse) bool { return sequence <= ackedThrough })
	}
	sess.waitOutcomes = slices.DeleteFunc(sess.waitOutcomes, func(o history.WaitOutcome) bool {
		return o.Position.Compare(seenThrough) <= 0
	})
}

func (s *Service) terminateSession(sess *session, reason history.EndReason) {
	sess.state, sess.endReason = history.SessionExpired, reason
	kind := history.ChangeSessionExpired
	if reason == history.EndSessionEnded {
		kind = history.ChangeSessionEnded
	}
	s.emitChange(history.Change{Kind: kind, Session: sess.id})
	i, _ := slices.BinarySearchFunc(s.endedSessions, sess.id, func(other *session, id uint64) int { return cmp.Compare(other.id, id) })
	s.endedSessions = slices.Insert(s.endedSessions, i, sess)
	for s.hasCleanupBudget() && s.sessions[sess.id] != nil {
		s.runCleanupStep(sess)
	}
}

func (s *Service) hasCleanupBudget() bool {
	return s.cleanupStepCount < s.limits.CleanupsPerEntry && s.workBudget > 0
}

// cleanUpEndedSessions cleans up terminated sessions in ID order, up to the per-entry limits.
func (s *Service) cleanUpEndedSessions() {
	for s.hasCleanupBudget() && len(s.endedSessions) > 0 {
		s.runCleanupStep(s.endedSessions[0])
	}
}

// runCleanupStep performs one cleanup step. It removes waiters in arrival order, then grants in token order,
// and finally the session itself.
func (s *Service) runCleanupStep(sess *session) {
	s.cleanupStepCount++
	switch {
	case len(sess.waiters) > 0:
		s.evictWaiter(sess.waiters[0], sess.endReason)
	case len(sess.grants) > 0:
		g := sess.grants[0]
		s.chargeWork(g.lock.pathDepth())
		if g.persistent && g.revocationID == 0 {
			s.orphanGrant(g, sess.endReason)
			return
		}
		s.endGrant(g, sess.endReason)
	default:
		s.endedSessions = slices.DeleteFunc(s.endedSessions, func(other *session) bool { return other == sess })
		delete(s.sessions, sess.id)
		s.emitChange(history.Change{Kind: history.ChangeSessionDeleted, Session: sess.id})
	}
}
