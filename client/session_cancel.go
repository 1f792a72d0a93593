package client

import (
	"errors"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

// withdraw cancels the request after the caller's context is done. It waits up to acquireCancelTimeout for the outcome.
func (r *sessionRequest) withdraw(cause error) error {
	s := r.session
	s.mu.Lock()
	if r.callerNotified {
		s.mu.Unlock()
		return r.err
	}
	problem := r.withdrawLocked(cause)
	unknown := newAbandonedError(r.op, r.path, true /* uncertain */, problem, cause)
	if r.isQueued {
		unknown.Err, unknown.Cause = ErrOutcomeUnknown, cause
	}
	s.mu.Unlock()
	timer := s.cluster.clock().NewTimer(acquireCancelTimeout)
	defer timer.Stop()
	select {
	case <-r.doneCh:
	case <-timer.Chan():
		s.mu.Lock()
		defer s.mu.Unlock()
		r.notifyCallerLocked(unknown)
	}
	return withCause(cause, r.err)
}

// withdrawAndFailLocked withdraws a timed-out request and fails the call without waiting for the outcome.
func (r *sessionRequest) withdrawAndFailLocked() {
	problem := r.withdrawLocked(nil)
	r.notifyCallerLocked(newAbandonedError(r.op, r.path, true /* uncertain */, problem, nil))
}

// withdrawLocked cancels the request and returns the last error it encountered. cause is the
// cancellation cause and may be nil.
//
// The request remains open. If the server already executed it, its outcome arrives before the response
// to the cancellation and is handled normally.
func (r *sessionRequest) withdrawLocked(cause error) (problem error) {
	s := r.session
	_, problem = r.pendingStatus()
	if r.isAbandoned {
		return problem
	}
	r.isAbandoned = true
	if r.dropIfUnexecutedLocked() {
		r.completeLocked(requestOutcome{err: newAbandonedError(r.op, r.path, false /* uncertain */, problem, cause)})
		return problem
	}
	if s.requestWindow.hasCapacity() { // otherwise we need this request's response to free a sequence number
		s.link.discardCall(&r.rpcCall)
	}
	c := s.newRequest(r.op, r.path, r.onCancelResponseLocked)
	c.frame.Body = &lockstepv1.ClientFrame_Cancel{Cancel: &lockstepv1.Cancel{Header: &c.header, TargetSequence: r.sequence}}
	c.submitLocked()
	return problem
}

// dropIfUnexecutedLocked drops the request if no node could have executed it, and reports whether it did.
func (r *sessionRequest) dropIfUnexecutedLocked() bool {
	s, sequence := r.session, r.sequence
	if sequence == 0 {
		s.requestWindow.removeFromBacklog(r)
		return true
	}
	if !s.link.discardIfUnexecuted(&r.rpcCall) {
		return false
	}
	testprobe.Reached(testprobe.ClientWithdrewUnsent)
	r.sequence = 0
	s.requestWindow.recycleSequence(sequence)
	return true
}

// onCancelResponseLocked handles the response to a cancellation. It ignores cancellations that arrived too late.
func (r *sessionRequest) onCancelResponseLocked(d requestOutcome) {
	switch outcome := d.response.GetCancelled().GetOutcome(); {
	case r.completed:
	case d.err != nil:
		r.notifyCallerLocked(d.err)
	case outcome == lockstepv1.Cancelled_OUTCOME_NEVER_EXECUTED, outcome == lockstepv1.Cancelled_OUTCOME_WITHDRAWN:
		r.session.link.discardCall(&r.rpcCall)
		r.completeLocked(requestOutcome{err: r.newWithdrawnError()})
	}
}

// errWithdrawn means that a write was canceled before it took effect.
var errWithdrawn = errors.New("the write was withdrawn")

// newWithdrawnError returns the error for a request that is known to have had no effect.
func (r *sessionRequest) newWithdrawnError() *Error {
	if !r.isLockRequest() {
		return newAbandonedError(r.op, r.path, false /* uncertain */, errWithdrawn, nil)
	}
	return &Error{Op: r.op, Path: r.path, Err: ErrTimeout, Detail: "the request was withdrawn"}
}

// newAbandonedError returns the error for a request that was abandoned before a response arrived.
// cause may be nil.
func newAbandonedError(op, path string, uncertain bool, problem, cause error) *Error {
	e := newUnavailableError(problem)
	e.Op, e.Path = op, path
	if uncertain {
		e.Detail = "the request is being withdrawn in the background"
		e.Cause = joinErrors(ErrOutcomeUnknown, e.Cause)
	}
	if cause != nil {
		e.Cause = joinErrors(cause, e.Cause)
	}
	return e
}

// withCause sets the cause of err if it does not already have one.
func withCause(cause, err error) error {
	var e *Error
	if errors.As(err, &e) && e.Cause == nil {
		named := *e
		named.Cause = cause
		return &named
	}
	return err
}
