package serving

import (
	"cmp"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

var (
	// A client has at most one bind request in flight per session and connection.
	bindsOnce = newRule("BindsOnce")
	// A client rebinds a session after the node interrupts its event stream.
	interruptionsAreHeeded = newRule("InterruptionsAreHeeded")
)

// maxRound is the number of round trips allowed for draining requests that were queued before an interruption.
const maxRound = 2

// client is a client process.
type client struct {
	process
	// openings holds the time of the first open request for each secret. Retries do not renew a session.
	openings map[string]instant
	caches   caches
}

// ClientStarted observes a new client process. Reading its clocks must never block.
func (m *Monitor) ClientStarted(name string, c clocks.Clocks) {
	m.clients[name] = &client{process: process{m, name, c}, openings: map[string]instant{}, caches: newCaches()}
}

func (c *client) decoderOf(purpose transport.Purpose) *decoder {
	if purpose == transport.PurposeWatch {
		return c.watching()
	}
	s := &clientStream{client: c, pending: map[uint64]*attempt{}, bindings: map[uint64]*binding{}}
	return &decoder{decoding(s.request), decoding(s.reply)}
}

// clientStream is the client side of a request stream.
type clientStream struct {
	*client
	pending  map[uint64]*attempt
	bindings map[uint64]*binding
}

// binding tracks a session that receives its events on a particular stream.
type binding struct {
	*clientSession
	// needsState is set until the client receives the session state. Until then, it must skip the session's events.
	needsState bool
	// round counts the session's round trips since its event stream was interrupted. It is 0 if there
	// has been no interruption.
	round int
}

// attempt is one transmission of a request.
type attempt struct {
	frame  *lockstepv1.ClientFrame
	stream *clientStream
	sent   instant
	// tenant and sequence are the request's session and sequence number. They are zero if the request
	// has no header.
	tenant   *clientSession
	sequence uint64
	// binding is the session's binding at the time the request was sent, and round is the value of
	// binding.round at that time. They are only set if the request has a header.
	binding *binding
	round   int
	// denied is set if a node reported that it did not execute this attempt.
	denied bool
	// retryAt is the earliest allowed retry time, or 0. hasty counts consecutive early retries.
	retryAt instant
	hasty   int
}

func (s *clientStream) request(f *lockstepv1.ClientFrame) {
	a := &attempt{frame: f, stream: s, sent: s.now()}
	if bind := f.GetBindSession(); bind != nil {
		s.checkBinding(bind)
	}
	if s.pending[f.GetId()] == nil { // a malicious client reuses IDs, and only its first request succeeds
		s.pending[f.GetId()] = a
	}
	if open := f.GetOpenSession(); open != nil {
		s.openings[string(open.GetSecret())] = cmp.Or(s.openings[string(open.GetSecret())], a.sent)
	}
	if release := f.GetReleaseLease(); release != nil {
		s.caches.released(release.GetSecret(), a.sent)
	}
	// A malicious client sends requests for sessions that it has not bound.
	h := headerOf(f)
	if t := s.tenants[h.GetSession()]; t != nil && s.bindings[t.session] != nil {
		a.tenant = t
		a.sequence = h.GetSequence()
		a.binding = s.bindings[t.session]
		a.round = a.binding.round
		s.require(interruptionsAreHeeded, a.round <= maxRound,
			"%s kept using session %d after its event stream was interrupted", s.name, t.session)
		t.checkHeader(h)
		t.checkRetry(a)
		t.recordReleases(a)
	}
}

func (s *clientStream) checkBinding(bind *lockstepv1.BindSession) {
	twice := false
	for _, a := range s.pending {
		twice = twice || proto.Equal(a.frame.GetBindSession(), bind)
	}
	s.require(bindsOnce, !twice, "%s sent concurrent bind requests for session %d", s.name, bind.GetSession())
}

func (s *clientStream) reply(f *lockstepv1.NodeFrame) {
	if a := s.pending[f.GetId()]; a != nil {
		delete(s.pending, f.GetId())
		s.responded(a, f)
	}
	b := s.bindings[cmp.Or(f.GetSession(), f.GetSessionEvents().GetSession())]
	if b == nil {
		return
	}
	if f.GetSessionEvents().GetInterrupted() {
		b.round = 1
	}
	b.decided(f.GetSequence(), f)
	if b.needsState {
		return
	}
	b.received = later(b.received, positionOf(f))
	for _, e := range f.GetSessionEvents().GetEvents() {
		b.received = later(b.received, position(e.GetPosition()))
	}
}

func (s *clientStream) responded(a *attempt, f *lockstepv1.NodeFrame) {
	s.caches.responded(a, f)
	if session, binds := boundBy(a.frame, f); binds {
		s.bind(session, a, f)
	}
	if p := f.GetProblem(); p != nil {
		a.denied = denies(f)
		a.retryAt = s.now() + max(time.Duration(p.GetRetryAfterNs()), time.Nanosecond)
	}
	if a.round > 0 {
		a.binding.round = max(a.binding.round, a.round+1)
	}
	if a.tenant != nil && isFinal(f) {
		a.tenant.decided(a.sequence, f)
	}
	for i, h := range a.frame.GetSendHeartbeats().GetHeartbeats() {
		t, results := s.tenants[h.GetSession()], f.GetHeartbeatReply().GetResults()
		if t != nil && i < len(results) && results[i].GetState() == lockstepv1.HeartbeatResult_STATE_ALIVE {
			t.renew(a.sent, results[i], position(results[i].GetLastGrantChange()))
		}
	}
	b := s.bindings[cmp.Or(a.frame.GetValidate().GetSession(), a.frame.GetGetSession().GetSession())]
	if v := f.GetValidated(); b != nil && v != nil {
		b.learnHold(v.GetGrant(), a.sent, v.GetHoldRemainingNs())
	}
	if state := f.GetSessionState(); b != nil && state != nil {
		b.needsState = false
		b.learnState(state, a.sent)
	}
}

// isFinal reports whether a response is non-retryable.
func isFinal(f *lockstepv1.NodeFrame) bool {
	code := f.GetProblem().GetCode()
	return f.GetProblem() == nil || code == lockstepv1.Code_CODE_INVALID || code == lockstepv1.Code_CODE_NOT_PERMITTED
}

func (s *clientStream) bind(session uint64, a *attempt, f *lockstepv1.NodeFrame) {
	if s.tenants[session] == nil && f.GetSessionBound() == nil {
		s.tenants[session] = newClientSession(s.client, session)
	}
	t := s.tenants[session]
	if t == nil || t.client != s.client {
		return
	}
	if opened := f.GetSessionOpened(); opened != nil {
		t.renew(s.openings[string(a.frame.GetOpenSession().GetSecret())], opened, positionOf(f))
	}
	b := &binding{clientSession: t, needsState: f.GetSessionOpened() == nil && t.hasStakeAt(positionOf(f))}
	if !b.needsState {
		t.received = later(t.received, positionOf(f))
	}
	s.bindings[t.session] = b
}
