package client

import (
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/probe"
)

// fetch fetches everything that the session holds and waits for. It is needed after a reconnect,
// when events are missing, and to learn the remaining time of a hold.
type fetch struct {
	call
	s *Session
}

// fetchLocked fetches the state. Events that arrive meanwhile are held back.
func (s *Session) fetchLocked() {
	if s.order.fetching {
		s.order.again = true
		return
	}
	s.order.fetching = true
	f := &fetch{s: s}
	f.asker, f.session, f.timed = f, s, true
	f.frame.Body = &lockstepv1.ClientFrame_GetSession{GetSession: &lockstepv1.GetSession{Session: uint64(s.id)}}
	s.link.submit(&f.call)
}

// overdue implements asker. Without the state nothing becomes valid, so the fetch continues as long
// as the session lives.
func (f *fetch) overdue(*call) bool { return false }

// answered implements asker.
func (f *fetch) answered(_ *call, answer *lockstepv1.NodeFrame, err error) {
	s := f.s
	if r := answer.GetRefusal(); r != nil && sessionOver(r) {
		s.over(refused("session", "", r))
		return
	}
	state := answer.GetSessionState()
	if state == nil {
		s.client.log.Error("a session's state could not be fetched", "session", s.id, "why", err)
		s.mu.Lock()
		s.order.fetching, s.order.again = false, false
		s.mu.Unlock()
		return
	}
	first := f.first
	if over := s.applyState(state, first); over != nil {
		s.over(over)
	}
}

// boundAt is called when the session was bound to a connection, which delivers the events after p.
func (s *Session) boundAt(p Position) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause != nil {
		return
	}
	if len(s.grants.byToken) == 0 && len(s.acquires)+len(s.conversions) == 0 && !s.order.fetching {
		// There were no grants or requests that could have changed meanwhile.
		s.order.seen, s.order.synced = later(s.order.seen, p), true
		s.validLocked(s.client.now())
		return
	}
	if !s.order.fetching {
		s.fetchLocked()
	}
}

// disconnected is called when events may be missed from now on.
func (s *Session) disconnected() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.order.synced, s.order.heldBack = false, nil
}

// pushed processes events in log order.
func (s *Session) pushed(events *lockstepv1.SessionEvents) {
	s.mu.Lock()
	if s.cause != nil {
		s.mu.Unlock()
		return
	}
	if s.order.holdBack(events) {
		s.mu.Unlock()
		return
	}
	over := s.processLocked(events)
	if over == nil && s.claim != nil {
		s.validLocked(s.client.now())
	}
	s.mu.Unlock()
	if over != nil {
		s.over(over)
	}
}

func (s *Session) processLocked(events *lockstepv1.SessionEvents) (over *Error) {
	for _, e := range events.GetEvents() {
		at := position(e.GetPosition())
		if !s.order.next(at) {
			continue
		}
		if over := s.eventLocked(e, at); over != nil {
			return over
		}
	}
	s.order.seen = later(s.order.seen, position(events.GetThrough()))
	return nil
}

