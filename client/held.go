package client

import (
	"cmp"
	"context"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/probe"
)

// held is a grant of the session. All acquisitions of its owner share it. Guarded by Session.mu.
type held struct {
	// session, path and owner never change and can be read without Session.mu. A conversion replaces info.
	session *Session
	path    string
	owner   OwnerID
	info    GrantInfo
	// handles are this process's unreleased acquisitions.
	handles []*Grant
	// capped is set if the grant has a limited hold, whose validity is hold. holdKnown is false
	// until the client knows the remaining time.
	capped, holdKnown bool
	hold              validity.Span
	// endCause is why the grant is permanently invalid in this process, nil while it is not.
	endCause error
	// revocation is the number of the revocation that is being answered, 0 if there is none.
	revocation uint64
	// revoker is the operator who revoked the grant, nil if unknown.
	revoker *Revoker
	// converting is set while a conversion is undecided.
	converting bool
	ctx        context.Context
	cancel     context.CancelCauseFunc
}

// remainingLocked returns how much longer the grant is valid.
func (h *held) remainingLocked(now validity.Reading) time.Duration {
	s := h.session
	if s.cause != nil || s.ending || h.endCause != nil || !h.holdKnown {
		return 0
	}
	left := s.lifetime.grantSpan.Remaining(now)
	if !h.capped {
		return left
	}
	return min(left, h.hold.Remaining(now))
}

// expiryErrorLocked returns why the validity of the grant has ended.
func (h *held) expiryErrorLocked(now validity.Reading) *Error {
	e := h.lost("no heartbeat was acknowledged in time")
	e.Cause = h.session.cause
	if h.capped && h.hold.Remaining(now) <= 0 {
		probe.Reached(probe.ClientHoldRanOut)
		e.Detail = "the hold has ended"
	} else if e.Cause == nil {
		e.Cause = h.session.Refusal()
	}
	return e
}

// setHold records what remained of the hold at some moment after the reading from.
func (h *held) setHold(from validity.Reading, remaining time.Duration) {
	h.hold, h.holdKnown = validity.Since(from, validity.HoldLength(remaining)), true
}

// holdQuery asks what remains of a hold that was granted after a wait. The client cannot know how long the event took.
type holdQuery struct {
	call
	held *held
}

func (h *held) askForHoldLocked() {
	probe.Reached(probe.ClientAskedWhatRemains)
	s, q := h.session, &holdQuery{held: h}
	q.handler = q
	q.session = s
	q.timed = true
	q.frame.Body = &lockstepv1.ClientFrame_Validate{Validate: &lockstepv1.Validate{
		Session: uint64(s.id), Owner: uint64(h.owner), Path: h.path, Token: uint64(h.info.Token), ForHold: true,
	}}
	s.link.submit(&q.call)
}

// answered implements handler. If the grant has ended, an event says so.
func (q *holdQuery) answered(_ *call, f *lockstepv1.NodeFrame, _ error) {
	s, h := q.session, q.held
	s.mu.Lock()
	defer s.mu.Unlock()
	if v := f.GetValidated(); v.GetHeld() && !h.holdKnown {
		h.setHold(q.first, time.Duration(v.GetHoldRemainingNs()))
		s.wakeLocked()
	}
}

// overdue implements handler: the grant is not valid without the answer.
func (q *holdQuery) overdue(*call) bool { return false }

// contextLocked returns the grant's context. It creates a new one if the grant has become valid
// again.
func (h *held) contextLocked(now validity.Reading) context.Context {
	valid := h.remainingLocked(now) > 0
	if h.ctx == nil || valid && h.ctx.Err() != nil {
		h.ctx, h.cancel = context.WithCancelCause(context.Background())
		h.session.grants.watched[h] = struct{}{}
	}
	switch {
	case valid:
		h.session.armLocked(now)
	case h.endCause != nil:
		h.invalidateLocked(h.endCause)
	default:
		h.invalidateLocked(h.expiryErrorLocked(now))
	}
	return h.ctx
}

// invalidateLocked cancels the grant's context.
func (h *held) invalidateLocked(why error) {
	delete(h.session.grants.watched, h)
	if h.cancel != nil {
		h.cancel(why)
	}
}

// endValidityLocked ends the grant's validity permanently. Acquires that still wait for the grant to become
// valid fail with why.
func (h *held) endValidityLocked(why error) {
	h.endCause = cmp.Or(h.endCause, why)
	h.invalidateLocked(why)
	if len(h.handles) > 0 {
		h.session.wakeLocked()
	}
}

// loseLocked handles a grant that has ended.
func (h *held) loseLocked(why error) {
	h.session.grants.remove(h)
	h.endValidityLocked(why)
}

// endedLocked handles the event that the grant has ended. by is nil unless an operator ended it at once.
func (h *held) endedLocked(reason EndReason, by *Revoker) {
	h.revoker = cmp.Or(by, h.revoker)
	why := h.lost(reason.String() + h.by())
	if reason == EndRevoked || reason == EndBroken || reason == EndWounded {
		why.Reason = ReasonRevoked
	}
	h.loseLocked(why)
}

// unknown returns the error of a grant whose end the client has missed.
func (h *held) unknown() *Error { return h.lost("the service no longer has the grant") }

// by returns the end of a sentence about the grant's revocation.
func (h *held) by() string {
	if h.revoker == nil {
		return ""
	}
	return " by " + h.revoker.String()
}

func (h *held) lost(detail string) *Error {
	return &Error{Op: "hold", Path: h.path, Err: ErrLost, Detail: detail}
}
