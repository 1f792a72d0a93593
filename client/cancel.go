package client

import (
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/probe"
)

// cancellable is a request that can be withdrawn, whether or not it has reached the service.
type cancellable interface {
	// cancelledLocked delivers the answer to the cancellation, or why there is no answer.
	// Session.mu is held.
	cancelledLocked(answer *lockstepv1.Cancelled, err error)
}

// cancel withdraws a request.
type cancel struct {
	request
	body   lockstepv1.ClientFrame_Cancel
	msg    lockstepv1.Cancel
	s      *Session
	of     cancellable
	target uint64
}

func newCancel(s *Session, of cancellable, target uint64) *cancel {
	c := &cancel{s: s, of: of, target: target}
	c.asker = c
	c.msg.Header, c.msg.Target = &c.header, target
	c.body.Cancel = &c.msg
	c.frame.Body = &c.body
	return c
}

// answered implements asker.
func (c *cancel) answered(_ *call, f *lockstepv1.NodeFrame, err error) {
	s := c.s
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.doneLocked(c.sequence)
	answer := f.GetCancelled()
	if err != nil || answer == nil {
		if err == nil {
			err = refused("", "", f.GetRefusal())
		}
		c.of.cancelledLocked(nil, err)
		return
	}
	s.doneLocked(c.target)
	s.toldLocked(answer.GetPosition())
	c.of.cancelledLocked(answer, nil)
}

// overdue implements asker: a cancellation continues as long as the session lives.
func (c *cancel) overdue(*call) bool { return false }

// withdrawLocked cancels a request unless it is too late for that. It returns whether the request
// may have taken effect, and why it was not answered. With saysAll, the answer to the cancellation
// contains the whole outcome, so the request itself is not sent again.
func (s *Session) withdrawLocked(r *request, of cancellable, saysAll bool) (uncertain bool, problem error) {
	r.dropped = true
	_, problem = r.outcome()
	if r.sequence == 0 {
		s.window.drop(r)
		return false, problem
	}
	// If the window is full, only the request's own answer can make room for the cancellation.
	if s.link.giveUp(&r.call, saysAll && s.window.room()) {
		// No node has received the sequence, so another request can use it.
		probe.Reached(probe.ClientTookBackWhatNobodyHeard)
		delete(s.acquires, r.sequence)
		delete(s.conversions, r.sequence)
		sequence := r.sequence
		r.sequence = 0
		s.spareLocked(sequence)
		return false, problem
	}
	if s.cause == nil {
		s.issueLocked(&newCancel(s, of, r.sequence).request)
	}
	return true, problem
}

// certain waits until the outcome of a withdrawn request is known. It returns false after
// cancelPatience.
func (s *Session) certain(known <-chan struct{}) bool {
	timer := s.client.mono().NewTimer(cancelPatience)
	defer timer.Stop()
	select {
	case <-known:
		return true
	case <-timer.Chan():
		return false
	}
}

// undecided returns the error of a request that was given up before it was answered. why is the
// reason for giving it up, and may be nil.
func undecided(op, path string, uncertain bool, problem, why error) *Error {
	e := unavailable(problem)
	e.Op, e.Path = op, path
	if uncertain {
		e.Detail = "the client withdraws the request in the background"
		e.Cause = joined(ErrOutcomeUnknown, e.Cause)
	}
	if why != nil {
		e.Cause = joined(why, e.Cause)
	}
	return e
}

// because adds why as the cause to an error without one.
func because(why, err error) error {
	var e *Error
	if asError(err, &e) && e.Cause == nil {
		named := *e
		named.Cause = why
		return &named
	}
	return err
}
