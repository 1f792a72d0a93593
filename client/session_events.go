package client

import (
	"cmp"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/testprobe"
)

// eventApplier applies a session's responses and events. They arrive in log order without gaps, so
// the session's grants always match a single log position. See docs/internals/protocol.md for the
// rules. Guarded by Session.mu.
type eventApplier struct {
	session        *Session
	appliedThrough Position
	// stateFetch is non-nil while the session state is being refetched after a gap.
	stateFetch *sessionStateFetch
}

// onSessionBound is called when the session is bound to a new stream whose events start after the given
// position. It refetches the session state if relevant events may have been missed.
func (a *eventApplier) onSessionBound(pos Position) {
	s := a.session
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.endCause != nil:
	case len(s.grants.byLock)+len(s.requestWindow.openRequests) > 0 || a.stateFetch != nil:
		a.startStateFetchLocked()
	default: // no grants or requests could have changed during the gap
		a.appliedThrough = maxPosition(a.appliedThrough, pos)
		s.tryExtendGrantsLocked()
	}
}

// applyFrame applies a frame and reports whether it did. Frames are skipped during a state fetch, because
// the fetched state includes them.
func (a *eventApplier) applyFrame(frame *lockstepv1.NodeFrame, from *conn) (applied bool) {
	s := a.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if a.stateFetch != nil {
		testprobe.Reached(testprobe.ClientSkippedFrameDuringStateFetch)
		return false
	}
	for _, e := range frame.GetSessionEvents().GetEvents() {
		// Skip events that were already applied. A former leader can lag behind this client and resend them.
		if pos := positionFromProto(e.GetPosition()); pos.Compare(a.appliedThrough) > 0 && s.endCause == nil {
			a.appliedThrough = pos
			a.applyEventLocked(e)
		}
	}
	a.applyResponseLocked(frame, from)
	s.tryExtendGrantsLocked()
	return true
}

// responsePosition returns the log position of a response that changes grants or waits, and nil for other
// frames. These responses must be applied in order with the events.
func responsePosition(f *lockstepv1.NodeFrame) *lockstepv1.Position {
	return cmp.Or(f.GetGranted().GetPosition(), f.GetReleased().GetPosition(), f.GetQueued().GetPosition(), f.GetCancelled().GetPosition())
}

// applyResponseLocked applies a response to the request with the matching sequence number, if any.
func (a *eventApplier) applyResponseLocked(frame *lockstepv1.NodeFrame, from *conn) {
	s := a.session
	// Only adopt grants from up-to-date responses. An older response is a duplicate or comes from a
	// state fetch, and its grants may have since ended.
	if pos := positionFromProto(responsePosition(frame)); pos.Compare(a.appliedThrough) >= 0 {
		a.appliedThrough = pos
		if granted := frame.GetGranted(); granted != nil {
			s.grants.addOrUpdate(s, grantInfo(granted.GetGrant()))
			for _, g := range granted.GetAdditionalGrants() {
				s.grants.addOrUpdate(s, grantInfo(g))
			}
		}
	}
	if r := s.requestWindow.openRequests[frame.GetSequence()]; r != nil && !r.isQueued {
		s.link.discardCall(&r.rpcCall)
		s.link.observeResponse(&r.rpcCall, from, frame)
		r.handleResponseLocked(frame)
	}
}

func (a *eventApplier) applyEventLocked(e *lockstepv1.Event) {
	s := a.session
	h, r := s.grants.get(OwnerID(e.GetOwner()), e.GetPath()), s.requestWindow.openRequests[e.GetSequence()]
	switch e.GetKind() { //nolint:exhaustive // other changes are reported by responses or ignored
	case lockstepv1.EventKind_EVENT_KIND_GRANTED:
		h = s.grants.addOrUpdate(s, grantInfoFromEvent(e))
		if !h.isHoldTimeKnown {
			h.queryHoldTimeLocked()
		}
		r.onGrantEventLocked(e)
	case lockstepv1.EventKind_EVENT_KIND_CONVERTED:
		if h != nil {
			info := grantInfoFromEvent(e)
			info.FirstToken = h.info.firstToken()
			s.grants.addOrUpdate(s, info)
		}
		r.onGrantEventLocked(e)
	case lockstepv1.EventKind_EVENT_KIND_WAIT_ENDED:
		r.onWaitEndedLocked(EndReason(e.GetReason()))
	case lockstepv1.EventKind_EVENT_KIND_GRANT_ENDED:
		if h != nil {
			h.onEndedLocked(EndReason(e.GetReason()), revoker(e.GetRevoker()))
		}
	case lockstepv1.EventKind_EVENT_KIND_REVOKING:
		if h != nil {
			h.revoker = revoker(e.GetRevoker())
			h.onRevokingLocked(e.GetRevocationNumber())
		}
	case lockstepv1.EventKind_EVENT_KIND_SESSION_EXPIRED, lockstepv1.EventKind_EVENT_KIND_SESSION_ENDED,
		lockstepv1.EventKind_EVENT_KIND_SESSION_DELETED:
		s.markEndedLocked(s.endedErrorLocked())
	}
}

