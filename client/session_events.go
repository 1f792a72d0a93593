package client

import (
	"cmp"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/testprobe"
)

// feed applies a session's responses and events. They arrive in log order without gaps, so the session's grants
// always match a single log position. See docs/internals/protocol.md for the rules. Guarded by Session.mu.
type feed struct {
	session *Session
	// seen is the last log position applied.
	seen Position
	// fetch is non-nil while the session state is being refetched after a gap.
	fetch *fetch
}

// begin is called when the session is bound to a new stream whose events start after the given
// position. It refetches the session state if relevant events may have been missed.
func (f *feed) begin(at Position) {
	s := f.session
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case s.cause != nil:
	case len(s.grants.byLock)+len(s.window.open) > 0 || f.fetch != nil:
		f.fetchLocked()
	default: // no grants or requests could have changed during the gap
		f.seen = later(f.seen, at)
		s.catchUpLocked()
	}
}

// receive applies a frame and reports whether it did. Frames are skipped during a state fetch, because
// the fetched state includes them.
func (f *feed) receive(frame *lockstepv1.NodeFrame, from *conn) (applied bool) {
	s := f.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if f.fetch != nil {
		testprobe.Reached(testprobe.ClientSkippedToTheState)
		return false
	}
	for _, e := range frame.GetSessionEvents().GetEvents() {
		// Skip events that were already applied. A former leader can lag behind this client and resend them.
		if at := position(e.GetPosition()); at.Compare(f.seen) > 0 && s.cause == nil {
			f.seen = at
			f.eventLocked(e)
		}
	}
	f.respondLocked(frame, from)
	s.catchUpLocked()
	return true
}

// positionOf returns the log position of a response that changes grants or waits, and nil for other
// frames. These responses must be applied in order with the events.
func positionOf(f *lockstepv1.NodeFrame) *lockstepv1.Position {
	return cmp.Or(f.GetGranted().GetPosition(), f.GetReleased().GetPosition(), f.GetQueued().GetPosition(), f.GetCancelled().GetPosition())
}

// respondLocked applies a response to the request with the matching sequence number, if any.
func (f *feed) respondLocked(frame *lockstepv1.NodeFrame, from *conn) {
	s := f.session
	// Only adopt grants from up-to-date responses. An older response is a duplicate or comes from a
	// state fetch, and its grants may have since ended.
	if at := position(positionOf(frame)); at.Compare(f.seen) >= 0 {
		f.seen = at
		if granted := frame.GetGranted(); granted != nil {
			s.grants.adopt(s, grantInfo(granted.GetGrant()))
			for _, g := range granted.GetAdditionalGrants() {
				s.grants.adopt(s, grantInfo(g))
			}
		}
	}
	if r := s.window.open[frame.GetSequence()]; r != nil && !r.queued {
		s.link.discard(&r.call)
		s.link.observeResponse(&r.call, from, frame)
		r.respondLocked(frame)
	}
}

// eventLocked applies a session event.
func (f *feed) eventLocked(e *lockstepv1.Event) {
	s := f.session
	h, r := s.grants.at(OwnerID(e.GetOwner()), e.GetPath()), s.window.open[e.GetSequence()]
	switch e.GetKind() { //nolint:exhaustive // other changes are reported by responses or ignored
	case lockstepv1.EventKind_EVENT_KIND_GRANTED:
		h = s.grants.adopt(s, eventInfo(e))
		if !h.holdKnown {
			h.askForHoldLocked()
		}
		r.grantEventLocked(e)
	case lockstepv1.EventKind_EVENT_KIND_CONVERTED:
		if h != nil {
			info := eventInfo(e)
			info.FirstToken = h.info.holding()
			s.grants.adopt(s, info)
		}
		r.grantEventLocked(e)
	case lockstepv1.EventKind_EVENT_KIND_WAIT_ENDED:
		r.waitEndedLocked(EndReason(e.GetReason()))
	case lockstepv1.EventKind_EVENT_KIND_GRANT_ENDED:
		if h != nil {
			h.endedLocked(EndReason(e.GetReason()), revoker(e.GetRevoker()))
		}
	case lockstepv1.EventKind_EVENT_KIND_REVOKING:
		if h != nil {
			h.revoker = revoker(e.GetRevoker())
			h.revokingLocked(e.GetRevocationNumber())
		}
	case lockstepv1.EventKind_EVENT_KIND_SESSION_EXPIRED, lockstepv1.EventKind_EVENT_KIND_SESSION_ENDED,
		lockstepv1.EventKind_EVENT_KIND_SESSION_DELETED:
		s.endLocked(s.endedErrorLocked())
	}
}

