package client

import (
	"errors"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

// withdraw cancels the request after the caller's context is done. It waits up to cancelTimeout for the outcome.
func (r *request) withdraw(why error) error {
	s := r.session
	s.mu.Lock()
	if r.notified {
		s.mu.Unlock()
		return r.err
	}
	problem := r.withdrawLocked(why)
	unknown := undecided(r.op, r.path, true /* uncertain */, problem, why)
	if r.queued {
		unknown.Err, unknown.Cause = ErrOutcomeUnknown, why
	}
	s.mu.Unlock()
	timer := s.cluster.mono().NewTimer(cancelTimeout)
	defer timer.Stop()
	select {
	case <-r.ready:
	case <-timer.Chan():
		s.mu.Lock()
		defer s.mu.Unlock()
		r.notifyLocked(unknown)
	}
	return withCause(why, r.err)
}

// giveUpLocked withdraws a timed-out request and fails the call without waiting for the outcome.
func (r *request) giveUpLocked() {
	problem := r.withdrawLocked(nil)
	r.notifyLocked(undecided(r.op, r.path, true /* uncertain */, problem, nil))
}

// withdrawLocked cancels the request and returns the last error it encountered. why is the
// cancellation cause and may be nil.
//
// The request remains open. If the server already executed it, its outcome arrives before the response
// to the cancellation and is handled normally.
func (r *request) withdrawLocked(why error) (problem error) {
	s := r.session
	_, problem = r.outcome()
	if r.abandoned {
		return problem
	}
	r.abandoned = true
	if r.takeBackLocked() {
		r.decideLocked(decision{err: undecided(r.op, r.path, false /* uncertain */, problem, why)})
		return problem
	}
	if s.window.hasCapacity() { // otherwise we need this request's response to free a sequence number
		s.link.discard(&r.call)
	}
	c := s.newRequest(r.op, r.path, r.cancelledLocked)
	c.frame.Body = &lockstepv1.ClientFrame_Cancel{Cancel: &lockstepv1.Cancel{Header: &c.header, TargetSequence: r.sequence}}
	c.issueLocked()
	return problem
}

// takeBackLocked drops the request if no node could have executed it, and reports whether it did.
func (r *request) takeBackLocked() bool {
	s, sequence := r.session, r.sequence
	if sequence == 0 {
		s.window.drop(r)
		return true
	}
	if !s.link.giveUp(&r.call) {
		return false
	}
	testprobe.Reached(testprobe.ClientTookBackWhatNobodyHeard)
	r.sequence = 0
	s.window.reuse(sequence)
	return true
}

// cancelledLocked handles the response to a cancellation. It ignores cancellations that arrived too late.
func (r *request) cancelledLocked(d decision) {
	switch outcome := d.response.GetCancelled().GetOutcome(); {
	case r.decided:
	case d.err != nil:
		r.notifyLocked(d.err)
	case outcome == lockstepv1.Cancelled_OUTCOME_NEVER_EXECUTED, outcome == lockstepv1.Cancelled_OUTCOME_WITHDRAWN:
		r.session.link.discard(&r.call)
		r.decideLocked(decision{err: r.withdrawn()})
	}
}

// errWithdrawn means that a write was canceled before it took effect.
var errWithdrawn = errors.New("the write was withdrawn")

// withdrawn returns the error for a request that is known to have had no effect.
func (r *request) withdrawn() *Error {
	if !r.requestsLock() {
		return undecided(r.op, r.path, false /* uncertain */, errWithdrawn, nil)
	}
	return &Error{Op: r.op, Path: r.path, Err: ErrTimeout, Detail: "the request was withdrawn"}
}

// undecided returns the error for a request that was abandoned before a response arrived. why is the
// cause and may be nil.
func undecided(op, path string, uncertain bool, problem, why error) *Error {
	e := unavailable(problem)
	e.Op, e.Path = op, path
	if uncertain {
		e.Detail = "the request is being withdrawn in the background"
		e.Cause = joined(ErrOutcomeUnknown, e.Cause)
	}
	if why != nil {
		e.Cause = joined(why, e.Cause)
	}
	return e
}

// withCause sets the cause of err if it does not already have one.
func withCause(why, err error) error {
	var e *Error
	if errors.As(err, &e) && e.Cause == nil {
		named := *e
		named.Cause = why
		return &named
	}
	return err
}
