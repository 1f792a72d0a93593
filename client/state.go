package client

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/probe"
)

// fetch fetches the state of a session that was bound. The state stands for all events before it.
type fetch struct{ call }

// fetchLocked fetches the state. An earlier fetch is of no use, because there may be a gap behind its answer.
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

// overdue implements handler. Without the state nothing becomes valid, so the fetch continues as long as the session lives.
func (q *fetch) overdue(*call) bool { return false }

// answered implements handler.
func (q *fetch) answered(_ *call, answer *lockstepv1.NodeFrame, err error) {
	s := q.session
	s.mu.Lock()
	defer s.mu.Unlock()
	state := answer.GetSessionState()
	switch {
	case s.cause != nil || s.feed.fetch != q:
	case sessionOver(answer.GetRefusal()):
		s.endLocked(refused("session", "", answer.GetRefusal()))
	case state == nil:
		s.cluster.log.Error("a session's state could not be fetched", "session", s.id, "why", err)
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

// repeat fetches the state again, unless another fetch has taken the place of this one.
func (q *fetch) repeat() {
	s := q.session
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause == nil && s.feed.fetch == q {
		s.feed.fetchLocked()
	}
}

// adoptGrantsLocked replaces the session's grants by those of a state that was requested at the reading asked.
func (f *feed) adoptGrantsLocked(state *lockstepv1.SessionState, asked validity.Reading) {
	s := f.session
	present := make(map[*held]bool, len(state.GetGrants()))
	for _, hg := range state.GetGrants() {
		info := grantInfo(hg.GetGrant())
		if before := s.grants.find(info.Owner, info.Path, info.holding()); before != nil && before.info.Token != info.Token {
			probe.Reached(probe.ClientFollowedAConversion)
		}
		h := s.grants.adopt(s, info)
		present[h] = true
		if !h.holdKnown {
			h.setHold(asked, time.Duration(hg.GetHoldRemainingNs()))
		}
		if info.Revocation != 0 && h.revocation == 0 {
			probe.Reached(probe.ClientFoundARevocation)
			h.revokingLocked(info.Revocation)
		}
	}
	for _, h := range s.grants.byLock {
		if !present[h] {
			h.loseLocked(h.unknown())
		}
	}
}

// settleRequestsLocked gives the requests the answers and the ends of their waits that a state has kept for them.
func (f *feed) settleRequestsLocked(state *lockstepv1.SessionState, from *conn) {
	s := f.session
	for _, answer := range state.GetAnswers() {
		f.answerLocked(answer, from)
	}
	for _, o := range state.GetEnded() {
		switch r := s.window.open[o.GetSequence()]; {
		case r == nil:
		case o.GetToken() == 0:
			r.waitEndedLocked(EndReason(o.GetReason()))
		default:
			probe.Reached(probe.ClientFoundItsGrantByAsking)
			r.decideLocked(decision{token: Token(o.GetToken())})
		}
	}
}
