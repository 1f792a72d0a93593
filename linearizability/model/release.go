package model

import (
	"slices"

	"lockstep/linearizability/history"
)

// releaseGrant decrements a grant's reentrancy count and releases the lock when it reaches zero.
func (s *Service) releaseGrant(sess *session, c *history.Command) history.Result {
	g := s.findOwnerGrant(sess, c.Owner, c.Path, c.Token)
	if g == nil {
		return s.reject(history.ReasonNotHolder)
	}
	if g.reentryCount > 1 {
		g.reentryCount--
		sess.grantChangePosition = s.emitChange(history.Change{
			Kind: history.ChangeReentryReleased, Path: c.Path, Session: sess.id, Owner: c.Owner, Mode: g.mode,
			Token: g.token, HoldCount: g.reentryCount,
		})
		return history.Result{Kind: history.ResultReleased, RemainingHolds: g.reentryCount, Position: s.currentPosition()}
	}
	s.endGrant(g, history.EndReleased)
	return history.Result{Kind: history.ResultReleased, Position: s.currentPosition()}
}

// findOwnerGrant looks up an owner's grant by token. It returns nil if there is none.
func (s *Service) findOwnerGrant(sess *session, owner uint64, path string, token uint64) *grant {
	l := s.locks[path]
	if l == nil {
		return nil
	}
	g := l.grantOfOwner(sess, owner)
	if byToken := s.grantByToken(path, token); byToken != nil && byToken != g {
		return nil // it belongs to another owner
	}
	// The token may also be one from before a conversion.
	if g == nil || g.token != token && (g.originalToken == 0 || token < g.originalToken || token > g.token) {
		return nil
	}
	return g
}

// cancelAcquire cancels the acquire request whose sequence number is c.TargetSequence, even if that
// request has not arrived yet.
func (s *Service) cancelAcquire(sess *session, c *history.Command) history.Result {
	if c.TargetSequence > sess.ackedSequence+sequenceWindow {
		return s.reject(history.ReasonSequenceTooHigh)
	}
	if w := findFirst(sess.waiters, func(w *waiter) bool { return w.requestSequence == c.TargetSequence }); w != nil {
		s.endWait(w, history.EndCancelled)
		s.grantUnblockedWaiters()
		return s.cancelResult(history.CancelWithdrawn)
	}
	for _, o := range sess.waitOutcomes {
		if o.Sequence == c.TargetSequence {
			return s.lateCancelResult(sess, o.Token != 0, func(g *grant) bool { return g.waiterID == o.Waiter })
		}
	}
	cached, found := sess.cachedResponses[c.TargetSequence]
	switch {
	case found && cached.request.Kind == 0:
		return s.cancelResult(history.CancelNeverExecuted)
	case found && cached.result.Kind == history.ResultGranted:
		return s.lateCancelResult(sess, true, func(g *grant) bool {
			return g.token == cached.result.Grant.Token ||
				slices.ContainsFunc(cached.result.AdditionalGrants.Items(), func(other history.Grant) bool { return g.token == other.Token })
		})
	case found:
		return s.cancelResult(history.CancelWasEnded)
	case c.TargetSequence <= sess.ackedSequence:
		return s.reject(history.ReasonSequenceAcknowledged)
	}
	sess.lastSequence = max(sess.lastSequence, c.TargetSequence)
	sess.cachedResponses[c.TargetSequence] = cachedResponse{result: s.reject(history.ReasonCancelled)}
	return s.cancelResult(history.CancelNeverExecuted)
}

// lateCancelResult handles a cancellation that arrived after the acquire completed. The response includes
// any grants that are still held.
func (s *Service) lateCancelResult(sess *session, wasGranted bool, fromTarget func(g *grant) bool) history.Result {
	r := s.cancelResult(history.CancelWasEnded)
	if wasGranted {
		r.Outcome = history.CancelWasLost
	}
	if stillHeld := filter(sess.grants, fromTarget); len(stillHeld) > 0 {
		r.Outcome = history.CancelWasGranted
		r.Grant = stillHeld[0].info()
		r.AdditionalGrants = history.ListOf(grantInfos(stillHeld[1:])...)
		r.HoldRemaining = s.remainingHoldTime(stillHeld[0].expiresAt)
	}
	return r
}

func (s *Service) cancelResult(outcome history.CancelOutcome) history.Result {
	return history.Result{Kind: history.ResultCancelled, Outcome: outcome, Position: s.currentPosition()}
}
