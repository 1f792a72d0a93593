package engine

import (
	"cmp"
	"slices"

	"lockstep/engine/fingerprint"
	"lockstep/internal/testprobe"
)

// request executes a session command exactly once. The response is cached until the client acknowledges it, and
// is returned to any retry with the same sequence number and body. Session and sequence number errors are not
// cached, because they have no effect and recur for as long as their cause persists.
func (e *Engine) request(c Command) Result {
	header := c.header()
	e.buffers.encoded = appendIdentity(e.buffers.encoded[:0], c)
	fingerprint := fingerprint.Of(uint64(c.Kind()), e.buffers.encoded) | 1 // set a bit so that it never equals anyRequest
	s, response := e.admit(header, fingerprint)
	if response != nil {
		return response
	}
	result := e.forbidden(s, c)
	if result == nil {
		result = e.checkRoutes(s, c)
	}
	if result == nil {
		result = e.performWithOwnBudget(s, c)
	}
	if s.state == SessionExpired {
		return result // the session has ended, so there is nothing to cache
	}
	e.keep(s, header.Sequence, fingerprint, result)
	return result
}

// appendIdentity appends the body of a request without the fields that may differ between attempts.
func appendIdentity(dst []byte, c Command) []byte {
	if a, is := c.(*Acquire); is && a.Source != nil {
		plain := *a
		plain.Source = nil
		return writer(dst).acquire(&plain).data
	}
	if a, is := c.(*ActivateCluster); is {
		plain := *a
		plain.Token = 0
		c = &plain
	}
	return writer(dst).body(c).data
}

// performWithOwnBudget executes a request against its principal's search budget, so that one principal
// cannot starve deadlock handling for the others.
func (e *Engine) performWithOwnBudget(s *session, c Command) Result {
	common, own := e.searchSteps, e.budgets.searchSteps-e.stepsUsed[s.client.Principal]
	e.searchSteps = own
	result := e.perform(s, c)
	if e.searchSteps != own {
		e.stepsUsed[s.client.Principal] = e.budgets.searchSteps - e.searchSteps
	}
	e.searchSteps = common
	return result
}

// admit returns the writable session if the request should be executed. Otherwise, it returns a cached
// response or a rejection.
func (e *Engine) admit(r *Request, fingerprint uint64) (*session, Result) {
	s, rejection := e.living(r.Session)
	if rejection != nil {
		return nil, rejection
	}
	s = e.touchSession(s)
	e.acknowledge(s, r)
	if r.Sequence <= s.ackedThrough {
		testprobe.Reached(testprobe.EngineRejectedWhatWasAcknowledged)
		return nil, e.reject(ReasonSequenceAcknowledged)
	}
	if r.Sequence > s.ackedThrough+ReplyWindow {
		return nil, e.reject(ReasonSequenceTooHigh)
	}
	if i, found := s.findReply(r.Sequence); found {
		kept := &s.replies[i]
		if kept.fingerprint != fingerprint && kept.fingerprint != anyRequest {
			return nil, e.reject(ReasonSequenceReused)
		}
		if kept.fingerprint == anyRequest {
			testprobe.Reached(testprobe.EngineCameAfterItsCancellation)
		}
		testprobe.Reached(testprobe.EngineAnsweredAgain)
		return nil, kept.result
	}
	return s, nil
}

// findReply returns the index of the cached response for a sequence number, or the insertion point if
// there is none.
func (s *session) findReply(sequence uint64) (int, bool) {
	last := len(s.replies) - 1
	if last < 0 || s.replies[last].sequence < sequence {
		return last + 1, false // the usual case: requests arrive in order
	}
	return slices.BinarySearchFunc(s.replies, sequence, func(r reply, q uint64) int {
		return cmp.Compare(r.sequence, q)
	})
}

// keep caches a response for retries.
func (e *Engine) keep(s *session, sequence, fingerprint uint64, result Result) {
	i, _ := s.findReply(sequence)
	s.replies = slices.Insert(s.replies, i, reply{sequence, fingerprint, result})
	s.lastSequence = max(s.lastSequence, sequence)
	e.keeps(s, memoryOf(result))
}

// conclude stores a wait outcome until the client acknowledges it.
func (e *Engine) conclude(s *session, o WaitOutcome) {
	s.unshareClientState()
	s.endedWaits = append(s.endedWaits, o)
	e.keeps(s, outcomeBytes)
}

// forgetReplies deletes cached responses up to and including the given sequence number.
func (e *Engine) forgetReplies(s *session, through uint64) {
	i, memory := 0, 0
	for i < len(s.replies) && s.replies[i].sequence <= through {
		memory += memoryOf(s.replies[i].result)
		i++
	}
	s.replies = slices.Delete(s.replies, 0, i)
	e.keeps(s, -memory)
}

// acknowledge deletes the responses and outcomes that the client no longer needs.
func (e *Engine) acknowledge(s *session, r *Request) {
	if r.AckedThrough > s.ackedThrough {
		s.ackedThrough = r.AckedThrough
		e.forgetReplies(s, s.ackedThrough)
	}
	i := 0
	for i < len(s.endedWaits) && s.endedWaits[i].Position.Compare(r.EventsSeenThrough) <= 0 {
		i++
	}
	s.endedWaits = slices.Delete(s.endedWaits, 0, i)
	e.keeps(s, -i*outcomeBytes)
}
