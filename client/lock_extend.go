package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
)

// extension is one request to move the end of a hold. It continues when its caller stops waiting, because it can do no harm.
type extension struct {
	request
	held *held
}

// Extend moves the end of a hold (see WithHold): the service ends the grant d from now, where d is 1 ms to 30 days, and
// the client treats it as lost a stop margin earlier. Extend never shortens a hold. It changes nothing if the grant may
// last longer already, or has no limit. Token and floor stay as they are, and the grant still ends with its session.
// The new end applies to all acquisitions of the owner. Extend is safe for concurrent use.
//
// HeldUntil and the end of Context move when the response arrives. Until then the old end applies, so call Extend well
// before it. If the old end passes first, the grant is lost. In an explicit session it is in jeopardy instead, and
// recovers if the request has reached the service in time.
//
// HeldUntil stays accurate after an error.
//
// Errors:
//   - [ErrLost]: the hold has ended, or the grant was lost or released.
//   - [ErrHeld] with [ReasonRevoked]: the grant is being revoked.
//   - [ErrOutcomeUnknown]: ctx or the request timeout ended first. The request continues in the background.
//   - [ErrUnavailable]: no leader answered in time, or ctx had ended before the call.
//   - [ErrNotPermitted]: the client lacks the permission to acquire the lock.
//   - [ErrSessionExpired]: the session has ended.
//   - [ErrInvalid]: d is out of range.
func (g *Grant) Extend(ctx context.Context, d time.Duration) error {
	const op = "extend"
	s, h := g.session, g.held
	s.mu.Lock()
	defer s.mu.Unlock()
	lost, closed := g.lossLocked(), s.closedLocked(op, h.path)
	switch {
	case d <= 0:
		return &Error{
			Op: op, Path: h.path, Err: ErrInvalid, Detail: fmt.Sprintf("the hold must be positive, got %v: release the lock to end it", d),
		}
	case g.release != nil || h.endCause != nil:
		return &Error{Op: op, Path: h.path, Err: ErrLost, Reason: ReasonNotHeld, Cause: lost}
	case closed != nil:
		return closed
	case ctx.Err() != nil:
		return notSent(ctx, op, h.path, ErrUnavailable)
	}
	x := &extension{held: h}
	x.init(s, op, h.path, x)
	x.timed = true
	x.frame.Body = &lockstepv1.ClientFrame_Extend{Extend: &lockstepv1.Extend{
		Header: &x.header, Owner: uint64(h.owner), Path: h.path, Token: uint64(h.info.Token), HoldNs: int64(d),
	}}
	x.ready = make(chan struct{})
	x.propagate(ctx)
	h.extensions++
	x.issueLocked()
	s.mu.Unlock()
	defer s.mu.Lock()
	return x.await(ctx)
}

// decidedLocked implements decider.
func (x *extension) decidedLocked(d decision) {
	h, granted := x.held, d.response.GetGranted()
	h.extensions--
	switch {
	case errors.Is(d.err, ReasonNotHeld):
		h.loseLocked(h.unknown())
	case d.err != nil:
	case granted == nil:
		d.err = unexpected(x.op, x.path, d.response)
	case h.endCause != nil:
		d.err = &Error{Op: x.op, Path: x.path, Err: ErrLost, Detail: "the hold was extended, but the grant has since ended", Cause: h.endCause}
	case h.capped:
		d.err = x.applyLocked(time.Duration(granted.GetHoldRemainingNs()))
	}
	x.notifyLocked(d.err)
}

// applyLocked relies on what remained of the hold when the log decided the request. That was after its first sending,
// even if this is the response to a later one. The validity that the client has had stays safe, too, because holds only
// grow.
func (x *extension) applyLocked(remaining time.Duration) error {
	h, now := x.held, x.session.cluster.now()
	h.hold = validity.Later(h.hold, h.holdSpan(x.first, remaining), now)
	x.session.refreshLocked(now)
	if h.hold.Remaining(now) <= 0 {
		return h.checkLocked(now)
	}
	return nil
}
