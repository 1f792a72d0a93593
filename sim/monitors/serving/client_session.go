package serving

import (
	"slices"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

var (
	// A client only acknowledges responses it has received, and keeps its sequence numbers within the window.
	ruleSequencesStayInWindow = newRule("SequencesStayInWindow")
	// A client reuses a sequence number only if every attempt of the original request was rejected.
	ruleSequencesAreNotReused = newRule("SequencesAreNotReused")
	// A client waits at least as long as the node specified before retrying on the same stream.
	ruleRetriesBackOff = newRule("RetriesBackOff")
	// The grants that a client considers valid must match the log at a position up to which it has
	// received every event. After binding a session, the client must load the session state first.
	ruleClientGrantsMatchLog = newRule("ClientGrantsMatchLog")
)

// maxEarlyRetries is the number of consecutive immediate retries allowed, since a new request can look like a
// retry of an abandoned one.
const maxEarlyRetries = 2

type clientSession struct {
	*clientMonitor
	sessionID uint64
	// completedSequences is the set of requests with a known outcome.
	attemptsBySequence map[uint64][]*requestAttempt
	completedSequences map[uint64]bool
	// maxAckedSequence and maxSeenPosition are the highest values sent in request headers.
	// seenPositionUpdatedAt is when maxSeenPosition last increased.
	maxAckedSequence      uint64
	maxSeenPosition       engine.Position
	seenPositionUpdatedAt bootTime
	// grantUpdatePosition is the position through which the client has received grant updates.
	grantUpdatePosition engine.Position
	// lostGrants holds grants that an error response reported as lost. A grant may briefly remain
	// in the log after its hold limit expires.
	lostGrants map[*loggedGrant]bool
	validityTracker
}

func newClientSession(c *clientMonitor, session uint64) *clientSession {
	return &clientSession{
		clientMonitor: c, sessionID: session, attemptsBySequence: map[uint64][]*requestAttempt{}, completedSequences: map[uint64]bool{},
		lostGrants: map[*loggedGrant]bool{}, validityTracker: newValidityTracker(),
	}
}

func (cs *clientSession) checkHeader(h *lockstepv1.RequestHeader) {
	for cs.maxAckedSequence < h.GetAckedThrough() {
		cs.maxAckedSequence++
		if !cs.require(ruleSequencesStayInWindow, cs.completedSequences[cs.maxAckedSequence],
			"%s acknowledged response %d in session %d before receiving it",
			cs.name, cs.maxAckedSequence, cs.sessionID) {
			return
		}
	}
	ahead := h.GetSequence() - h.GetAckedThrough()
	cs.require(ruleSequencesStayInWindow, ahead >= 1 && ahead <= engine.ResponseWindow,
		"%s sent request %d in session %d while acknowledging %d",
		cs.name, h.GetSequence(), cs.sessionID, h.GetAckedThrough())
	if seen := toEnginePosition(h.GetEventsSeenThrough()); seen.Compare(cs.maxSeenPosition) > 0 {
		cs.maxSeenPosition = seen
		cs.seenPositionUpdatedAt = cs.now()
		cs.require(ruleClientGrantsMatchLog, seen.Compare(cs.grantUpdatePosition) <= 0,
			"%s claims to have events for session %d through %v, but received them only through %v",
			cs.name, cs.sessionID, seen, cs.grantUpdatePosition)
	}
}

func (cs *clientSession) checkRetry(a *requestAttempt) {
	earlier := cs.attemptsBySequence[a.sequence]
	cs.attemptsBySequence[a.sequence] = append(earlier, a)
	if len(earlier) == 0 {
		return
	}
	last := earlier[len(earlier)-1]
	same := proto.Equal(withoutHeader(last.frame), withoutHeader(a.frame))
	cs.require(ruleSequencesAreNotReused, same || cs.firstInDoubtAttempt(a.sequence) == a,
		"%s reuses sequence number %d of session %d, whose first request may have been executed", cs.name, a.sequence, cs.sessionID)
	if same && last.stream == a.stream {
		if a.sentAt < last.retryAt {
			a.earlyRetryCount = last.earlyRetryCount + 1
		}
		cs.require(ruleRetriesBackOff, a.earlyRetryCount <= maxEarlyRetries, "%s retried request %d in session %d too early, %d times in a row",
			cs.name, a.sequence, cs.sessionID, a.earlyRetryCount)
	}
}

func withoutHeader(f *lockstepv1.ClientFrame) proto.Message {
	body := proto.Clone(frameBody(f))
	body.(headerGetter).GetHeader().Reset()
	return body
}

// firstInDoubtAttempt returns the first copy of a request that may have been executed, or nil.
func (cs *clientSession) firstInDoubtAttempt(sequence uint64) *requestAttempt {
	if i := slices.IndexFunc(cs.attemptsBySequence[sequence], func(a *requestAttempt) bool { return !a.wasRejected }); i >= 0 {
		return cs.attemptsBySequence[sequence][i]
	}
	return nil
}

func (cs *clientSession) recordOutcome(sequence uint64, f *lockstepv1.NodeFrame) {
	cs.completedSequences[sequence] = true
	a := cs.firstInDoubtAttempt(sequence)
	if a == nil {
		return
	}
	if f.GetCancelled() != nil {
		cs.completedSequences[a.frame.GetCancel().GetTargetSequence()] = true
	}
	if granted := f.GetGranted(); granted != nil {
		cs.recordHoldDeadline(granted.GetGrant(), a.sentAt, granted.GetHoldRemainingNs())
		for _, g := range granted.GetAdditionalGrants() {
			cs.recordHoldDeadline(g, a.sentAt, granted.GetHoldRemainingNs())
		}
	}
	if f.GetRejection().GetReason() == lockstepv1.Reason_REASON_NOT_HOLDER {
		if body, ok := frameBody(a.frame).(tokenGetter); ok {
			cs.lostGrants[cs.log.grantsByToken[body.GetToken()]] = true
		}
	}
}

func (cs *clientSession) recordSessionState(state *lockstepv1.SessionState, sentAt bootTime) {
	cs.grantUpdatePosition = maxPosition(cs.grantUpdatePosition, toEnginePosition(state.GetPosition()))
	for _, g := range state.GetGrants() {
		cs.recordHoldDeadline(g.GetGrant(), sentAt, g.GetHoldRemainingNs())
	}
	for _, response := range state.GetResponses() {
		cs.recordOutcome(response.GetSequence(), response)
	}
}

func (cs *clientSession) holdsOrWaitsAt(pos engine.Position) bool {
	s := cs.log.getOrCreateSession(cs.sessionID).stateAt(pos.Index)
	count := int(s.grantCount + s.waiterCount)
	for g := range cs.lostGrants {
		if g != nil && !g.hasEndedAsOf(pos) {
			count--
		}
	}
	return count > 0
}
