package client

import (
	"errors"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/point"
	"lockstep/internal/probe"
)

// request is a call that changes something. Its sequence ensures that it takes effect once, however
// often it is sent.
type request struct {
	call
	header   lockstepv1.RequestHeader
	seen     lockstepv1.Position
	sequence uint64
	// dropped is set if the request must not be sent any more. Guarded by Session.mu.
	dropped bool
}

func asError(err error, target **Error) bool { return errors.As(err, target) }

// closedLocked returns an error if the session accepts no more requests.
func (s *Session) closedLocked(op, path string) error {
	if s.cause != nil {
		return ofSession(op, path, s.cause)
	}
	if s.resigned {
		return &Error{Op: op, Path: path, Err: ErrSessionExpired, Detail: "the session is being ended"}
	}
	return nil
}

// issueLocked assigns a sequence to the request and submits it. While the window is full, the
// request waits in the backlog.
func (s *Session) issueLocked(r *request) {
	r.session = s
	sequence, ok := s.window.take()
	if !ok {
		if patience := s.client.cfg.RequestTimeout; patience > 0 {
			r.deadline = s.client.mono().Now().Add(patience)
		}
		probe.Reached(probe.ClientWindowFull)
		r.link = s.link
		s.window.backlog = append(s.window.backlog, r)
		return
	}
	r.sequence = sequence
	seen := point.Point(s.order.seen)
	r.seen.Index, r.seen.N = seen.Index(), seen.N()
	r.header.Session, r.header.Incarnation = uint64(s.id), s.incarnation
	r.header.Sequence, r.header.AcknowledgedThrough = sequence, s.window.acked
	r.header.SeenThrough = &r.seen
	switch asker := r.asker.(type) {
	case *acquire:
		asker.msg.Age = s.ageLocked(asker.owner())
		s.acquires[sequence] = asker
	case *conversion:
		s.conversions[sequence] = asker
	}
	s.link.submit(&r.call)
}

// anewLocked issues a request again after a pause. It gets a new sequence, because the service has
// decided the old one.
func (s *Session) anewLocked(r *request, after time.Duration) {
	r.sequence = 0
	s.link.renew(&r.call)
	s.client.mono().AfterFunc(max(after, s.client.cfg.BackoffMin), func() {
		s.mu.Lock()
		why := s.cause
		if why == nil && !r.dropped {
			s.issueLocked(r)
		}
		s.mu.Unlock()
		if why != nil {
			r.asker.answered(&r.call, nil, why)
		}
	})
}

// goesOn returns the error for a caller that stops waiting after the RequestTimeout while the
// request continues.
func (r *request) goesOn(op, path string) *Error {
	_, problem := r.outcome()
	e := unavailable(problem)
	e.Op, e.Path, e.Detail = op, path, "it goes on in the background"
	e.Cause = joined(ErrOutcomeUnknown, e.Cause)
	return e
}

// spareLocked returns a sequence that no node has ever executed.
func (s *Session) spareLocked(sequence uint64) {
	s.window.giveBack(sequence)
	s.moveUpLocked()
}

// doneLocked records that the answer to a sequence, or to its cancellation, has arrived. Requests
// from the backlog may then be sent.
func (s *Session) doneLocked(sequence uint64) {
	if sequence == 0 {
		return
	}
	s.window.answer(sequence)
	s.moveUpLocked()
}

func (s *Session) moveUpLocked() {
	for next := s.window.next(); next != nil; next = s.window.next() {
		s.issueLocked(next)
	}
}

// toldLocked records the position of an answer. If the stream lost nothing, all events before that
// position have arrived.
func (s *Session) toldLocked(p *lockstepv1.Position) {
	if s.order.synced {
		s.order.told = later(s.order.told, position(p))
		if s.claim != nil {
			s.validLocked(s.client.now())
		}
	}
}
