package client

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"runtime"
	"slices"
	"strings"
	"time"

	"lockstep/client/validity"
	"lockstep/internal/testprobe"
)

// holdsPerMargin keeps the stop margin small for grants with a short hold limit. The margin is at most
// the remaining time divided by holdsPerMargin.
const holdsPerMargin = 6

// holdSpan returns the period during which the client may use a grant whose hold limit is reached at
// from plus remaining. It allows for clock drift and the stop margin.
func (h *held) holdSpan(from validity.Reading, remaining time.Duration) validity.Span {
	length := validity.HoldLength(remaining)
	if !h.session.fullHolds {
		length -= min(h.session.Grace(), remaining/holdsPerMargin)
	}
	return validity.Since(from, length)
}

// checkLocked returns nil if the grant is valid, and a loss or jeopardy error otherwise. Every validity check
// that the application can observe goes through here, which ensures that a reported loss is permanent.
func (h *held) checkLocked(now validity.Reading) error {
	if h.endCause != nil || h.remainingLocked(now) > 0 {
		return h.endCause
	}
	s := h.session
	why, recoverable := h.lost("no heartbeat was acknowledged in time"), !h.endsOnJeopardy
	switch {
	case s.ending:
		why.Detail, why.Reason = "the session is closing", ReasonReleased
		if s.isDefault || s.isClientClosed {
			why.Reason = ReasonClosed
			h.endCause = why // so that Release reports the loss, too
		}
		h.invalidateLocked(why)
		return why
	case h.capped && h.hold.Remaining(now) <= 0:
		testprobe.Reached(testprobe.ClientHoldRanOut)
		why.Detail = "the hold has expired"
		recoverable = recoverable && h.extensions > 0
	default:
		why.Cause = s.Rejection()
	}
	if recoverable {
		why.Err, why.Reason = ErrUnavailable, ReasonJeopardy
		h.invalidateLocked(why)
	} else {
		h.endValidityLocked(why)
	}
	return why
}

// loss returns an error if the grant was lost before it was released. Jeopardy is not a loss.
func (g *Grant) loss() error {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	return g.lossLocked()
}

func (g *Grant) lossLocked() error {
	if g.detached {
		return g.lost
	}
	if err := g.held.checkLocked(g.session.cluster.now()); errors.Is(err, ErrLost) {
		return err
	}
	return nil
}

// endValidityLocked permanently invalidates the grant and starts the stop margin. Any acquire that is
// waiting for the grant to become valid fails with the given error.
func (h *held) endValidityLocked(why error) {
	h.endCause = cmp.Or(h.endCause, why)
	h.invalidateLocked(why)
	for _, g := range h.handles {
		for _, cancel := range g.waits {
			(*cancel)(h.endCause)
		}
	}
	h.session.wakeLocked()
	h.startMarginLocked(h.session.Grace())
}

// startMarginLocked starts the timer that gives up an invalid grant, unless it has already started.
func (h *held) startMarginLocked(margin time.Duration) {
	s, wasRevoked := h.session, h.revoked
	if len(h.handles) == 0 || h.margin != nil || errors.Is(s.cause, ReasonClosed) {
		return
	}
	if !h.revoked {
		margin += h.handles[0].lock.options.delay // the server applies no lock delay after a release
	}
	h.margin = s.cluster.mono().AfterFunc(margin, func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		if h.revoked == wasRevoked { // otherwise the revocation has replaced this timer
			h.endMarginLocked()
		}
	})
}

// grantLostError is a context cause that records which grant interrupted a wait. Checking the grants
// afterward is not enough, because a closing session reports a new error on every check.
type grantLostError struct {
	grant *Grant
	why   error
}

func (e *grantLostError) Error() string { return e.why.Error() }
func (e *grantLostError) Unwrap() error { return e.why }

// unlessLost calls wait with a context that is canceled if any unreleased grant is lost. In that case
// it returns the grant and its loss error. Without this, work that is blocked on a nested lock could
// not stop within the margin.
func unlessLost(ctx context.Context, grants []*Grant, wait func(context.Context) error) (*Grant, error) {
	if len(grants) == 0 {
		return nil, wait(ctx)
	}
	held, cancel := context.WithCancelCause(withoutDetachedGrants(ctx))
	defer cancel(nil)
	for _, g := range grants {
		defer g.cancelOnLoss(func(why error) { cancel(&grantLostError{grant: g, why: why}) })()
	}
	err := wait(held)
	if !errors.Is(err, context.Canceled) {
		return nil, err
	}
	if e, is := errors.AsType[*grantLostError](context.Cause(held)); is {
		return e.grant, e.why
	}
	for _, g := range grants { // ctx may be derived from a grant's context, which is canceled first
		if loss := g.loss(); loss != nil && errors.Is(context.Cause(held), ErrLost) {
			return g, loss
		}
	}
	return nil, err
}

// cancelOnLoss arranges for cancel to be called if the grant is lost. Releasing the grant or calling
// stop removes the callback.
func (g *Grant) cancelOnLoss(cancel context.CancelCauseFunc) (stop func()) {
	s, h := g.session, g.held
	s.mu.Lock()
	defer s.mu.Unlock()
	g.waits = append(g.waits, &cancel)
	switch loss := g.lossLocked(); {
	case g.detached:
	case loss != nil:
		cancel(loss)
	default:
		s.grants.watched[h] = struct{}{}
		s.armLocked(s.cluster.now())
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		g.waits = slices.DeleteFunc(g.waits, func(c *context.CancelCauseFunc) bool { return c == &cancel })
	}
}

// endMarginLocked gives up the acquisitions that the application has not released within the stop margin.
func (h *held) endMarginLocked() {
	for _, g := range slices.Clone(h.handles) {
		switch {
		case g.scoped && !h.revoked: // Do releases it
		case (h.endsOnJeopardy || h.session.ending) && h.releasableLocked() && !g.lock.options.persistent:
			g.releaseLocked(nil)
		default: // the server is ending the grant, or it is persistent and must remain held
			g.detachLocked()
		}
	}
}

// warnIfDropped returns a copy of the handle that the session does not reference. It logs a warning if
// the copy is garbage collected while the lock is still held.
func (g *Grant) warnIfDropped() *Grant {
	log := g.session.cluster.deps.droppedLog
	if log == nil || g.scoped || g.lock.options.yield.do != nil { // a yield function still receives the grant
		return g
	}
	const maxFrames = 12
	callers := make([]uintptr, maxFrames)
	callers = callers[:runtime.Callers(1, callers)]
	handle := new(*g)
	runtime.AddCleanup(handle, func(g *Grant) {
		if !g.over() {
			log.Warn("lockstep: a grant was dropped without Release; the lock stays held until its session ends",
				"path", g.Path(), "acquired_at", callSite(callers))
		}
	}, g)
	return handle
}

// callSite returns the file and line of the first caller outside this package and its subpackages.
func callSite(callers []uintptr) string {
	for frames := runtime.CallersFrames(callers); ; {
		f, more := frames.Next()
		if !more || !strings.HasPrefix(f.Function, "lockstep/client.") && !strings.HasPrefix(f.Function, "lockstep/client/") {
			return fmt.Sprintf("%s:%d", f.File, f.Line)
		}
	}
}