// eventInfo returns the grant that an event reports.
func eventInfo(e *lockstepv1.Event) GrantInfo {
	return GrantInfo{
		Path: e.GetPath(), Session: SessionID(e.GetSession()), Owner: OwnerID(e.GetOwner()), Mode: Mode(e.GetMode()),
		Token: Token(e.GetToken()), Floor: Token(e.GetFloor()), HoldCount: e.GetHoldCount(), Permits: e.GetPermits(),
		ExpiresAt: LogTime(e.GetExpiresAtNs()),
	}
}

// fetch requests a snapshot of the session state, which supersedes all earlier events.
type fetch struct{ call }

// fetchLocked starts a state fetch. It discards any fetch in progress, since events may have been
// missed after that snapshot.
func (f *feed) fetchLocked() {
	s := f.session
	if f.fetch != nil {
		s.link.discard(&f.fetch.call)
	}
	q := new(fetch)
	q.handler = q
	q.session = s
	q.timed = true
	q.frame.Body = &lockstepv1.ClientFrame_GetSession{GetSession: &lockstepv1.GetSession{Session: uint64(s.id)}}
	f.fetch = q
	s.link.submit(&q.call)
}

// overdue implements handler. Grants cannot become valid without the state, so the fetch never times out.
func (q *fetch) overdue(*call) bool { return false }

// responded implements handler.
func (q *fetch) responded(_ *call, response *lockstepv1.NodeFrame, err error) {
	s := q.session
	s.mu.Lock()
	defer s.mu.Unlock()
	state := response.GetSessionState()
	switch {
	case s.cause != nil || s.feed.fetch != q:
	case sessionOver(response.GetRejection()):
		s.endLocked(rejected("session", "", response.GetRejection()))
	case state == nil:
		s.cluster.log.Error("failed to fetch session state", "session", s.id, "reason", err)
		s.cluster.mono().AfterFunc(s.cluster.cfg.BackoffMax, q.repeat)
	case state.GetSession().GetState() == lockstepv1.SessionStateKind_SESSION_STATE_KIND_EXPIRED:
		s.endLocked(s.endedErrorLocked())
	default:
		s.feed.fetch, s.feed.seen = nil, later(s.feed.seen, position(state.GetPosition()))
		s.feed.adoptGrantsLocked(state, q.first)
		s.feed.settleRequestsLocked(state, q.via)
		s.catchUpLocked()
		s.refreshLocked(s.cluster.now())
	}
}

// repeat retries the fetch unless it has been superseded.
func (q *fetch) repeat() {
	s := q.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause == nil && s.feed.fetch == q {
		s.feed.fetchLocked()
	}
}

// adoptGrantsLocked replaces the session's grants with the fetched state. asked is when the fetch was
// first sent.
func (f *feed) adoptGrantsLocked(state *lockstepv1.SessionState, asked validity.Reading) {
	s := f.session
	present := make(map[*held]bool, len(state.GetGrants()))
	for _, hg := range state.GetGrants() {
		info := grantInfo(hg.GetGrant())
		if before := s.grants.find(info.Owner, info.Path, info.holding()); before != nil && before.info.Token != info.Token {
			testprobe.Reached(testprobe.ClientFollowedAConversion)
		}
		h := s.grants.adopt(s, info)
		present[h] = true
		if !h.holdKnown {
			h.setHold(asked, time.Duration(hg.GetHoldRemainingNs()))
		}
		if info.RevocationNumber != 0 && h.revocation == 0 {
			testprobe.Reached(testprobe.ClientFoundARevocation)
			h.revokingLocked(info.RevocationNumber)
		}
	}
	for _, h := range s.grants.byLock {
		if !present[h] {
			h.loseLocked(h.unknown())
		}
	}
}

// settleRequestsLocked completes pending requests using the responses and wait outcomes in the fetched state.
func (f *feed) settleRequestsLocked(state *lockstepv1.SessionState, from *conn) {
	s := f.session
	for _, response := range state.GetResponses() {
		f.respondLocked(response, from)
	}
	for _, o := range state.GetWaitOutcomes() {
		switch r := s.window.open[o.GetSequence()]; {
		case r == nil:
		case o.GetToken() == 0:
			r.waitEndedLocked(EndReason(o.GetReason()))
		default:
			testprobe.Reached(testprobe.ClientFoundItsGrantByAsking)
			r.decideLocked(decision{token: Token(o.GetToken())})
		}
	}
}
