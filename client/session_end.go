package client

import (
	"context"
	"errors"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// errEnded is the cause if the application ended the session itself.
var errEnded = errors.New("the application has ended the session")

// endedErrorLocked returns the error of a session that has ended according to the service.
func (s *Session) endedErrorLocked() *Error {
	if s.ending {
		return &Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed, Cause: errEnded}
	}
	return &Error{Op: "session", Err: ErrSessionExpired, Detail: "the service has ended it; open a new session"}
}

// endRequest is the request with which a client ends its session.
type endRequest struct{ request }

// End ends the session and releases everything that it holds, so that waiting requests are granted
// at once. All grants become invalid before the request is sent. End returns nil if the session was
// already over. If ctx or the RequestTimeout ends first, the error is ErrOutcomeUnknown and the
// request continues in the background. The session sends no more heartbeats and ends after its TTL
// at the latest.
func (s *Session) End(ctx context.Context) error {
	f := new(endRequest)
	f.init(s, "end session", "", f)
	f.ready = make(chan struct{})
	f.frame.Body = &lockstepv1.ClientFrame_EndSession{EndSession: &lockstepv1.EndSession{Header: &f.header}}
	s.mu.Lock()
	if s.cause != nil {
		defer s.mu.Unlock()
		return f.ignoreEnded(s.cause)
	}
	s.ending = true
	now := s.cluster.now()
	for h := range s.grants.watched {
		h.invalidateLocked(&Error{Op: "hold", Path: h.path, Err: ErrLost, Detail: "the session is being ended", Reason: ReasonReleased})
	}
	s.refreshLocked(now)
	f.dropAcquiresLocked()
	f.issueLocked()
	s.mu.Unlock()
	s.link.mu.Lock()
	s.quiet = true
	s.link.mu.Unlock()
	return f.await(ctx)
}

// dropAcquiresLocked ends all acquires and conversions with the session. Those that no node has
// received are never sent.
func (f *endRequest) dropAcquiresLocked() {
	s := f.session
	requests := s.window.all()
	s.window.backlog = slices.DeleteFunc(s.window.backlog, (*request).asksForLock)
	for _, r := range requests {
		switch ended := s.closedLocked(r.op, r.path); {
		case !r.asksForLock():
		case !r.abandoned && r.takeBackLocked():
			r.decideLocked(decision{err: ended})
		default:
			r.notifyLocked(ended)
		}
	}
}

// ignoreEnded turns the error that the session was already over into success.
func (f *endRequest) ignoreEnded(why error) error {
	if errors.Is(why, errEnded) || errors.Is(why, ErrSessionExpired) && !errors.Is(why, ReasonClosed) {
		return nil
	}
	return sessionError(f.op, "", why)
}

// decidedLocked implements decider.
func (f *endRequest) decidedLocked(d decision) {
	switch {
	case d.err != nil:
		f.notifyLocked(f.ignoreEnded(d.err))
	case d.response.GetDone() == nil:
		f.notifyLocked(unexpected(f.op, "", d.response))
	default:
		f.session.endLocked(f.session.endedErrorLocked())
		f.notifyLocked(nil)
	}
}
