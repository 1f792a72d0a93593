package model

import (
	"cmp"

	"lockstep/linearizability/history"
)

// convertGrant changes a grant's mode and issues a new token. Downgrades succeed immediately. Upgrades may
// have to wait, but are queued ahead of new acquires.
func (s *Service) convertGrant(sess *session, c *history.Command) history.Result {
	g := s.findOwnerGrant(sess, c.Owner, c.Path, c.Token)
	if g == nil || g.expiresAt != 0 && g.expiresAt <= s.now {
		return s.reject(history.ReasonNotHolder)
	}
	if g.revocationID != 0 {
		return s.reject(history.ReasonRevoked)
	}
	l := g.lock
	if sess.waiterOfOwner(c.Owner) != nil {
		return s.reject(history.ReasonAlreadyWaiting)
	}
	if c.Mode == g.mode {
		return s.grantResult(g)
	}
	if g.mode == history.Permit {
		return s.reject(history.ReasonPermitsMismatch)
	}
	if s.activeRunForToken(g.token) != nil {
		return s.reject(history.ReasonRunActive)
	}
	w := &waiter{
		session: sess, ownerID: c.Owner, requestSequence: c.Sequence, ownerAge: g.ownerAge, convertingGrant: g,
		logIndex: s.logIndex, queuedAt: s.now, deadline: s.deadlineAfter(c.Wait),
		requestedLocks: []history.LockRequest{{Path: c.Path, Mode: c.Mode}},
	}
	w.pathModes = s.pathModesFor(w.requestedLocks...)
	w.queueKey = s.queueKeyFor(w, s.lastWaiterID+1)
	switch {
	case !history.HasExtraConflicts(c.Mode, g.mode) || s.canGrantNow(w):
		s.applyConversion(g, c.Mode, nil)
		s.grantUnblockedWaiters()
		return s.grantResult(g)
	case c.Wait == 0:
		return s.rejectLockHeld(w)
	}
	for _, queued := range l.queue {
		if queued.convertingGrant != nil && queued.convertingGrant.lock == l &&
			!history.Compatible(queued.requestedLocks[0].Mode, g.mode) && !history.Compatible(c.Mode, queued.convertingGrant.mode) &&
			!s.canWound(blocker{path: l.path, grant: queued.convertingGrant}, g.seniority()) {
			r := s.reject(history.ReasonUpgradeConflict)
			r.Grant = queued.convertingGrant.info()
			return r
		}
	}
	if other := s.conflictingConversion(w); other != nil {
		r := s.reject(history.ReasonUpgradeConflict)
		r.Grant = other.info()
		return r
	}
	if r := s.checkLockLimits(w, true); r.Reason != 0 {
		return r
	}
	return s.enqueueWaiter(w)
}

// conflictingConversion returns the first grant whose conversion is waiting for w's grant. It only applies to
// namespaces without deadlock detection.
func (s *Service) conflictingConversion(w *waiter) *grant {
	l := w.convertingGrant.lock
	if detectsDeadlocks(s.lockRulesFor(l.path).deadlockScheme) {
		return nil
	}
	for _, queued := range l.queue {
		if queued.convertingGrant != nil && queued.convertingGrant.lock == l &&
			!history.Compatible(queued.modeForPath(l.path), w.convertingGrant.mode) {
			return queued.convertingGrant
		}
	}
	return nil
}

// applyConversion changes g's mode and assigns it a new token. w is the queued conversion request, or
// nil if the conversion did not have to wait.
func (s *Service) applyConversion(g *grant, mode history.Mode, w *waiter) {
	l, sess := g.lock, g.session
	s.removeHeldModes(s.pathModesFor(g.lockRequest()), g, nil)
	pathModes := s.pathModesFor(history.LockRequest{Path: l.path, Mode: mode})
	s.lastToken++
	change := history.Change{
		Kind: history.ChangeConverted, Path: l.path, Session: sess.id, Owner: g.ownerID, Mode: mode, Token: s.lastToken,
		PreviousToken: g.token, Floor: s.computeFencingFloor(pathModes), HoldCount: g.reentryCount, ExpiresAt: g.expiresAt,
	}
	g.originalToken = cmp.Or(g.originalToken, g.token)
	g.mode = mode
	g.token = change.Token
	g.fencingFloor = change.Floor
	g.waiterID = 0
	if w != nil {
		g.waiterID = w.id
		change.Waiter = w.id
		change.Sequence = w.requestSequence
	}
	g.grantPosition, g.grantedAt = s.emitChange(change), s.now
	sess.grantChangePosition = g.grantPosition
	s.registerGrant(g)
	// Holders and grants are ordered by token.
	l.holders = append(removeElement(l.holders, g), g)
	sess.grants = append(removeElement(sess.grants, g), g)
	s.trackDeadline(g.expiresAt)
	s.deferNestedDeadlockCheck(g)
	if w != nil {
		sess.waitOutcomes = append(sess.waitOutcomes, history.WaitOutcome{
			Waiter: w.id, Sequence: w.requestSequence, Token: g.token, Position: g.grantPosition,
		})
	}
}

// convertingToken returns the token of the grant to convert, or 0 if the request is not a conversion.
func (w *waiter) convertingToken() uint64 {
	if w.convertingGrant == nil {
		return 0
	}
	return w.convertingGrant.token
}
