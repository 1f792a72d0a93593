package client

import (
	"context"
	"errors"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// errEnded means that the application ended the session.
var errEnded = errors.New("the application ended the session")

// endedErrorLocked returns the error for a session that the server reports as ended.
func (s *Session) endedErrorLocked() *Error {
	if s.ending {
		return &Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed, Cause: errEnded}
	}
	return &Error{Op: "session", Err: ErrSessionExpired, Detail: "the server ended it; open a new session"}
}

type endRequest struct{ request }

// End closes the session and releases its locks, so that waiters can acquire them immediately. All
// grants become invalid at once, but the session stays alive until every running Do call has returned.
// End waits for those calls for at most the stop margin, and not at all if it is called from one.
//
// End returns nil if the session has already ended. It returns [ErrOutcomeUnknown] if it stops waiting
// for Do calls, times out or is canceled. The session then ends in the background, or expires.
func (s *Session) End(ctx context.Context) error {
	f := s.newEndRequest()
	s.mu.Lock()
	if s.cause != nil {
		defer s.mu.Unlock()
		return f.ignoreEnded(s.cause)
	}
	s.beginEndLocked()
	if s.hasGrantLocked((*Grant).isScoped) && isInsideDo() {
		f.notifyLocked(errWorkRunning)
	}
	if s.hasWorkLocked() {
		go f.sendAfterWork()
	} else {
		f.sendLocked()
	}
	s.mu.Unlock()
	return f.await(ctx)
}

var errWorkRunning = &Error{Op: "end session", Err: ErrOutcomeUnknown, Detail: "work is still running: the session ends when it stops"}

func (s *Session) newEndRequest() *endRequest {
	f := new(endRequest)
	f.init(s, "end session", "", f)
	f.ready = make(chan struct{})
	f.frame.Body = &lockstepv1.ClientFrame_EndSession{EndSession: &lockstepv1.EndSession{Header: &f.header}}
	return f
}

// sendAfterWork sends the request once no work is running under the session's grants.
func (f *endRequest) sendAfterWork() {
	s := f.session
	s.mu.Lock()
	defer s.mu.Unlock()
	s.awaitWorkLocked((*Grant).hasWork)
	if s.cause == nil && s.hasGrantLocked((*Grant).outlastsMargin) {
		f.notifyLocked(errWorkRunning)
		for _, h := range s.grants.byLock {
			h.startMarginLocked(0) // the session has already waited for the margin
		}
		for s.cause == nil && s.hasWorkLocked() {
			s.waitLocked(s.ctx)
		}
	}
	f.sendLocked()
}

// sendLocked sends the request and stops heartbeats.
func (f *endRequest) sendLocked() {
	f.issueLocked()
	f.link.mu.Lock()
	defer f.link.mu.Unlock()
	f.session.quiet = true
}

// beginEndLocked marks the session as closing, which invalidates its grants and fails its pending acquires.
func (s *Session) beginEndLocked() {
	s.ending, s.stopBy = true, s.cluster.mono().Now().Add(s.Grace())
	s.refreshLocked(s.cluster.now())
	s.dropAcquiresLocked()
}

// beginClose handles Client.Close. It reports whether the session stays connected to release its locks
// in the background. Otherwise the session is left to expire.
func (s *Session) beginClose() (isDraining bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClientClosed {
		return s.cause == nil
	}
	s.isClientClosed = true
	if s.cause != nil || !s.isDefault && !s.hasGrantLocked((*Grant).isScoped) {
		s.endLocked(&Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed})
		return false
	}
	s.beginEndLocked()
	go func() {
		f := s.newEndRequest()
		f.sendAfterWork()
		ctx, cancel := s.cluster.withTimeout(s.ctx, closeTimeout)
		defer cancel()
		<-ctx.Done() // without a response, the session expires after its TTL
		s.over(&Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed})
	}()
	return true
}

// awaitClose waits up to the stop margin for the matching grants of a draining session. If that leaves
// nothing that keeps the session open, it also waits for the session to end.
func (s *Session) awaitClose(isAwaited func(*Grant) bool) {
	s.mu.Lock()
	keepsOpen := (*Grant).hasWork
	if !s.awaitWorkLocked(isAwaited) {
		keepsOpen = (*Grant).outlastsMargin
	}
	isEnding := !s.hasGrantLocked(keepsOpen)
	s.mu.Unlock()
	if isEnding {
		<-s.ctx.Done()
	}
}

// isScoped reports whether the grant belongs to a Do call.
func (g *Grant) isScoped() bool { return g.scoped }

// hasWork reports whether closing the session must wait for the grant. Ending an explicit session
// implicitly releases all grants except those held by Do.
func (g *Grant) hasWork() bool { return g.scoped || g.session.isDefault || g.session.isClientClosed }

// hasSignaledWork reports whether the grant's work can be signaled to stop through its context.
func (g *Grant) hasSignaledWork() bool { return g.scoped || g.held.ctx != nil }

// outlastsMargin reports whether the grant keeps a closing session alive beyond the stop margin. A lock
// delay does, because the server skips it when a session is ended explicitly.
func (g *Grant) outlastsMargin() bool { return g.scoped || g.hasWork() && g.lock.options.delay > 0 }

func (s *Session) hasWorkLocked() bool { return s.hasGrantLocked((*Grant).hasWork) }

// hasGrantLocked reports whether an unreleased grant matches.
func (s *Session) hasGrantLocked(matches func(*Grant) bool) bool {
	for _, h := range s.grants.byLock {
		if slices.ContainsFunc(h.handles, matches) {
			return true
		}
	}
	return false
}

// awaitWorkLocked waits until all matching grants are released. It returns false if the stop margin
// elapses or the session ends first.
func (s *Session) awaitWorkLocked(matches func(*Grant) bool) bool {
	margin, cancel := s.cluster.withTimeout(s.ctx, s.cluster.mono().Until(s.stopBy))
	defer cancel()
	for s.hasGrantLocked(matches) {
		if !s.waitLocked(margin) {
			return false
		}
	}
	return true
}

// dropAcquiresLocked fails all pending acquires and conversions, and discards any that have not been sent.
func (s *Session) dropAcquiresLocked() {
	requests, staysOpen := s.window.all(), s.hasWorkLocked()
	s.window.backlog = slices.DeleteFunc(s.window.backlog, (*request).requestsLock)
	for _, r := range requests {
		switch ended := s.closedLocked(r.op, r.path); {
		case !r.requestsLock():
		case !r.abandoned && r.takeBackLocked():
			r.decideLocked(decision{err: ended})
		default:
			r.notifyLocked(ended)
			if staysOpen { // otherwise ending the session withdraws the request
				_ = r.withdrawLocked(nil)
			}
		}
	}
}

// ignoreEnded returns nil if the error means that the session had already ended.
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