// eventLocked applies one event of the session.
func (s *Session) eventLocked(e *lockstepv1.Event, at Position) (over *Error) {
	switch e.GetKind() {
	case lockstepv1.EventKind_EVENT_KIND_GRANTED:
		// Without a sequence the lock was granted at once, and the answer reports it.
		if e.GetSequence() != 0 {
			s.grantEventLocked(e, at)
		}
	case lockstepv1.EventKind_EVENT_KIND_GRANT_ENDED:
		s.endEventLocked(e)
	case lockstepv1.EventKind_EVENT_KIND_WAIT_ENDED:
		s.gaveWayLocked(OwnerID(e.GetOwner()), e.GetAge())
		if a := s.acquires[e.GetSequence()]; a != nil {
			a.waitEndedLocked(e.GetReason())
		}
		if c := s.conversions[e.GetSequence()]; c != nil {
			c.waitEndedLocked(e.GetReason())
		}
	case lockstepv1.EventKind_EVENT_KIND_CONVERTED:
		// Without a sequence the grant was converted at once, and the answer reports it.
		if h := s.grants.byToken[Token(e.GetPrevious())]; h != nil && e.GetSequence() != 0 {
			s.convertedLocked(h, convertedInfo(h, e))
		}
	case lockstepv1.EventKind_EVENT_KIND_REVOKING:
		if h := s.grants.byToken[Token(e.GetToken())]; h != nil {
			h.revoker = revoker(e.GetRevoker())
		}
		s.revokingLocked(e.GetRevocation(), Token(e.GetToken()), e.GetAge())
	case lockstepv1.EventKind_EVENT_KIND_SESSION_TAKEN_OVER:
		if e.GetIncarnation() > s.incarnation {
			probe.Reached(probe.ClientWasTakenOver)
			return &Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonTakenOver}
		}
	case lockstepv1.EventKind_EVENT_KIND_SESSION_EXPIRED, lockstepv1.EventKind_EVENT_KIND_SESSION_ENDED,
		lockstepv1.EventKind_EVENT_KIND_SESSION_GONE:
		return s.overLocked()
	case lockstepv1.EventKind_EVENT_KIND_SESSION_JEOPARDY, lockstepv1.EventKind_EVENT_KIND_SESSION_ALIVE:
		// These events show how the log judges the session's silence. The client has its own rules
		// for validity.
	case lockstepv1.EventKind_EVENT_KIND_SESSION_OPENED, lockstepv1.EventKind_EVENT_KIND_SESSION_LEFT,
		lockstepv1.EventKind_EVENT_KIND_QUEUED, lockstepv1.EventKind_EVENT_KIND_REENTERED,
		lockstepv1.EventKind_EVENT_KIND_LEFT_ONCE, lockstepv1.EventKind_EVENT_KIND_CLOSED,
		lockstepv1.EventKind_EVENT_KIND_REOPENED, lockstepv1.EventKind_EVENT_KIND_LEADERSHIP_BEGAN,
		lockstepv1.EventKind_EVENT_KIND_LEFT_BEHIND, lockstepv1.EventKind_EVENT_KIND_TTL_CHANGED,
		lockstepv1.EventKind_EVENT_KIND_VALUE_SET, lockstepv1.EventKind_EVENT_KIND_VALUE_CLEARED,
		lockstepv1.EventKind_EVENT_KIND_RULES_SET, lockstepv1.EventKind_EVENT_KIND_ACL_SET, lockstepv1.EventKind_EVENT_KIND_UNSPECIFIED:
		// The answers report these changes, or the client does not act on them.
	}
	return nil
}

// grantEventLocked handles a grant after a wait.
func (s *Session) grantEventLocked(e *lockstepv1.Event, at Position) {
	g := &lockstepv1.Grant{
		Path: e.GetPath(), Session: e.GetSession(), Owner: e.GetOwner(), Mode: e.GetMode(),
		Token: e.GetToken(), Floor: e.GetFloor(), Count: e.GetCount(), Waiter: e.GetWaiter(),
		Since: e.GetPosition(), SinceNs: e.GetTimeNs(), UntilNs: e.GetUntilNs(),
	}
	if a := s.acquires[e.GetSequence()]; a != nil {
		s.grantedLocked(a, g, at, validity.Reading{}, 0 /* what remains of the hold is asked for */)
		return
	}
	if s.grants.byToken[Token(g.GetToken())] == nil {
		// No acquire waits for this grant. It was withdrawn, and the answer to its cancellation
		// releases the grant.
		h := newHeld(grantInfo(g))
		h.holdKnown = !h.capped
		s.grants.add(h)
	}
}

func (s *Session) endEventLocked(e *lockstepv1.Event) {
	token := Token(e.GetToken())
	s.endedLocked(token)
	h := s.grants.byToken[token]
	switch {
	case h == nil:
	case h.lowered != nil && e.GetReason() == lockstepv1.EndReason_END_REASON_RELEASED:
		delete(s.grants.byToken, token)
	default:
		if by := revoker(e.GetRevoker()); by != nil {
			h.revoker = by
		}
		why := h.lost(EndReason(e.GetReason()).String() + h.by())
		if r := EndReason(e.GetReason()); r == EndRevoked || r == EndBroken || r == EndWounded {
			why.Reason = ReasonRevoked
		}
		s.loseLocked(h, why)
	}
}

