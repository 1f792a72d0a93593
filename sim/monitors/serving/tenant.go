package serving

import (
	"slices"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

var (
	// A client only acknowledges responses it has received, and keeps its sequence numbers within the window.
	repliesInWindow = newRule("ResponsesInWindow")
	// A client reuses a sequence number only if every attempt of the original request was rejected.
	sequencesAreNotReused = newRule("SequencesAreNotReused")
	// A client waits at least as long as the node specified before retrying on the same stream.
	retriesBackOff = newRule("RetriesBackOff")
	// The grants that a client considers valid must match the log at a position up to which it has
	// received every event. After binding a session, the client must load the session state first.
	viewIsOfTheLog = newRule("ViewIsOfTheLog")
)

// maxHasty is the number of consecutive immediate retries allowed, since a new request can look like a
// retry of an abandoned one.
const maxHasty = 2

// clientSession tracks a client's traffic for one session.
type clientSession struct {
	*client
	session uint64
	// attempts holds every attempt of each request. responded is the set of requests with a known outcome.
	attempts  map[uint64][]*attempt
	responded map[uint64]bool
	// acknowledged and seen are the highest values sent in request headers. seenAt is when seen last increased.
	acknowledged uint64
	seen         engine.Position
	seenAt       instant
	// received is the position through which the client has received grant updates.
	received engine.Position
	// rejected holds grants that an error response reported as lost. A grant may briefly remain in the log after its hold limit expires.
	rejected map[*grant]bool
	validity
}

func newClientSession(c *client, session uint64) *clientSession {
	return &clientSession{
		client: c, session: session, attempts: map[uint64][]*attempt{}, responded: map[uint64]bool{},
		rejected: map[*grant]bool{}, validity: newValidity(),
	}
}

func (t *clientSession) checkHeader(h *lockstepv1.RequestHeader) {
	for t.acknowledged < h.GetAckedThrough() {
		t.acknowledged++
		if !t.require(repliesInWindow, t.responded[t.acknowledged], "%s acknowledged response %d in session %d before receiving it",
			t.name, t.acknowledged, t.session) {
			return
		}
	}
	ahead := h.GetSequence() - h.GetAckedThrough()
	t.require(repliesInWindow, ahead >= 1 && ahead <= engine.ResponseWindow, "%s sent request %d in session %d while acknowledging %d",
		t.name, h.GetSequence(), t.session, h.GetAckedThrough())
	if seen := position(h.GetEventsSeenThrough()); seen.Compare(t.seen) > 0 {
		t.seen = seen
		t.seenAt = t.now()
		t.require(viewIsOfTheLog, seen.Compare(t.received) <= 0,
			"%s claims to have events for session %d through %v, but received them only through %v",
			t.name, t.session, seen, t.received)
	}
}

func (t *clientSession) checkRetry(a *attempt) {
	earlier := t.attempts[a.sequence]
	t.attempts[a.sequence] = append(earlier, a)
	if len(earlier) == 0 {
		return
	}
	last := earlier[len(earlier)-1]
	same := proto.Equal(withoutHeader(last.frame), withoutHeader(a.frame))
	t.require(sequencesAreNotReused, same || t.firstInDoubt(a.sequence) == a,
		"%s reuses sequence number %d of session %d, whose first request may have been executed", t.name, a.sequence, t.session)
	if same && last.stream == a.stream {
		if a.sent < last.retryAt {
			a.hasty = last.hasty + 1
		}
		t.require(retriesBackOff, a.hasty <= maxHasty, "%s retried request %d in session %d too early, %d times in a row",
			t.name, a.sequence, t.session, a.hasty)
	}
}

func withoutHeader(f *lockstepv1.ClientFrame) proto.Message {
	body := proto.Clone(bodyOf(f))
	body.(hasHeader).GetHeader().Reset()
	return body
}

// firstInDoubt returns the first copy of a request that may have been executed, or nil.
func (t *clientSession) firstInDoubt(sequence uint64) *attempt {
	if i := slices.IndexFunc(t.attempts[sequence], func(a *attempt) bool { return !a.denied }); i >= 0 {
		return t.attempts[sequence][i]
	}
	return nil
}

// decided records the response to a request.
func (t *clientSession) decided(sequence uint64, f *lockstepv1.NodeFrame) {
	t.responded[sequence] = true
	a := t.firstInDoubt(sequence)
	if a == nil {
		return
	}
	if f.GetCancelled() != nil {
		t.responded[a.frame.GetCancel().GetTargetSequence()] = true
	}
	if granted := f.GetGranted(); granted != nil {
		t.learnHold(granted.GetGrant(), a.sent, granted.GetHoldRemainingNs())
		for _, g := range granted.GetAdditionalGrants() {
			t.learnHold(g, a.sent, granted.GetHoldRemainingNs())
		}
	}
	if f.GetRejection().GetReason() == lockstepv1.Reason_REASON_NOT_HOLDER {
		if body, has := bodyOf(a.frame).(hasToken); has {
			t.rejected[t.log.grants[body.GetToken()]] = true
		}
	}
}

func (t *clientSession) learnState(state *lockstepv1.SessionState, asked instant) {
	t.received = later(t.received, position(state.GetPosition()))
	for _, g := range state.GetGrants() {
		t.learnHold(g.GetGrant(), asked, g.GetHoldRemainingNs())
	}
	for _, response := range state.GetResponses() {
		t.decided(response.GetSequence(), response)
	}
}

// hasStakeAt reports whether the session holds or is waiting for a lock at the given position.
func (t *clientSession) hasStakeAt(at engine.Position) bool {
	s := t.log.session(t.session).at(at.Index)
	stakes := int(s.grants + s.waiters)
	for g := range t.rejected {
		if g != nil && !g.endedBy(at) {
			stakes--
		}
	}
	return stakes > 0
}
