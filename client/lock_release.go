package client

import (
	"cmp"
	"context"
	"errors"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

// release is a request to release one acquisition. It is retried until it completes or the session
// ends, even if the caller stops waiting.
type release struct {
	request
	body  lockstepv1.ClientFrame_Release
	msg   lockstepv1.Release
	grant *Grant
	// disposes is set when releasing a lock that was granted to an abandoned acquire.
	disposes *acquire

	// Guarded by Session.mu.

	waiters []chan error
	// reported is set once a caller has received the result.
	reported bool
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
	r := g.release
	switch {
	case r == nil && s.cause != nil:
		g.detachLocked()
		done <- g.expiryAsLoss(sessionError("release", g.Path(), s.cause))
		return done
	case r == nil && !g.held.releasableLocked():
		g.detachLocked()
		endCause := g.held.endCause
		if g.held.revoked { // even after an earlier loss: the server ends the grant only after the acknowledgment
			endCause = g.held.revokedError()
		}
		done <- &Error{Op: "release", Path: g.Path(), Err: ErrLost, Reason: ReasonNotHeld, Cause: endCause}
		return done
	case r == nil:
		r = g.releaseLocked(nil)
	case r.reported:
		done <- &Error{Op: "release", Path: g.Path(), Err: ErrLost, Reason: ReasonNotHeld, Cause: errReleased}
		return done
	default:
		r.restartTimeout()
	}
	if r.decided {
		r.reported = true
		done <- r.err
		return done
	}
	r.waiters = append(r.waiters, done)
	return done
}

// expiryAsLoss converts expiry of the default session to ErrLost, because callers do not manage that
// session directly.
func (g *Grant) expiryAsLoss(err error) error {
	if !g.session.isDefault || !errors.Is(err, ErrSessionExpired) {
		return err
	}
	return &Error{Err: ErrLost, Cause: err}
}

// awaitRelease waits for the result of beginRelease or until ctx is done.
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
		g.release.waiters = slices.DeleteFunc(g.release.waiters, func(w chan error) bool { return w == waiter })
		return &Error{
			Op: "release", Path: g.Path(), Err: ErrOutcomeUnknown,
			Detail: "the request continues in the background", Cause: cause(ctx),
		}
	}
}

// releasableLocked reports whether the grant needs a release request. A revoked grant is released by
// confirming the revocation instead.
func (h *held) releasableLocked() bool {
	return h.session.cause == nil && h.session.grants.has(h) && !h.revoked
}

// detachLocked records that the application is no longer using the acquisition.
func (g *Grant) detachLocked() {
	if g.detached {
		return
	}
	s, h := g.session, g.held
	g.detached, g.lost = true, h.endCause
	h.handles = slices.DeleteFunc(h.handles, func(other *Grant) bool { return other.detached })
	s.grants.users.decrement(h.owner)
	s.wakeLocked()
	if len(h.handles) == 0 && h.margin != nil {
		h.margin.Stop()
	}
	h.confirmRevocationLocked()
}

// releaseLocked sends the release, first invalidating the grant if this is its last acquisition.
// disposes is the abandoned acquire being cleaned up, or nil.
func (g *Grant) releaseLocked(disposes *acquire) *release {
	g.release = newRelease(g, disposes)
	g.detachLocked()
	if h := g.held; len(h.handles) == 0 {
		h.endValidityLocked(errReleased)
	}
	g.session.grants.inFlight[g.Owner()]++
	g.release.issueLocked()
	return g.release
}

func newRelease(g *Grant, disposes *acquire) *release {
	h := g.held
	r := &release{grant: g, disposes: disposes}
	r.init(h.session, "release", h.path, r)
	r.handler = r
	r.msg.Header = &r.header
	r.msg.Owner = uint64(h.owner)
	r.msg.Path = h.path
	r.msg.Token = uint64(h.info.Token)
	r.body.Release = &r.msg
	r.frame.Body = &r.body
	return r
}

// decidedLocked implements decider.
func (r *release) decidedLocked(d decision) {
	r.session.grants.inFlight.decrement(r.grant.Owner())
	r.session.wakeLocked()
	released := d.response.GetReleased()
	if released != nil && released.GetRemainingHolds() == 0 || errors.Is(d.err, ReasonNotHeld) {
		r.grant.held.loseLocked(errReleased)
	}
	if d.err == nil && released == nil {
		d.err = unexpected(r.op, r.path, d.response)
	}
	r.err, r.reported = cmp.Or(r.grant.expiryAsLoss(d.err), r.grant.lost), len(r.waiters) > 0
	r.reportLocked(r.err)
	if r.disposes != nil {
		r.disposes.disposedLocked(d.err)
	}
}

func (r *release) reportLocked(err error) {
	for _, w := range r.waiters {
		w <- err
	}
	r.waiters = nil
}

// overdue implements handler. It returns an error to waiting callers while the release continues in
// the background.
func (r *release) overdue(*call) bool {
	testprobe.Reached(testprobe.ClientReleaseGoesOn)
	r.session.mu.Lock()
	defer r.session.mu.Unlock()
	r.reportLocked(r.pendingError())
	return false
}
