package client

import (
	"context"
	"errors"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
)

var errEndedByApplication = errors.New("the application ended the session")

// endedErrorLocked returns the error for a session that the server reports as ended.
func (s *Session) endedErrorLocked() *Error {
	if s.isEnding {
		return &Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed, Cause: errEndedByApplication}
	}
	return &Error{Op: "session", Err: ErrSessionExpired, Detail: "the server ended it; open a new session"}
}

type endRequest struct{ sessionRequest }

// End closes the session and releases its locks, so that waiters can acquire them immediately. All
// grants become invalid at once, but the session stays alive until every running Do call has returned.
// End waits for those calls for at most the stop margin, and not at all if it is called from one.
//
// End returns nil if the session has already ended. It returns [ErrOutcomeUnknown] if it stops waiting
// for Do calls, times out or is canceled. The session then ends in the background, or expires.
func (s *Session) End(ctx context.Context) error {
	f := s.newEndRequest()
	s.mu.Lock()
	if s.endCause != nil {
		defer s.mu.Unlock()
		return f.ignoreIfAlreadyEnded(s.endCause)
	}
	s.beginEndLocked()
	if s.hasGrantLocked((*Grant).isReleasedByDo) && isInsideDo() {
		f.notifyCallerLocked(errEndAwaitsWork)
	}
	if s.hasBlockingGrantLocked() {
		go f.sendWhenWorkStops()
	} else {
		f.sendLocked()
	}
	s.mu.Unlock()
	return f.await(ctx)
}

var errEndAwaitsWork = &Error{Op: "end session", Err: ErrOutcomeUnknown, Detail: "work is still running: the session ends when it stops"}

func (s *Session) newEndRequest() *endRequest {
	f := new(endRequest)
	f.init(s, "end session", "", f)
	f.doneCh = make(chan struct{})
	f.frame.Body = &lockstepv1.ClientFrame_EndSession{EndSession: &lockstepv1.EndSession{Header: &f.header}}
	return f
}

func (r *endRequest) sendWhenWorkStops() {
	s := r.session
	s.mu.Lock()
	defer s.mu.Unlock()
	s.awaitReleasesLocked((*Grant).blocksSessionEnd)
	if s.endCause == nil && s.hasGrantLocked((*Grant).outlastsStopMargin) {
		r.notifyCallerLocked(errEndAwaitsWork)
		s.hasCloseMarginEnded = true
		for _, h := range s.grants.byLock {
			h.resetStopMarginLocked()
			h.armStopMarginTimerLocked(0) // the session has already waited for the margin
		}
		for s.endCause == nil && s.hasBlockingGrantLocked() {
			s.awaitChangeLocked(s.ctx)
		}
	}
	r.sendLocked()
}

// sendLocked sends the request and stops heartbeats.
func (r *endRequest) sendLocked() {
	r.submitLocked()
	r.link.mu.Lock()
	defer r.link.mu.Unlock()
	r.session.heartbeatsStopped = true
}

// beginEndLocked marks the session as closing, which invalidates its grants and fails its pending acquires.
func (s *Session) beginEndLocked() {
	s.isEnding, s.closeWaitDeadline = true, s.cluster.clock().Now().Add(s.Grace())
	s.refreshValidityLocked(s.cluster.readClocks())
	s.failLockRequestsLocked()
}

// beginClose handles Client.Close. It reports whether the session stays connected to release its locks
// in the background. Otherwise the session is left to expire.
func (s *Session) beginClose() (isDraining bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.isClientClosed {
		return s.endCause == nil
	}
	s.isClientClosed = true
	if s.endCause != nil || !s.isDefault && !s.hasGrantLocked((*Grant).isReleasedByDo) {
		s.markEndedLocked(&Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed})
		return false
	}
	s.beginEndLocked()
	go func() {
		f := s.newEndRequest()
		f.sendWhenWorkStops()
		ctx, cancel := s.cluster.withTimeout(s.ctx, closeTimeout)
		defer cancel()
		<-ctx.Done() // without a response, the session expires after its TTL
		s.markEnded(&Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed})
	}()
	return true
}