func grantInfoFromEvent(e *lockstepv1.Event) GrantInfo {
	return GrantInfo{
		Path: e.GetPath(), Session: SessionID(e.GetSession()), Owner: OwnerID(e.GetOwner()), Mode: Mode(e.GetMode()),
		Token: Token(e.GetToken()), Floor: Token(e.GetFloor()), HoldCount: e.GetHoldCount(), Permits: e.GetPermits(),
		ExpiresAt: LogTime(e.GetExpiresAtNs()),
	}
}

// sessionStateFetch requests a snapshot of the session state, which supersedes all earlier events.
type sessionStateFetch struct{ rpcCall }

// startStateFetchLocked starts a state fetch. It discards any fetch in progress, since events may have been
// missed after that snapshot.
func (a *eventApplier) startStateFetchLocked() {
	s := a.session
	if a.stateFetch != nil {
		s.link.discardCall(&a.stateFetch.rpcCall)
	}
	q := new(sessionStateFetch)
	q.handler = q
	q.session = s
	q.tracksSendTime = true
	q.frame.Body = &lockstepv1.ClientFrame_GetSession{GetSession: &lockstepv1.GetSession{Session: uint64(s.id)}}
	a.stateFetch = q
	s.link.submit(&q.rpcCall)
}

// onTimeout implements responseHandler. Grants cannot become valid without the state, so the fetch
// never times out.
func (f *sessionStateFetch) onTimeout(*rpcCall) bool { return false }

// onResponse implements responseHandler.
func (f *sessionStateFetch) onResponse(_ *rpcCall, response *lockstepv1.NodeFrame, err error) {
	s := f.session
	s.mu.Lock()
	defer s.mu.Unlock()
	state := response.GetSessionState()
	switch {
	case s.endCause != nil || s.eventApplier.stateFetch != f:
	case isSessionEnded(response.GetRejection()):
		s.markEndedLocked(newRejectionError("session", "", response.GetRejection()))
	case state == nil:
		s.cluster.log.Error("failed to fetch session state", "session", s.id, "reason", err)
		s.cluster.clock().AfterFunc(s.cluster.cfg.BackoffMax, f.retry)
	case state.GetSession().GetState() == lockstepv1.SessionStateKind_SESSION_STATE_KIND_EXPIRED:
		s.markEndedLocked(s.endedErrorLocked())
	default:
		s.eventApplier.stateFetch = nil
		s.eventApplier.appliedThrough = maxPosition(s.eventApplier.appliedThrough, positionFromProto(state.GetPosition()))
		s.eventApplier.replaceGrantsLocked(state, f.firstSentAt)
		s.eventApplier.completeRequestsLocked(state, f.responseConn)
		s.tryExtendGrantsLocked()
		s.refreshValidityLocked(s.cluster.readClocks())
	}
}

// retry retries the fetch unless it has been superseded.
func (f *sessionStateFetch) retry() {
	s := f.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.endCause == nil && s.eventApplier.stateFetch == f {
		s.eventApplier.startStateFetchLocked()
	}
}

// replaceGrantsLocked replaces the session's grants with the fetched state. sentAt is when the fetch was
// first sent.
func (a *eventApplier) replaceGrantsLocked(state *lockstepv1.SessionState, sentAt validity.ClockReading) {
	s := a.session
	present := make(map[*grantRecord]bool, len(state.GetGrants()))
	for _, hg := range state.GetGrants() {
		info := grantInfo(hg.GetGrant())
		if before := s.grants.findByToken(info.Owner, info.Path, info.firstToken()); before != nil && before.info.Token != info.Token {
			testprobe.Reached(testprobe.ClientFoundConversionInFetchedState)
		}
		h := s.grants.addOrUpdate(s, info)
		present[h] = true
		if !h.isHoldTimeKnown {
			h.setHoldLimit(sentAt, time.Duration(hg.GetHoldRemainingNs()))
		}
		if info.RevocationNumber != 0 && h.revocationID == 0 {
			testprobe.Reached(testprobe.ClientFoundRevocationInFetchedState)
			h.onRevokingLocked(info.RevocationNumber)
		}
	}
	for _, h := range s.grants.byLock {
		if !present[h] {
			h.removeAsLostLocked(h.newGrantGoneError())
		}
	}
}

// completeRequestsLocked completes pending requests using the responses and wait outcomes in the fetched state.
func (a *eventApplier) completeRequestsLocked(state *lockstepv1.SessionState, from *conn) {
	s := a.session
	for _, response := range state.GetResponses() {
		a.applyResponseLocked(response, from)
	}
	for _, o := range state.GetWaitOutcomes() {
		switch r := s.requestWindow.openRequests[o.GetSequence()]; {
		case r == nil:
		case o.GetToken() == 0:
			r.onWaitEndedLocked(EndReason(o.GetReason()))
		default:
			testprobe.Reached(testprobe.ClientFoundGrantInFetchedState)
			r.completeLocked(requestOutcome{token: Token(o.GetToken())})
		}
	}
}
