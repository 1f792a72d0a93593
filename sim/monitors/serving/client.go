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
	ruleNoConcurrentBinds = newRule("NoConcurrentBinds")
	// A client rebinds a session after the node interrupts its event stream.
	ruleClientRebindsAfterInterruption = newRule("ClientRebindsAfterInterruption")
)

// maxRoundTripsAfterInterrupt is the number of round trips allowed for draining requests that were
// queued before an interruption.
const maxRoundTripsAfterInterrupt = 2

type clientMonitor struct {
	monitoredProcess
	// firstOpenAtBySecret ignores retries, which do not renew a session.
	firstOpenAtBySecret map[string]bootTime
	caches              cacheTracker
}

// RegisterClient observes a new client process. Reading its clocks must never block.
func (m *Monitor) RegisterClient(name string, c clocks.Clocks) {
	m.clients[name] = &clientMonitor{
		monitoredProcess: monitoredProcess{m, name, c}, firstOpenAtBySecret: map[string]bootTime{}, caches: newCacheTracker(),
	}
}

func (c *clientMonitor) newStreamObserver(purpose transport.StreamPurpose) *streamObserver {
	if purpose == transport.PurposeWatch {
		return c.newWatchObserver()
	}
	s := &clientStream{clientMonitor: c, pendingByID: map[uint64]*requestAttempt{}, bindingsBySession: map[uint64]*sessionBinding{}}
	return &streamObserver{decodeAndObserve(s.observeRequest), decodeAndObserve(s.observeNodeFrame)}
}

type clientStream struct {
	*clientMonitor
	pendingByID       map[uint64]*requestAttempt
	bindingsBySession map[uint64]*sessionBinding
}

// sessionBinding tracks a session that receives its events on a particular stream.
type sessionBinding struct {
	*clientSession
	// awaitsSessionState is set until the client receives the session state. Until then, it must
	// skip the session's events.
	awaitsSessionState bool
	// roundTripsSinceInterrupt counts the session's round trips since its event stream was
	// interrupted. It is 0 if there has been no interruption.
	roundTripsSinceInterrupt int
}

// requestAttempt is one transmission of a request.
type requestAttempt struct {
	frame  *lockstepv1.ClientFrame
	stream *clientStream
	sentAt bootTime
	// session and sequence are zero if the request has no header.
	session  *clientSession
	sequence uint64
	// sessionBinding and roundTripsSinceInterrupt are copied from the session when the request is sent. They are
	// only set if the request has a header.
	sessionBinding           *sessionBinding
	roundTripsSinceInterrupt int
	// wasRejected is set if a node reported that it did not execute this attempt.
	wasRejected bool
	// retryAt is the earliest allowed retry time, or 0. earlyRetryCount counts consecutive early
	// retries.
	retryAt         bootTime
	earlyRetryCount int
}

func (s *clientStream) observeRequest(f *lockstepv1.ClientFrame) {
	a := &requestAttempt{frame: f, stream: s, sentAt: s.now()}
	if bind := f.GetBindSession(); bind != nil {
		s.checkNoConcurrentBind(bind)
	}
	if s.pendingByID[f.GetId()] == nil { // a malicious client reuses IDs, and only its first request succeeds
		s.pendingByID[f.GetId()] = a
	}
	if open := f.GetOpenSession(); open != nil {
		s.firstOpenAtBySecret[string(open.GetSecret())] = cmp.Or(s.firstOpenAtBySecret[string(open.GetSecret())], a.sentAt)
	}
	if release := f.GetReleaseLease(); release != nil {
		s.caches.recordLeaseRelease(release.GetSecret(), a.sentAt)
	}
	// A malicious client sends requests for sessions that it has not bound.
	h := requestHeader(f)
	if t := s.clientSessions[h.GetSession()]; t != nil && s.bindingsBySession[t.sessionID] != nil {
		a.session = t
		a.sequence = h.GetSequence()
		a.sessionBinding = s.bindingsBySession[t.sessionID]
		a.roundTripsSinceInterrupt = a.sessionBinding.roundTripsSinceInterrupt
		s.require(ruleClientRebindsAfterInterruption, a.roundTripsSinceInterrupt <= maxRoundTripsAfterInterrupt,
			"%s kept using session %d after its event stream was interrupted", s.name, t.sessionID)
		t.checkHeader(h)
		t.checkRetry(a)
		t.recordReleases(a)
	}
}

