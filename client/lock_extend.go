package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
)

// extendRequest is a request to extend a hold. A late extension is harmless, so the request is not
// canceled if the caller stops waiting.
type extendRequest struct {
	sessionRequest
	grantRecord *grantRecord
}

// Extend extends a hold set by [WithHold] to expire d from now, where d is between 1ms and 30 days.
// The client treats the grant as lost one stop margin before that. Extend has no effect if the hold is
// unlimited or already expires later. It applies to all of the owner's acquisitions and does not
// change the token or floor. The grant still ends if its session does.
//
// HeldUntil and Context are only updated when the response arrives, so call Extend well before the hold expires.
// If the hold expires first, the grant is lost. In an explicit session, it is in jeopardy instead and recovers
// if the request reached the server in time. HeldUntil remains accurate if Extend fails.
//
// Errors:
//   - [ErrLost]: the hold has expired, or the grant was lost or released.
//   - [ErrHeld] with [ReasonRevoked]: the grant is being revoked.
//   - [ErrOutcomeUnknown]: the call timed out or was canceled. The request continues in the background.
//   - [ErrUnavailable]: no leader responded in time, or ctx was already done.
//   - [ErrNotPermitted]: the client does not have the acquire permission.
//   - [ErrSessionExpired]: the session has ended.
//   - [ErrInvalid]: d is out of range.
func (g *Grant) Extend(ctx context.Context, d time.Duration) error {
	x, err := g.submitExtend(ctx, d)
	if err != nil {
		return err
	}
	return x.await(ctx)
}

func (g *Grant) submitExtend(ctx context.Context, d time.Duration) (*extendRequest, error) {
	const op = "extend"
	s, h := g.session, g.grantRecord
	s.mu.Lock()
	defer s.mu.Unlock()
	lost, closed := g.lossErrorLocked(), s.checkOpenLocked(op, h.path)
	switch {
	case d <= 0:
		return nil, &Error{
			Op: op, Path: h.path, Err: ErrInvalid, Detail: fmt.Sprintf("the hold must be positive, got %v: release the lock to end it", d),
		}
	case g.releaseRequest != nil || h.endCause != nil:
		return nil, &Error{Op: op, Path: h.path, Err: ErrLost, Reason: ReasonNotHeld, Cause: lost}
	case closed != nil:
		return nil, closed
	case ctx.Err() != nil:
		return nil, newNotSentError(ctx, op, h.path, ErrUnavailable)
	}
	x := &extendRequest{grantRecord: h}
	x.init(s, op, h.path, x)
	x.tracksSendTime = true
	x.frame.Body = &lockstepv1.ClientFrame_Extend{Extend: &lockstepv1.Extend{
		Header: &x.header, Owner: uint64(h.owner), Path: h.path, Token: uint64(h.info.Token), HoldNs: int64(d),
	}}
	x.doneCh = make(chan struct{})
	x.setTraceContext(ctx)
	h.pendingExtendCount++
	x.submitLocked()
	return x, nil
}

// onOutcomeLocked implements outcomeHandler.
func (r *extendRequest) onOutcomeLocked(d requestOutcome) {
	h, granted := r.grantRecord, d.response.GetGranted()
	h.pendingExtendCount--
	switch {
	case errors.Is(d.err, ReasonNotHeld):
		h.removeAsLostLocked(h.newGrantGoneError())
	case d.err != nil:
	case granted == nil:
		d.err = newUnexpectedError(r.op, r.path, d.response)
	case h.endCause != nil:
		d.err = &Error{Op: r.op, Path: r.path, Err: ErrLost, Detail: "the hold was extended, but the grant has since ended", Cause: h.endCause}
	case h.hasHoldLimit:
		d.err = r.applyNewHoldLocked(time.Duration(granted.GetHoldRemainingNs()))
	}
	r.notifyCallerLocked(d.err)
}

// applyNewHoldLocked updates the hold from the remaining time reported by the server. It counts from the
// first send, which precedes the commit even if the request was retried. Holds never shrink, so it
// keeps the previous expiry if that is later.
func (r *extendRequest) applyNewHoldLocked(remaining time.Duration) error {
	h, now := r.grantRecord, r.session.cluster.readClocks()
	h.holdValidity = validity.LaterSpan(h.holdValidity, h.usableHoldSpan(r.firstSentAt, remaining), now)
	h.armTimerIfMonitoredLocked(now)
	r.session.signalChangeLocked()
	if h.holdValidity.Remaining(now) <= 0 {
		return h.checkValidLocked(now)
	}
	return nil
}
