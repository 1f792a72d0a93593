package client

import (
	"cmp"
	"context"
	"errors"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
)

// release is the release of one acquisition. It is repeated until the service has decided it or the
// session is over, whether or not its caller still waits.
type release struct {
	request
	body  lockstepv1.ClientFrame_Release
	msg   lockstepv1.Release
	grant *Grant
	// disposes is the abandoned acquire that was granted the lock nevertheless, if any.
	disposes *acquire

	// Guarded by Session.mu.

	waiters []chan error
	// reported is set when a caller has received the outcome, which is err once the release is decided.
	reported bool
}

// Release releases the acquisition. The grant becomes invalid before the request is sent. Release a grant in one place
// only. Do releases the grant of its function.
//
// Errors:
//   - [ErrLost] with [ReasonNotHeld]: the acquisition was released before, or the grant had ended.
//   - [ErrLost] without it: the grant was lost earlier, and the lock is now released.
//   - [ErrOutcomeUnknown]: ctx or the request timeout ended first. The request continues in the background. Call
//     Release again to learn the outcome.
//   - [ErrSessionExpired]: the session has ended. For a grant of [Client.Acquire], the error is also ErrLost.
func (g *Grant) Release(ctx context.Context) error { return g.awaitRelease(ctx, g.beginRelease()) }

// beginRelease ends the validity and sends the release. The channel delivers the outcome, or why it
// is unknown.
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
		done <- &Error{Op: "release", Path: g.Path(), Err: ErrLost, Reason: ReasonNotHeld, Cause: g.held.endCause}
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

// expiryAsLoss reports the end of the default session as a loss, because its users only deal with locks.
func (g *Grant) expiryAsLoss(err error) error {
	if !g.session.isDefault || !errors.Is(err, ErrSessionExpired) {
		return err
	}
	return &Error{Err: ErrLost, Cause: err}
}

// awaitRelease waits for the outcome from beginRelease, or for the end of ctx.
func (g *Grant) awaitRelease(ctx context.Context, waiter chan error) error {
	select {
	case err := <-waiter:
		return err
	case <-ctx.Done():
		if errors.Is(context.Cause(ctx), ReasonReleased) {
			return <-waiter // the caller passed a context that ends with the grant itself
		}
		s := g.session
		s.mu.Lock()
		defer s.mu.Unlock()
		select {
		case err := <-waiter: // at the same moment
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

// releasableLocked reports whether a release request ends the grant. A revoked one ends with its confirmation.
func (h *held) releasableLocked() bool {
	return h.session.cause == nil && h.session.grants.has(h) && !h.revoked
}

// detachLocked records that the work under the acquisition is over.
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

// releaseLocked releases the acquisition. If it is the last one, the grant becomes invalid before the request is sent.
// disposes is the acquire that gives it back, or nil.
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
	if released != nil && released.GetRemaining() == 0 || errors.Is(d.err, ReasonNotHeld) {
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

// overdue implements handler: the callers get an error, and the release continues.
func (r *release) overdue(*call) bool {
	testprobe.Reached(testprobe.ClientReleaseGoesOn)
	r.session.mu.Lock()
	defer r.session.mu.Unlock()
	r.reportLocked(r.pendingError())
	return false
}