// waitEndedLocked handles a wait that ended without a grant.
func (a *acquire) waitEndedLocked(reason lockstepv1.EndReason) {
	switch reason {
	case lockstepv1.EndReason_END_REASON_WAIT_TIMED_OUT:
		a.finishLocked(&Error{Op: "acquire", Path: a.path, Err: ErrTimeout})
	case lockstepv1.EndReason_END_REASON_CANCELLED:
		a.finishLocked(a.withdrawn())
	case lockstepv1.EndReason_END_REASON_DEADLOCK:
		if !a.queued {
			return // the answer will follow, with the owners of the deadlock
		}
		a.finishLocked(&Error{Op: "acquire", Path: a.path, Err: ErrHeld, Reason: ReasonDeadlock})
	case lockstepv1.EndReason_END_REASON_WOUNDED:
		a.finishLocked(&Error{Op: "acquire", Path: a.path, Err: ErrHeld, Reason: ReasonDeadlock, Detail: lostItsPlace})
	case lockstepv1.EndReason_END_REASON_FORBIDDEN:
		a.finishLocked(forbidden("acquire", a.path))
	case lockstepv1.EndReason_END_REASON_SESSION_EXPIRED, lockstepv1.EndReason_END_REASON_SESSION_ENDED:
		a.finishLocked(&Error{Op: "acquire", Path: a.path, Err: ErrSessionExpired})
	case lockstepv1.EndReason_END_REASON_RELEASED, lockstepv1.EndReason_END_REASON_HOLD_ENDED,
		lockstepv1.EndReason_END_REASON_GRANT_GONE, lockstepv1.EndReason_END_REASON_REVOKED, lockstepv1.EndReason_END_REASON_BROKEN,
		lockstepv1.EndReason_END_REASON_UNSPECIFIED:
		a.finishLocked(&Error{Op: "acquire", Path: a.path, Err: ErrLost, Detail: "the wait ended: " + EndReason(reason).String()})
	}
}

// lostItsPlace explains the error of a wait that was wounded.
const lostItsPlace = "an older owner came behind it, and the rules of its namespace let nobody wait for a younger one: try again"

// applyState applies the state that was requested at the reading asked, and then processes the
// events that were held back.
func (s *Session) applyState(state *lockstepv1.SessionState, asked validity.Reading) (over *Error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cause != nil {
		return nil
	}
	s.order.fetching = false
	switch info := state.GetSession(); {
	case info.GetIncarnation() > s.incarnation:
		return &Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonTakenOver}
	case info.GetState() == lockstepv1.SessionStateKind_SESSION_STATE_KIND_EXPIRED:
		return s.overLocked()
	}
	at := position(state.GetPosition())
	if s.order.adopt(at) {
		s.grants.endedEarly = nil
		s.adoptGrantsLocked(state, at, asked)
		s.settleWaitsLocked(state, at)
	}
	s.order.fetchedAt = s.client.mono().Now()
	s.order.synced = s.boundNow()
	pushes := s.order.heldBack
	s.order.heldBack = nil
	for _, p := range pushes {
		if over := s.processLocked(p); over != nil {
			return over
		}
	}
	if s.order.again {
		s.order.again = false
		s.fetchLocked()
	}
	s.validLocked(s.client.now())
	return nil
}

func (s *Session) boundNow() bool {
	s.link.mu.Lock()
	defer s.link.mu.Unlock()
	return s.bound != nil
}

// convertedInfo returns the grant after the conversion that an event reports.
func convertedInfo(h *held, e *lockstepv1.Event) GrantInfo {
	info := h.info
	info.First = info.holding()
	info.Mode, info.Token, info.Floor, info.Count = Mode(e.GetMode()), Token(e.GetToken()), Token(e.GetFloor()), e.GetCount()
	info.Since, info.SinceTime, info.Waiter = position(e.GetPosition()), LogTime(e.GetTimeNs()), WaiterID(e.GetWaiter())
	return info
}