// awaitClose waits up to the stop margin for the matching grants of a draining session. If that leaves
// nothing that keeps the session open, it also waits for the session to end.
func (s *Session) awaitClose(isAwaited func(*Grant) bool) {
	s.mu.Lock()
	keepsOpen := (*Grant).blocksSessionEnd
	if !s.awaitReleasesLocked(isAwaited) {
		keepsOpen = (*Grant).outlastsStopMargin
	}
	isEnding := !s.hasGrantLocked(keepsOpen)
	s.mu.Unlock()
	if isEnding {
		<-s.ctx.Done()
	}
}

func (g *Grant) isReleasedByDo() bool { return g.releasedByDo }

// blocksSessionEnd reports whether closing the session must wait for the grant. Ending an explicit session
// implicitly releases all grants except those held by Do.
func (g *Grant) blocksSessionEnd() bool {
	return g.releasedByDo || g.session.isDefault || g.session.isClientClosed
}

// hasCancelableWork reports whether the grant's work can be signaled to stop through its context.
func (g *Grant) hasCancelableWork() bool { return g.releasedByDo || g.grantRecord.ctx != nil }

// outlastsStopMargin reports whether the grant keeps a closing session alive beyond the stop margin. A lock
// delay does, because the server skips it when a session is ended explicitly.
func (g *Grant) outlastsStopMargin() bool {
	return g.releasedByDo || g.blocksSessionEnd() && g.lock.options.lockDelay > 0
}

func (s *Session) hasBlockingGrantLocked() bool { return s.hasGrantLocked((*Grant).blocksSessionEnd) }

func (s *Session) hasGrantLocked(matches func(*Grant) bool) bool {
	for _, h := range s.grants.byLock {
		if slices.ContainsFunc(h.handles, matches) {
			return true
		}
	}
	return false
}

// awaitReleasesLocked waits until all matching grants are released. It returns false if the stop margin
// elapses or the session ends first.
func (s *Session) awaitReleasesLocked(matches func(*Grant) bool) bool {
	margin, cancel := s.cluster.withTimeout(s.ctx, s.cluster.clock().Until(s.closeWaitDeadline))
	defer cancel()
	for s.hasGrantLocked(matches) {
		if !s.awaitChangeLocked(margin) {
			return false
		}
	}
	return true
}

// failLockRequestsLocked fails all pending acquires and conversions, and discards any that have not been sent.
func (s *Session) failLockRequestsLocked() {
	requests, staysOpen := s.requestWindow.allRequests(), s.hasBlockingGrantLocked()
	s.requestWindow.backlog = slices.DeleteFunc(s.requestWindow.backlog, (*sessionRequest).isLockRequest)
	for _, r := range requests {
		switch ended := s.checkOpenLocked(r.op, r.path); {
		case !r.isLockRequest():
		case !r.isAbandoned && r.dropIfUnexecutedLocked():
			r.completeLocked(requestOutcome{err: ended})
		default:
			r.notifyCallerLocked(ended)
			if staysOpen { // otherwise ending the session withdraws the request
				_ = r.withdrawLocked(nil)
			}
		}
	}
}

func (r *endRequest) ignoreIfAlreadyEnded(cause error) error {
	if errors.Is(cause, errEndedByApplication) || errors.Is(cause, ErrSessionExpired) && !errors.Is(cause, ReasonClosed) {
		return nil
	}
	return newSessionEndedError(r.op, "", cause)
}

// onOutcomeLocked implements outcomeHandler.
func (r *endRequest) onOutcomeLocked(d requestOutcome) {
	switch {
	case d.err != nil:
		r.notifyCallerLocked(r.ignoreIfAlreadyEnded(d.err))
	case d.response.GetDone() == nil:
		r.notifyCallerLocked(newUnexpectedError(r.op, "", d.response))
	default:
		r.session.markEndedLocked(r.session.endedErrorLocked())
		r.notifyCallerLocked(nil)
	}
}
