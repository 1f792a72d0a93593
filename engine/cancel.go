package engine

import (
	"lockstep/engine/cow"
	"lockstep/internal/testprobe"
)

// cancel cancels a request, which may be waiting, already complete or not yet received.
func (e *Engine) cancel(s *session, c *Cancel) Result {
	if w, waits := cow.Get(&s.own.asked, c.TargetSequence); waits {
		e.endWait(w, EndCancelled)
		return &Cancelled{Outcome: Withdrawn, Position: e.position()}
	}
	for _, o := range s.endedWaits {
		if o.Sequence == c.TargetSequence {
			return e.tooLate(s, o.Token, o.Token+MaxLocksAtOnce-1, o.Waiter)
		}
	}
	if c.TargetSequence <= s.ackedThrough {
		return e.reject(ReasonSequenceAcknowledged)
	}
	if i, found := s.findReply(c.TargetSequence); found {
		return e.cancelAnswered(s, s.replies[i].result)
	}
	if c.TargetSequence > s.ackedThrough+ReplyWindow {
		return e.reject(ReasonSequenceTooHigh)
	}
	testprobe.Reached(testprobe.EngineCancelledBeforeItCame)
	e.keep(s, c.TargetSequence, anyRequest, e.reject(ReasonCancelled))
	return &Cancelled{Outcome: NeverExecuted, Position: e.position()}
}

// cancelAnswered handles the cancellation of a request that has already completed.
func (e *Engine) cancelAnswered(s *session, response Result) Result {
	switch response := response.(type) {
	case *Granted:
		return e.tooLate(s, response.Grant.Token, response.Grant.Token+Token(len(response.AdditionalGrants)), response.Grant.Waiter)
	case *Rejected:
		if response.Reason == ReasonCancelled {
			return &Cancelled{Outcome: NeverExecuted, Position: e.position()}
		}
	}
	return &Cancelled{Outcome: WasEnded, Position: e.position()}
}

// tooLate builds the Cancelled response for a completed request, listing any grants that it still holds. Those
// grants have tokens from first to last and the given waiter ID. first is 0 if the request was never granted.
func (e *Engine) tooLate(s *session, first, last Token, of WaiterID) Result {
	response := &Cancelled{Outcome: WasEnded, Position: e.position()}
	if first != 0 {
		response.Outcome = WasLost
	}
	for token, path := range s.grantsFrom(first) {
		if token > last {
			break
		}
		l, _ := e.findLock(path)
		g, _ := l.holders.get(token)
		switch grant := l.holder(g); {
		case grant.Waiter != of: // belongs to another request, or was converted
		case response.Outcome == WasGranted:
			response.AdditionalGrants = append(response.AdditionalGrants, grant)
		default:
			testprobe.Reached(testprobe.EngineCancelledTooLate)
			response.Outcome, response.Grant = WasGranted, grant
			if grant.ExpiresAt != 0 {
				response.HoldRemaining = max(0, grant.ExpiresAt.Sub(e.time))
			}
		}
	}
	if len(response.AdditionalGrants) > 0 {
		testprobe.Reached(testprobe.EngineCancelledSeveralTooLate)
	}
	return response
}