// adoptGrantsLocked updates the session's grants from the state at position at.
func (s *Session) adoptGrantsLocked(state *lockstepv1.SessionState, at Position, asked validity.Reading) {
	present := make(map[Token]bool, len(state.GetGrants()))
	var revoking []GrantInfo
	for _, hg := range state.GetGrants() {
		info := grantInfo(hg.GetGrant())
		present[info.Token] = true
		h := s.grants.byToken[info.Token]
		if former := s.grants.former(info); h == nil && former != nil {
			s.convertedLocked(former, info)
			h = former
		}
		if h == nil {
			h = newHeld(info)
			h.holdKnown = !h.capped
			s.grants.add(h)
		}
		if info.Revocation != 0 {
			revoking = append(revoking, info)
		}
		if !h.holdKnown {
			h.hold = validity.Since(asked, validity.HoldLength(time.Duration(hg.GetHoldRemainingNs())))
			h.holdKnown = true
		}
	}
	for token, h := range s.grants.byToken {
		// A grant is only missing if it was made before the state was taken.
		if !present[token] && h.info.Since.Compare(at) <= 0 {
			if h.lowered != nil {
				delete(s.grants.byToken, token)
				continue
			}
			s.loseLocked(h, h.lost("the service does not know the grant any more"))
		}
	}
	for i := range revoking {
		s.revokingLocked(revoking[i].Revocation, revoking[i].Token, 0 /* unknown */)
	}
}

// settleWaitsLocked ends the waits that are over according to the state.
func (s *Session) settleWaitsLocked(state *lockstepv1.SessionState, at Position) {
	waiting := make(map[uint64]bool, len(state.GetWaiters()))
	for _, w := range state.GetWaiters() {
		waiting[w.GetSequence()] = true
	}
	ended := make(map[uint64]*lockstepv1.WaitOutcome, len(state.GetEnded()))
	for _, o := range state.GetEnded() {
		ended[o.GetSequence()] = o
	}
	for sequence, c := range s.conversions {
		o := ended[sequence]
		switch {
		case waiting[sequence]:
		case o == nil && c.queued && c.queuedAt.Compare(at) <= 0:
			c.settleLocked(&Error{Op: "convert", Path: c.held.path, Err: ErrOutcomeUnknown, Detail: "the wait is over, and the service has forgotten how it ended"})
		case o != nil && o.GetToken() == 0:
			s.gaveWayLocked(c.held.owner, o.GetAge())
			c.waitEndedLocked(o.GetReason())
		case o != nil:
			c.settleLocked(nil) // adoptGrantsLocked has applied the conversion
		}
	}
	for sequence, a := range s.acquires {
		o := ended[sequence]
		switch {
		case a.unheard == 0 || waiting[sequence]:
		case o == nil && a.queued && a.queuedAt.Compare(at) <= 0:
			a.finishLocked(&Error{Op: "acquire", Path: a.path, Err: ErrOutcomeUnknown, Detail: "the wait is over, and the service has forgotten how it ended"})
		case o == nil:
			// The request is undecided as far as the state shows. Its answer will report the
			// outcome.
		case o.GetToken() == 0:
			s.gaveWayLocked(a.owner(), o.GetAge())
			a.waitEndedLocked(o.GetReason())
		default:
			// This also covers a lost answer to a queued request: once the client has fetched the
			// state, the service forgets how the wait ended.
			a.foundLocked(Token(o.GetToken()))
		}
	}
}

// foundLocked looks up the grants in the state. Their tokens are consecutive, starting with first.
func (a *acquire) foundLocked(first Token) {
	for i := range a.parts {
		if h := a.s.grants.byToken[first+Token(i)]; h != nil {
			probe.Reached(probe.ClientFoundItsGrantByAsking)
			a.deliverLocked(h)
		} else {
			a.missedLocked(a.parts[i].lock.path)
		}
	}
}
