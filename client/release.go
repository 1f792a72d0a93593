package client

import (
	"context"
	"errors"
	"slices"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/probe"
)

// release is the release of one acquisition. It is repeated until the service has decided it or the
// session is over, whether or not its caller still waits.
type release struct {
	request
	body lockstepv1.ClientFrame_Release
	msg  lockstepv1.Release
	s    *Session
	held *held
	// handle is the acquisition's handle, or nil if it never had one.
	handle *Grant
	// disposes is the abandoned acquire that was granted the lock nevertheless, if any.
	disposes *acquire

	// Guarded by Session.mu.

	waiters []chan error
	// done is set when the release is decided with err, told when a caller has received err.
	done, told bool
	err        error
}

// Release releases the acquisition. The grant becomes invalid before the request is sent.
// ReasonNotHeld means that the acquisition was released before, or that the grant had ended. If ctx or
// the RequestTimeout ends first, the error is ErrOutcomeUnknown and the release continues in the
// background. Call Release again to learn the outcome.
//
// Release a grant in one place: after a Release that succeeded, a deferred one only reports ReasonNotHeld. Do releases
// the grant for its function.
func (g *Grant) Release(ctx context.Context) error { return g.awaitRelease(ctx, g.beginRelease()) }

// beginRelease ends the validity and sends the release. The channel delivers the outcome, or why it
// is unknown.
func (g *Grant) beginRelease() chan error {
	s, told := g.session, make(chan error, 1)
	s.mu.Lock()
	defer s.mu.Unlock()
	r := g.release
	switch {
	case r == nil && s.cause != nil:
		told <- ofSession("release", g.Path(), s.cause)
		return told
	case r == nil && !s.grants.has(g.held):
		told <- &Error{Op: "release", Path: g.Path(), Err: ErrLost, Reason: ReasonNotHeld, Cause: g.held.lowered}
		return told
	case r == nil:
		r = s.releaseLocked(g.held, g)
	case r.done && r.told:
		told <- &Error{Op: "release", Path: g.Path(), Err: ErrLost, Reason: ReasonNotHeld, Cause: errReleased}
		return told
	}
	if r.done {
		r.told = true
		told <- r.err
		return told
	}
	r.waiters = append(r.waiters, told)
	return told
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
			Detail: "it goes on in the background", Cause: cause(ctx),
		}
	}
}

// detachLocked removes the handle from its grant.
func (g *Grant) detachLocked() {
	h := g.held
	h.handles = slices.DeleteFunc(h.handles, func(other *Grant) bool { return other == g })
}

// releaseLocked releases one acquisition of h: that of the handle g, if g is not nil. If it is the
// last one, the grant becomes invalid before the request is sent.
func (s *Session) releaseLocked(h *held, g *Grant) *release {
	r := newRelease(s, h)
	s.beginReleaseLocked(r, g)
	return r
}

// disposeLocked releases a grant that the acquire received after it was given up. The caller is
// told that nothing is held once the service has confirmed it.
func (a *acquire) disposeLocked(p *part, h *held) {
	if p.disposed {
		return
	}
	p.disposed = true
	a.disposing++
	p.detachLocked()
	r := newRelease(a.s, h)
	r.disposes = a
	a.s.beginReleaseLocked(r, nil)
}

// disposedLocked handles the outcome of one such release.
func (a *acquire) disposedLocked(err error) {
	switch {
	case err == nil:
	case !errors.Is(err, ReasonNotHeld):
		a.failure = err
	case a.failure == nil:
		a.failure = a.missed(a.path)
	}
	if a.disposing--; a.disposing > 0 {
		return
	}
	if a.failure == nil {
		a.failure = a.withdrawn()
	}
	a.finishLocked(a.failure)
}

func (s *Session) beginReleaseLocked(r *release, g *Grant) {
	h := r.held
	if g != nil {
		g.release, r.handle = r, g
		g.detachLocked()
	}
	if len(h.handles) == 0 {
		s.lowerLocked(h, errReleased)
	}
	if s.cause != nil {
		r.finishLocked(ofSession("release", h.path, s.cause))
		return
	}
	s.issueLocked(&r.request)
}

func newRelease(s *Session, h *held) *release {
	r := &release{s: s, held: h}
	r.asker = r
	r.msg.Header = &r.header
	r.msg.Owner, r.msg.Path, r.msg.Token = uint64(h.owner), h.path, uint64(h.info.Token)
	r.body.Release = &r.msg
	r.frame.Body = &r.body
	return r
}

// answered implements asker.
func (r *release) answered(_ *call, f *lockstepv1.NodeFrame, err error) {
	if over := r.decide(f, err); over != nil {
		r.s.over(over)
	}
}

func (r *release) decide(f *lockstepv1.NodeFrame, err error) (over *Error) {
	s, path := r.s, r.held.path
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.doneLocked(r.sequence)
	if err != nil {
		r.finishLocked(failure("release", path, s, err))
		return nil
	}
	switch body := f.GetBody().(type) {
	case *lockstepv1.NodeFrame_Released:
		s.toldLocked(body.Released.GetPosition())
		if body.Released.GetRemaining() == 0 {
			s.goneLocked(r.held)
		}
		r.finishLocked(nil)
	case *lockstepv1.NodeFrame_Refusal:
		refusal := refused("release", path, body.Refusal)
		s.toldLocked(body.Refusal.GetPosition())
		switch {
		case body.Refusal.GetReason() == lockstepv1.Reason_REASON_TAKEOVER_WAIT:
			probe.Reached(probe.ClientReleaseUnderTakeoverWait)
			s.anewLocked(&r.request, refusal.RetryAfter)
			return nil
		case refusal.Reason == ReasonNotHeld:
			s.goneLocked(r.held)
		}
		r.finishLocked(refusal)
		if sessionOver(body.Refusal) {
			return refusal
		}
	default:
		r.finishLocked(unexpected("release", path, f))
	}
	return nil
}

// goneLocked handles the service's answer that the grant has ended.
func (s *Session) goneLocked(h *held) {
	s.grants.remove(h)
	s.lowerLocked(h, errReleased)
}

func (r *release) finishLocked(err error) {
	if r.done {
		return
	}
	r.done, r.err, r.told = true, err, len(r.waiters) > 0
	r.tellLocked(err)
	if r.disposes != nil {
		r.disposes.disposedLocked(err)
	}
}

func (r *release) tellLocked(err error) {
	for _, w := range r.waiters {
		w <- err
	}
	r.waiters = nil
}

// overdue implements asker: the callers get an error, and the release continues.
func (r *release) overdue(*call) bool {
	probe.Reached(probe.ClientReleaseGoesOn)
	r.s.mu.Lock()
	defer r.s.mu.Unlock()
	r.tellLocked(r.goesOn("release", r.held.path))
	return false
}
