package engine

import (
	"cmp"
	"slices"

	"lockstep/engine/fingerprint"
	"lockstep/internal/testprobe"
)

// executeExactlyOnce executes a session command exactly once. The response is cached until the client
// acknowledges it, and is returned to any retry with the same sequence number and body. Session and
// sequence number errors are not cached, because they have no effect and recur for as long as their
// cause persists.
func (e *Engine) executeExactlyOnce(c Command) Result {
	header := c.header()
	e.buffers.encodedBytes = appendRequestIdentity(e.buffers.encodedBytes[:0], c)
	fingerprint := fingerprint.Of(uint64(c.Kind()), e.buffers.encodedBytes) | 1 // set a bit so that it never equals wildcardFingerprint
	s, response := e.deduplicateRequest(header, fingerprint)
	if response != nil {
		return response
	}
	result := e.checkPermissions(s, c)
	if result == nil {
		result = e.checkRoutes(s, c)
	}
	if result == nil {
		result = e.dispatchWithSearchBudget(s, c)
	}
	if s.state == SessionExpired {
		return result // the session has ended, so there is nothing to cache
	}
	e.cacheResponse(s, header.Sequence, fingerprint, result)
	return result
}

// appendRequestIdentity appends the body of a request without the fields that may differ between attempts.
func appendRequestIdentity(dst []byte, c Command) []byte {
	if a, ok := c.(*Acquire); ok && a.Source != nil {
		plain := *a
		plain.Source = nil
		return newEncoder(dst).acquire(&plain).data
	}
	if a, ok := c.(*ActivateCluster); ok {
		plain := *a
		plain.Token = 0
		c = &plain
	}
	return newEncoder(dst).body(c).data
}

// dispatchWithSearchBudget executes a request against its principal's search budget, so that one principal
// cannot starve deadlock handling for the others.
func (e *Engine) dispatchWithSearchBudget(s *session, c Command) Result {
	sharedSteps, principalSteps := e.searchStepsLeft, e.workLimits.searchSteps-e.searchStepsByPrincipal[s.client.Principal]
	e.searchStepsLeft = principalSteps
	result := e.dispatchRequest(s, c)
	if e.searchStepsLeft != principalSteps {
		e.searchStepsByPrincipal[s.client.Principal] = e.workLimits.searchSteps - e.searchStepsLeft
	}
	e.searchStepsLeft = sharedSteps
	return result
}

// deduplicateRequest returns the writable session if the request should be executed. Otherwise, it
// returns a cached response or a rejection.
func (e *Engine) deduplicateRequest(r *Request, fingerprint uint64) (*session, Result) {
	s, rejection := e.findOpenSession(r.Session)
	if rejection != nil {
		return nil, rejection
	}
	s = e.mutableSession(s)
	e.processAcks(s, r)
	if r.Sequence <= s.ackedThrough {
		testprobe.Reached(testprobe.EngineRejectedAckedSequence)
		return nil, e.reject(ReasonSequenceAcknowledged)
	}
	if r.Sequence > s.ackedThrough+ResponseWindow {
		return nil, e.reject(ReasonSequenceTooHigh)
	}
	if i, found := s.findCachedResponse(r.Sequence); found {
		cached := &s.cachedResponses[i]
		if cached.fingerprint != fingerprint && cached.fingerprint != wildcardFingerprint {
			return nil, e.reject(ReasonSequenceReused)
		}
		if cached.fingerprint == wildcardFingerprint {
			testprobe.Reached(testprobe.EngineRequestArrivedAfterCancel)
		}
		testprobe.Reached(testprobe.EngineReplayedStoredResponse)
		return nil, cached.result
	}
	return s, nil
}

// findCachedResponse returns the index of the cached response for a sequence number, or the insertion point if
// there is none.
func (s *session) findCachedResponse(sequence uint64) (int, bool) {
	last := len(s.cachedResponses) - 1
	if last < 0 || s.cachedResponses[last].sequence < sequence {
		return last + 1, false // the usual case: requests arrive in order
	}
	return slices.BinarySearchFunc(s.cachedResponses, sequence, func(r cachedResponse, q uint64) int {
		return cmp.Compare(r.sequence, q)
	})
}

func (e *Engine) cacheResponse(s *session, sequence, fingerprint uint64, result Result) {
	i, _ := s.findCachedResponse(sequence)
	s.cachedResponses = slices.Insert(s.cachedResponses, i, cachedResponse{sequence, fingerprint, result})
	s.lastSequence = max(s.lastSequence, sequence)
	e.chargeResponseBytes(s, responseBytes(result))
}

func (e *Engine) recordWaitOutcome(s *session, o WaitOutcome) {
	s.unshareSessionProtocolState()
	s.waitOutcomes = append(s.waitOutcomes, o)
	e.chargeResponseBytes(s, waitOutcomeBytes)
}

func (e *Engine) dropCachedResponses(s *session, through uint64) {
	i, memory := 0, 0
	for i < len(s.cachedResponses) && s.cachedResponses[i].sequence <= through {
		memory += responseBytes(s.cachedResponses[i].result)
		i++
	}
	s.cachedResponses = slices.Delete(s.cachedResponses, 0, i)
	e.chargeResponseBytes(s, -memory)
}

// processAcks deletes the responses and outcomes that the client no longer needs.
func (e *Engine) processAcks(s *session, r *Request) {
	if r.AckedThrough > s.ackedThrough {
		s.ackedThrough = r.AckedThrough
		e.dropCachedResponses(s, s.ackedThrough)
	}
	i := 0
	for i < len(s.waitOutcomes) && s.waitOutcomes[i].Position.Compare(r.EventsSeenThrough) <= 0 {
		i++
	}
	s.waitOutcomes = slices.Delete(s.waitOutcomes, 0, i)
	e.chargeResponseBytes(s, -i*waitOutcomeBytes)
}