func (s *clientStream) checkNoConcurrentBind(bind *lockstepv1.BindSession) {
	isDuplicate := false
	for _, a := range s.pendingByID {
		isDuplicate = isDuplicate || proto.Equal(a.frame.GetBindSession(), bind)
	}
	s.require(ruleNoConcurrentBinds, !isDuplicate, "%s sent concurrent bind requests for session %d", s.name, bind.GetSession())
}

func (s *clientStream) observeNodeFrame(f *lockstepv1.NodeFrame) {
	if a := s.pendingByID[f.GetId()]; a != nil {
		delete(s.pendingByID, f.GetId())
		s.recordResponse(a, f)
	}
	b := s.bindingsBySession[cmp.Or(f.GetSession(), f.GetSessionEvents().GetSession())]
	if b == nil {
		return
	}
	if f.GetSessionEvents().GetInterrupted() {
		b.roundTripsSinceInterrupt = 1
	}
	b.recordOutcome(f.GetSequence(), f)
	if b.awaitsSessionState {
		return
	}
	b.grantUpdatePosition = maxPosition(b.grantUpdatePosition, responsePosition(f))
	for _, e := range f.GetSessionEvents().GetEvents() {
		b.grantUpdatePosition = maxPosition(b.grantUpdatePosition, toEnginePosition(e.GetPosition()))
	}
}

func (s *clientStream) recordResponse(a *requestAttempt, f *lockstepv1.NodeFrame) {
	s.caches.recordResponse(a, f)
	if session, isBind := sessionIDBoundBy(a.frame, f); isBind {
		s.recordBind(session, a, f)
	}
	if p := f.GetProblem(); p != nil {
		a.wasRejected = reportsNotExecuted(f)
		a.retryAt = s.now() + max(time.Duration(p.GetRetryAfterNs()), time.Nanosecond)
	}
	if a.roundTripsSinceInterrupt > 0 {
		a.sessionBinding.roundTripsSinceInterrupt = max(a.sessionBinding.roundTripsSinceInterrupt, a.roundTripsSinceInterrupt+1)
	}
	if a.session != nil && isFinalResponse(f) {
		a.session.recordOutcome(a.sequence, f)
	}
	for i, h := range a.frame.GetSendHeartbeats().GetHeartbeats() {
		t, results := s.clientSessions[h.GetSession()], f.GetHeartbeatReply().GetResults()
		if t != nil && i < len(results) && results[i].GetState() == lockstepv1.HeartbeatResult_STATE_ALIVE {
			t.recordRenewal(a.sentAt, results[i], toEnginePosition(results[i].GetLastGrantChange()))
		}
	}
	b := s.bindingsBySession[cmp.Or(a.frame.GetValidate().GetSession(), a.frame.GetGetSession().GetSession())]
	if v := f.GetValidated(); b != nil && v != nil {
		b.recordHoldDeadline(v.GetGrant(), a.sentAt, v.GetHoldRemainingNs())
	}
	if state := f.GetSessionState(); b != nil && state != nil {
		b.awaitsSessionState = false
		b.recordSessionState(state, a.sentAt)
	}
}

// isFinalResponse reports whether a response is non-retryable.
func isFinalResponse(f *lockstepv1.NodeFrame) bool {
	code := f.GetProblem().GetCode()
	return f.GetProblem() == nil || code == lockstepv1.Code_CODE_INVALID || code == lockstepv1.Code_CODE_NOT_PERMITTED
}

func (s *clientStream) recordBind(session uint64, a *requestAttempt, f *lockstepv1.NodeFrame) {
	if s.clientSessions[session] == nil && f.GetSessionBound() == nil {
		s.clientSessions[session] = newClientSession(s.clientMonitor, session)
	}
	t := s.clientSessions[session]
	if t == nil || t.clientMonitor != s.clientMonitor {
		return
	}
	if opened := f.GetSessionOpened(); opened != nil {
		t.recordRenewal(s.firstOpenAtBySecret[string(a.frame.GetOpenSession().GetSecret())], opened, responsePosition(f))
	}
	b := &sessionBinding{clientSession: t, awaitsSessionState: f.GetSessionOpened() == nil && t.holdsOrWaitsAt(responsePosition(f))}
	if !b.awaitsSessionState {
		t.grantUpdatePosition = maxPosition(t.grantUpdatePosition, responsePosition(f))
	}
	s.bindingsBySession[t.sessionID] = b
}
