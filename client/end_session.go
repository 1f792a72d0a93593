package client

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/probe"
)

// errEnded is the cause if the application ended the session itself.
var errEnded = errors.New("the application has ended the session")

// overLocked returns the error of a session that has ended according to the service.
func (s *Session) overLocked() *Error {
	if s.resigned {
		return &Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed, Cause: errEnded}
	}
	return &Error{Op: "session", Err: ErrSessionExpired, Detail: "the service has ended it; open a new session"}
}

// farewell is the end of a session by its client. It either releases everything, or leaves
// everything to a process that takes the session over.
type farewell struct {
	request
	s    *Session
	op   string
	done chan error
}

// End ends the session and releases everything that it holds, so that waiting requests are granted
// at once. All grants become invalid before the request is sent. End returns nil if the session was
// already over. If ctx or the RequestTimeout ends first, the error is ErrOutcomeUnknown and the
// request continues in the background. The session sends no more heartbeats and ends after its TTL
// at the latest.
func (s *Session) End(ctx context.Context) error {
	f := &farewell{s: s, op: "end session", done: make(chan error, 1)}
	f.frame.Body = &lockstepv1.ClientFrame_EndSession{EndSession: &lockstepv1.EndSession{Header: &f.header}}
	return f.say(ctx)
}

// Leave leaves the session, and everything that it holds, to a process that takes it over before
// its TTL ends. All grants become invalid here before the request is sent, so the other process
// need not wait for that.
func (s *Session) Leave(ctx context.Context) error {
	f := &farewell{s: s, op: "leave session", done: make(chan error, 1)}
	f.frame.Body = &lockstepv1.ClientFrame_LeaveSession{LeaveSession: &lockstepv1.LeaveSession{Header: &f.header}}
	return f.say(ctx)
}

func (f *farewell) say(ctx context.Context) error {
	f.asker = f
	s := f.s
	s.mu.Lock()
	if s.cause != nil {
		defer s.mu.Unlock()
		return f.tolerate(s.cause)
	}
	s.resigned = true
	now := s.client.now()
	for h := range s.grants.watched {
		s.invalidateLocked(h, &Error{Op: "hold", Path: h.path, Err: ErrLost, Detail: "the session is being ended", Reason: ReasonReleased})
	}
	s.lookLocked(now)
	s.dropAcquiresLocked()
	s.issueLocked(&f.request)
	s.mu.Unlock()
	s.link.mu.Lock()
	s.quiet = true
	s.link.mu.Unlock()
	select {
	case err := <-f.done:
		return err
	case <-ctx.Done():
		return &Error{Op: f.op, Err: ErrOutcomeUnknown, Detail: "it goes on in the background", Cause: cause(ctx)}
	}
}

// dropAcquiresLocked ends all acquires and conversions with the session. Those that no node has
// received are never sent: in a session that is left, they could acquire a lock that nobody knows
// of.
func (s *Session) dropAcquiresLocked() {
	drop := func(a *acquire) {
		a.finishLocked(&Error{Op: "acquire", Path: a.path, Err: ErrSessionExpired, Detail: "the session is being ended"})
	}
	s.window.backlog = slices.DeleteFunc(s.window.backlog, func(r *request) bool {
		switch asker := r.asker.(type) {
		case *acquire:
			drop(asker)
		case *conversion:
			asker.dropLocked()
		default:
			return false
		}
		return true
	})
	for _, sequence := range slices.Sorted(maps.Keys(s.acquires)) {
		a := s.acquires[sequence]
		if !a.abandoned && !a.queued && a.unheard > 0 && s.link.giveUp(&a.call, false) {
			probe.Reached(probe.ClientTookBackWhatNobodyHeard)
			delete(s.acquires, sequence)
			s.spareLocked(sequence)
		}
		drop(a)
	}
	for _, sequence := range slices.Sorted(maps.Keys(s.conversions)) {
		c := s.conversions[sequence]
		if !c.abandoned && !c.queued && s.link.giveUp(&c.call, false) {
			probe.Reached(probe.ClientTookBackWhatNobodyHeard)
			c.dropLocked()
			s.spareLocked(sequence)
			continue
		}
		c.tellLocked(c.ended())
	}
}

// tolerate turns the error that the session was already over into success.
func (f *farewell) tolerate(why error) error {
	if errors.Is(why, errEnded) || errors.Is(why, ErrSessionExpired) && !errors.Is(why, ReasonClosed) && !errors.Is(why, ReasonTakenOver) {
		return nil
	}
	return ofSession(f.op, "", why)
}

func (f *farewell) tell(err error) {
	select {
	case f.done <- err:
	default:
	}
}

// answered implements asker.
func (f *farewell) answered(_ *call, answer *lockstepv1.NodeFrame, err error) {
	s := f.s
	s.mu.Lock()
	s.doneLocked(f.sequence)
	s.mu.Unlock()
	r := answer.GetRefusal()
	switch {
	case err != nil:
		f.tell(f.tolerate(err))
	case answer.GetDone() != nil:
		s.over(&Error{Op: "session", Err: ErrSessionExpired, Reason: ReasonClosed, Cause: errEnded})
		f.tell(nil)
	case r.GetReason() == lockstepv1.Reason_REASON_TAKEOVER_WAIT:
		s.mu.Lock()
		s.anewLocked(&f.request, time.Duration(r.GetRetryAfterNs()))
		s.mu.Unlock()
	case r != nil:
		refusal := refused("session", "", r)
		f.tell(f.tolerate(refusal))
		if sessionOver(r) {
			s.over(refusal)
		}
	default:
		f.tell(unexpected(f.op, "", answer))
	}
}

// overdue implements asker.
func (f *farewell) overdue(*call) bool {
	_, why := f.outcome()
	e := unavailable(why)
	e.Op, e.Detail, e.Cause = f.op, "it goes on in the background", joined(ErrOutcomeUnknown, e.Cause)
	f.tell(e)
	return false
}
