package model

import (
	"slices"

	"lockstep/linearizability/history"
)

// release decrements a grant's reentrancy count and releases the lock when it reaches zero.
func (s *Service) release(x *session, c *history.Command) history.Result {
	g := s.grantNamed(x, c.Owner, c.Path, c.Token)
	if g == nil {
		return s.reject(history.ReasonNotHolder)
	}
	if g.count > 1 {
		g.count--
		x.grantsChanged = s.change(history.Change{
			Kind: history.ChangeReentryReleased, Path: c.Path, Session: x.id, Owner: c.Owner, Mode: g.mode,
			Token: g.token, HoldCount: g.count,
		})
		return history.Result{Kind: history.ResultReleased, RemainingHolds: g.count, Position: s.position()}
	}
	s.endGrant(g, history.EndReleased)
	return history.Result{Kind: history.ResultReleased, Position: s.position()}
}

// grantNamed looks up an owner's grant by token. It returns nil if there is none.
func (s *Service) grantNamed(x *session, owner uint64, path string, token uint64) *grant {
	l := s.locks[path]
	if l == nil {
		return nil
	}
	g := l.of(x, owner)
	if o := s.holder(path, token); o != nil && o != g {
		return nil // it belongs to another owner
	}
	// The token may also be one from before a conversion.
	if g == nil || g.token != token && (g.first == 0 || token < g.first || token > g.token) {
		return nil
	}
	return g
}

// cancel cancels the acquire request whose sequence number is c.Target, even if that request has not
// arrived yet.
func (s *Service) cancel(x *session, c *history.Command) history.Result {
	if c.TargetSequence > x.acked+window {
		return s.reject(history.ReasonSequenceTooHigh)
	}
	if w := first(x.waits, func(w *waiter) bool { return w.sequence == c.TargetSequence }); w != nil {
		s.endWait(w, history.EndCancelled)
		s.settle()
		return s.cancelled(history.CancelWithdrawn)
	}
	for _, o := range x.outcomes {
		if o.Sequence == c.TargetSequence {
			return s.cancelledLate(x, o.Token != 0, func(g *grant) bool { return g.waiter == o.Waiter })
		}
	}
	kept, found := x.responses[c.TargetSequence]
	switch {
	case found && kept.asked.Kind == 0:
		return s.cancelled(history.CancelNeverExecuted)
	case found && kept.result.Kind == history.ResultGranted:
		return s.cancelledLate(x, true, func(g *grant) bool {
			return g.token == kept.result.Grant.Token ||
				slices.ContainsFunc(kept.result.AdditionalGrants.Items(), func(other history.Grant) bool { return g.token == other.Token })
		})
	case found:
		return s.cancelled(history.CancelWasEnded)
	case c.TargetSequence <= x.acked:
		return s.reject(history.ReasonSequenceAcknowledged)
	}
	x.lastSequence = max(x.lastSequence, c.TargetSequence)
	x.responses[c.TargetSequence] = response{result: s.reject(history.ReasonCancelled)}
	return s.cancelled(history.CancelNeverExecuted)
}

// cancelledLate handles a cancellation that arrived after the acquire completed. The response includes
// any grants that are still held.
func (s *Service) cancelledLate(x *session, granted bool, its func(g *grant) bool) history.Result {
	r := s.cancelled(history.CancelWasEnded)
	if granted {
		r.Outcome = history.CancelWasLost
	}
	if left := those(x.grants, its); len(left) > 0 {
		r.Outcome = history.CancelWasGranted
		r.Grant = left[0].info()
		r.AdditionalGrants = history.ListOf(infos(left[1:])...)
		r.HoldRemaining = s.remaining(left[0].until)
	}
	return r
}

func (s *Service) cancelled(outcome history.CancelOutcome) history.Result {
	return history.Result{Kind: history.ResultCancelled, Outcome: outcome, Position: s.position()}
}
