package serving

import (
	"slices"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
)

var (
	// A client acknowledges only answers that it has received, and keeps its sequence numbers within the window above them.
	repliesInWindow = newRule("RepliesInWindow")
	// A client gives a sequence number to another request only if nodes have denied each copy of the first.
	sequencesAreNotReused = newRule("SequencesAreNotReused")
	// A client pauses before it repeats a request on the same stream, for at least the time that the node has named.
	retriesBackOff = newRule("RetriesBackOff")
	// A client's grants are those of the log at a position that it has reached without a gap. After a binding, that takes the state.
	viewIsOfTheLog = newRule("ViewIsOfTheLog")
)

// maxHasty is how many consecutive retries may come without a pause. A new request can look like the retry of one that was given up.
const maxHasty = 2

// tenant is what a client process has sent and received for a session.
type tenant struct {
	*client
	session uint64
	// attempts holds the copies of each request, and answered the requests whose outcome has arrived.
	attempts  map[uint64][]*attempt
	responded map[uint64]bool
	// acknowledged and seen are the highest values in its headers. seenAt is when seen last rose.
	acknowledged uint64
	seen         engine.Position
	seenAt       instant
	// received is the position up to which it can know the session's grants.
	received engine.Position
	// rejected holds the grants of which a rejection has said that they are over. A hold that has run out may stay in the log for a moment.
	rejected map[*grant]bool
	validity
}

func newTenant(c *client, session uint64) *tenant {
	return &tenant{
		client: c, session: session, attempts: map[uint64][]*attempt{}, responded: map[uint64]bool{},
		rejected: map[*grant]bool{}, validity: newValidity(),
	}
}

func (t *tenant) checkHeader(h *lockstepv1.RequestHeader) {
	for t.acknowledged < h.GetAcknowledgedThrough() {
		t.acknowledged++
		if !t.require(repliesInWindow, t.responded[t.acknowledged], "%s acknowledges answer %d of session %d, which it has not received",
			t.name, t.acknowledged, t.session) {
			return
		}
	}
	ahead := h.GetSequence() - h.GetAcknowledgedThrough()
	t.require(repliesInWindow, ahead >= 1 && ahead <= engine.ReplyWindow, "%s sends request %d of session %d, and acknowledges %d",
		t.name, h.GetSequence(), t.session, h.GetAcknowledgedThrough())
	if seen := position(h.GetSeenThrough()); seen.Compare(t.seen) > 0 {
		t.seen = seen
		t.seenAt = t.now()
		t.require(viewIsOfTheLog, seen.Compare(t.received) <= 0, "%s claims the events of session %d up to %v, and has them up to %v",
			t.name, t.session, seen, t.received)
	}
}

func (t *tenant) checkRetry(a *attempt) {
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
		t.require(retriesBackOff, a.hasty <= maxHasty, "%s repeats request %d of session %d too early, %d times in a row",
			t.name, a.sequence, t.session, a.hasty)
	}
}

func withoutHeader(f *lockstepv1.ClientFrame) proto.Message {
	body := proto.Clone(bodyOf(f))
	body.(hasHeader).GetHeader().Reset()
	return body
}

// firstInDoubt returns the first copy of a request that may have been executed, or nil.
func (t *tenant) firstInDoubt(sequence uint64) *attempt {
	if i := slices.IndexFunc(t.attempts[sequence], func(a *attempt) bool { return !a.denied }); i >= 0 {
		return t.attempts[sequence][i]
	}
	return nil
}

// decided records the response to a request.
func (t *tenant) decided(sequence uint64, f *lockstepv1.NodeFrame) {
	t.responded[sequence] = true
	a := t.firstInDoubt(sequence)
	if a == nil {
		return
	}
	if f.GetCancelled() != nil {
		t.responded[a.frame.GetCancel().GetTarget()] = true
	}
	if granted := f.GetGranted(); granted != nil {
		t.learnHold(granted.GetGrant(), a.sent, granted.GetHoldRemainingNs())
		for _, g := range granted.GetAnd() {
			t.learnHold(g, a.sent, granted.GetHoldRemainingNs())
		}
	}
	if f.GetRejection().GetReason() == lockstepv1.Reason_REASON_NOT_HOLDER {
		if body, has := bodyOf(a.frame).(hasToken); has {
			t.rejected[t.log.grants[body.GetToken()]] = true
		}
	}
}

func (t *tenant) learnState(state *lockstepv1.SessionState, asked instant) {
	t.received = later(t.received, position(state.GetPosition()))
	for _, g := range state.GetGrants() {
		t.learnHold(g.GetGrant(), asked, g.GetHoldRemainingNs())
	}
	for _, response := range state.GetResponses() {
		t.decided(response.GetSequence(), response)
	}
}

// hasStakeAt reports whether the session has a wait or a grant at a position. Its client then has a grant or an open request.
func (t *tenant) hasStakeAt(at engine.Position) bool {
	s := t.log.session(t.session).at(at.Index)
	stakes := int(s.grants + s.waiters)
	for g := range t.rejected {
		if g != nil && !g.endedBy(at) {
			stakes--
		}
	}
	return stakes > 0
}
