package client

import (
	"cmp"
	"context"
	"errors"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

// releaseRequest is a request to release one acquisition. It is retried until it completes or the session
// ends, even if the caller stops waiting.
type releaseRequest struct {
	sessionRequest
	frameBody lockstepv1.ClientFrame_Release
	msg       lockstepv1.Release
	grant     *Grant
	// abandonedAcquire is set when releasing a lock that was granted to an abandoned acquire.
	abandonedAcquire *acquireRequest

	// Guarded by Session.mu.

	resultChs        []chan error
	isResultReported bool
}

// Release releases the lock. The grant becomes invalid before the request is sent. Each grant should
// be released once. Do releases its grant automatically.
//
// Errors:
//   - [ErrLost] with [ReasonNotHeld]: the grant was already released or had ended. If the error also
//     matches [ReasonRevoked], the lock is released in the background.
//   - [ErrLost] without ReasonNotHeld: the lock is now released, but the grant was lost earlier.
//   - [ErrOutcomeUnknown]: the call timed out or was canceled. The request continues in the
//     background, and calling Release again returns its result.
//   - [ErrSessionExpired]: the session has ended. For grants from [Client.Acquire], the error also
//     matches ErrLost.
func (g *Grant) Release(ctx context.Context) error { return g.awaitRelease(ctx, g.beginRelease()) }

// beginRelease invalidates the grant and sends the request. The result is delivered on the returned channel.
func (g *Grant) beginRelease() chan error {
	s, done := g.session, make(chan error, 1)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := g.releaseRequest
	switch {
	case r == nil && s.endCause != nil:
		g.detachLocked()
		done <- g.mapExpiryToLost(newSessionEndedError("release", g.Path(), s.endCause))
		return done
	case r == nil && !g.grantRecord.needsReleaseLocked():
		g.detachLocked()
		endCause := g.grantRecord.endCause
		if g.grantRecord.revoked { // even after an earlier loss: the server ends the grant only after the acknowledgment
			endCause = g.grantRecord.revokedError()
		}
		done <- &Error{Op: "release", Path: g.Path(), Err: ErrLost, Reason: ReasonNotHeld, Cause: endCause}
		return done
	case r == nil:
		r = g.releaseLocked(nil)
	case r.isResultReported:
		done <- &Error{Op: "release", Path: g.Path(), Err: ErrLost, Reason: ReasonNotHeld, Cause: errReleased}
		return done
	default:
		r.restartTimeout()
	}
	if r.completed {
		r.isResultReported = true
		done <- r.err
		return done
	}
	r.resultChs = append(r.resultChs, done)
	return done
}

// mapExpiryToLost converts expiry of the default session to ErrLost, because callers do not manage that
// session directly.
func (g *Grant) mapExpiryToLost(err error) error {
	if !g.session.isDefault || !errors.Is(err, ErrSessionExpired) {
		return err
	}
	return &Error{Err: ErrLost, Cause: err}
}

func (g *Grant) awaitRelease(ctx context.Context, waiter chan error) error {
	select {
	case err := <-waiter:
		return err
	case <-ctx.Done():
		if errors.Is(context.Cause(ctx), ReasonReleased) {
			return <-waiter // ctx was canceled by this very release
		}
		s := g.session
		s.mu.Lock()
		defer s.mu.Unlock()
		select {
		case err := <-waiter: // the result raced with the cancellation
			return err
		default:
		}
		g.releaseRequest.resultChs = slices.DeleteFunc(g.releaseRequest.resultChs, func(w chan error) bool { return w == waiter })
		return &Error{
			Op: "release", Path: g.Path(), Err: ErrOutcomeUnknown,
			Detail: "the request continues in the background", Cause: contextCause(ctx),
		}
	}
}

// needsReleaseLocked reports whether the grant needs a release request. A revoked grant is released by
// confirming the revocation instead.
func (h *grantRecord) needsReleaseLocked() bool {
	return h.isOnServerLocked() && !h.revoked
}

// detachLocked records that the application is no longer using the acquisition.
func (g *Grant) detachLocked() {
	if g.isDetached {
		return
	}
	s, h := g.session, g.grantRecord
	g.isDetached, g.lossErr = true, h.endCause
	g.holdMetrics.recordReleaseLocked()
	h.handles = slices.DeleteFunc(h.handles, func(other *Grant) bool { return other.isDetached })
	s.grants.refCountsByOwner.decrement(h.owner)
	s.signalChangeLocked()
	if len(h.handles) == 0 && h.stopMarginTimer != nil {
		h.stopMarginTimer.Stop()
	}
	h.confirmRevocationLocked()
}

// releaseLocked sends the release, first invalidating the grant if this is its last acquisition.
// abandoned is the acquire being cleaned up, or nil.
func (g *Grant) releaseLocked(abandoned *acquireRequest) *releaseRequest {
	g.releaseRequest = newReleaseRequest(g, abandoned)
	g.detachLocked()
	if h := g.grantRecord; len(h.handles) == 0 {
		h.markLostLocked(errReleased)
	}
	g.session.grants.pendingRequestsByOwner[g.Owner()]++
	g.releaseRequest.submitLocked()
	return g.releaseRequest
}

func newReleaseRequest(g *Grant, abandoned *acquireRequest) *releaseRequest {
	h := g.grantRecord
	r := &releaseRequest{grant: g, abandonedAcquire: abandoned}
	r.init(h.session, "release", h.path, r)
	r.handler = r
	r.msg.Header = &r.header
	r.msg.Owner = uint64(h.owner)
	r.msg.Path = h.path
	r.msg.Token = uint64(h.info.Token)
	r.frameBody.Release = &r.msg
	r.frame.Body = &r.frameBody
	return r
}

// onOutcomeLocked implements outcomeHandler.
func (r *releaseRequest) onOutcomeLocked(d requestOutcome) {
	r.session.grants.pendingRequestsByOwner.decrement(r.grant.Owner())
	r.session.signalChangeLocked()
	released := d.response.GetReleased()
	if released != nil && released.GetRemainingHolds() == 0 || errors.Is(d.err, ReasonNotHeld) {
		r.grant.grantRecord.removeAsLostLocked(errReleased)
	}
	if d.err == nil && released == nil {
		d.err = newUnexpectedError(r.op, r.path, d.response)
	}
	r.err, r.isResultReported = cmp.Or(r.grant.mapExpiryToLost(d.err), r.grant.lossErr), len(r.resultChs) > 0
	r.reportResultLocked(r.err)
	if r.abandonedAcquire != nil {
		r.abandonedAcquire.onReleasedLocked(d.err)
	}
}

func (r *releaseRequest) reportResultLocked(err error) {
	for _, w := range r.resultChs {
		w <- err
	}
	r.resultChs = nil
}

// onTimeout implements responseHandler. It returns an error to waiting callers while the release continues in
// the background.
func (r *releaseRequest) onTimeout(*rpcCall) bool {
	testprobe.Reached(testprobe.ClientReleaseContinuedAfterTimeout)
	r.session.mu.Lock()
	defer r.session.mu.Unlock()
	r.reportResultLocked(r.newStillPendingError())
	return false
}
