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

// stopMarginDivisor keeps the stop margin small for grants with a short hold limit. The margin is at most
// the remaining time divided by stopMarginDivisor.
const stopMarginDivisor = 6

// usableHoldSpan returns the period during which the client may use a grant whose hold limit is reached at
// from plus remaining. It allows for clock drift and the stop margin.
func (h *grantRecord) usableHoldSpan(from validity.ClockReading, remaining time.Duration) validity.Span {
	length := validity.HoldLength(remaining)
	if !h.session.isHoldMarginDisabled {
		length -= min(h.session.Grace(), remaining/stopMarginDivisor)
	}
	return validity.NewSpan(from, length)
}

// checkValidLocked returns nil if the grant is valid, and a loss or jeopardy error otherwise. Every validity check
// that the application can observe goes through here, which ensures that a reported loss is permanent.
func (h *grantRecord) checkValidLocked(now validity.ClockReading) error {
	if h.endCause != nil || h.validForLocked(now) > 0 {
		return h.endCause
	}
	s := h.session
	cause, recoverable := h.newLostError("no heartbeat was acknowledged in time"), !h.endsOnJeopardy
	switch {
	case s.isEnding:
		cause.Detail, cause.Reason = "the session is closing", ReasonReleased
		if s.isDefault || s.isClientClosed {
			cause.Reason = ReasonClosed
			h.endCause = cause // so that Release reports the loss, too
		}
		h.cancelContextLocked(cause)
		return cause
	case h.hasHoldLimit && h.holdValidity.Remaining(now) <= 0:
		testprobe.Reached(testprobe.ClientHoldLimitExpired)
		cause.Detail = "the hold has expired"
		recoverable = recoverable && h.pendingExtendCount > 0
	default:
		cause.Cause = s.AuthError()
	}
	if recoverable {
		cause.Err, cause.Reason = ErrUnavailable, ReasonJeopardy
		h.cancelContextLocked(cause)
	} else {
		h.markLostLocked(cause)
	}
	return cause
}

// lossError returns an error if the grant was lost before it was released. Jeopardy is not a loss.
func (g *Grant) lossError() error {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	return g.lossErrorLocked()
}

func (g *Grant) lossErrorLocked() error {
	if g.isDetached {
		return g.lossErr
	}
	if err := g.grantRecord.checkValidLocked(g.session.cluster.readClocks()); errors.Is(err, ErrLost) {
		return err
	}
	return nil
}

// markLostLocked permanently invalidates the grant and starts the stop margin. Any acquire that is
// waiting for the grant to become valid fails with the given error.
func (h *grantRecord) markLostLocked(cause error) {
	h.endCause = cmp.Or(h.endCause, cause)
	h.cancelContextLocked(cause)
	for _, g := range h.handles {
		for _, cancel := range g.lossCancelFuncs {
			(*cancel)(h.endCause)
		}
	}
	h.session.signalChangeLocked()
	h.armStopMarginTimerLocked(h.session.Grace())
}

// armStopMarginTimerLocked starts the timer that gives up an invalid grant, unless it has already started.
func (h *grantRecord) armStopMarginTimerLocked(margin time.Duration) {
	s := h.session
	if len(h.handles) == 0 || h.stopMarginTimer != nil || errors.Is(s.endCause, ReasonClosed) {
		return
	}
	if !h.revoked {
		margin += h.handles[0].lock.options.lockDelay // the server applies no lock delay after a release
	}
	h.stopMarginTimer = s.cluster.clock().AfterFunc(margin, func() {
		s.mu.Lock()
		h.endStopMarginLocked()
		isKept, cause := len(h.handles) > 0 && s.endCause == nil && s.grants.has(h), h.checkValidLocked(s.cluster.readClocks())
		shouldWarn := isKept && !h.hasWarnedOfOpenBlock
		h.hasWarnedOfOpenBlock = h.hasWarnedOfOpenBlock || isKept
		s.mu.Unlock()
		if shouldWarn {
			s.cluster.warn("lockstep: a lost lock is still held because its Do function has not returned", "path", h.path, "cause", cause)
		}
	})
}

// grantLostError is a context cause that records which grant interrupted a wait. Checking the grants
// afterward is not enough, because a closing session reports a new error on every check.
type grantLostError struct {
	grant *Grant
	cause error
}

func (e *grantLostError) Error() string { return e.cause.Error() }
func (e *grantLostError) Unwrap() error { return e.cause }

// waitUnlessLost calls wait with a context that is canceled if any unreleased grant is lost. In that case
// it returns the grant and its loss error. Without this, work that is blocked on a nested lock could
// not stop within the margin.
func waitUnlessLost(ctx context.Context, grants []*Grant, wait func(context.Context) error) (*Grant, error) {
	if len(grants) == 0 {
		return nil, wait(ctx)
	}
	held, cancel := context.WithCancelCause(withoutDetachedGrants(ctx))
	defer cancel(nil)
	for _, g := range grants {
		defer g.cancelOnLoss(func(cause error) { cancel(&grantLostError{grant: g, cause: cause}) })()
	}
	err := wait(held)
	if !errors.Is(err, context.Canceled) {
		return nil, err
	}
	if e, ok := errors.AsType[*grantLostError](context.Cause(held)); ok {
		return e.grant, e.cause
	}
	for _, g := range grants { // ctx may be derived from a grant's context, which is canceled first
		if loss := g.lossError(); loss != nil && errors.Is(context.Cause(held), ErrLost) {
			return g, loss
		}
	}
	return nil, err
}

// cancelOnLoss arranges for cancel to be called if the grant is lost. Releasing the grant or calling
// stop removes the callback.
func (g *Grant) cancelOnLoss(cancel context.CancelCauseFunc) (stop func()) {
	s, h := g.session, g.grantRecord
	s.mu.Lock()
	defer s.mu.Unlock()
	g.lossCancelFuncs = append(g.lossCancelFuncs, &cancel)
	switch loss := g.lossErrorLocked(); {
	case g.isDetached:
	case loss != nil:
		cancel(loss)
	default:
		s.grants.monitoredForExpiry[h] = struct{}{}
		s.armValidityTimerLocked(s.cluster.readClocks())
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		g.lossCancelFuncs = slices.DeleteFunc(g.lossCancelFuncs, func(c *context.CancelCauseFunc) bool { return c == &cancel })
	}
}

// endStopMarginLocked gives up the acquisitions that the application has not released within the stop margin.
func (h *grantRecord) endStopMarginLocked() {
	for _, g := range slices.Clone(h.handles) {
		switch {
		case g.releasedByDo: // Do releases it
		case (h.endsOnJeopardy || h.session.isEnding) && h.needsReleaseLocked() && !g.lock.options.persistent:
			g.releaseLocked(nil)
		default: // the server is ending the grant, or it is persistent and must remain held
			g.detachLocked()
		}
	}
}

// withLeakWarning returns a copy of the handle that the session does not reference. It logs a warning if
// the copy is garbage collected while the lock is still held.
func (g *Grant) withLeakWarning() *Grant {
	log := g.session.cluster.deps.WarningLogger
	if log == nil || g.releasedByDo || g.lock.options.yieldConfig.callback != nil { // a yield function still receives the grant
		return g
	}
	const maxFrames = 12
	callers := make([]uintptr, maxFrames)
	callers = callers[:runtime.Callers(1, callers)]
	handle := new(*g)
	runtime.AddCleanup(handle, func(g *Grant) {
		if !g.isReleasedOrLost() {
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
