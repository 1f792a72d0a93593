package client

import (
	"cmp"
	"context"
	"errors"
	"slices"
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
		g.holdMetrics.recordLossLocked(h.endCause)
		for _, cancel := range g.lossCancelFuncs {
			(*cancel)(h.endCause)
		}
		g.yieldConfig.callback = nil // it may refer to the application's handle, which must remain collectable
	}
	h.session.signalChangeLocked()
	h.armStopMarginTimerLocked(h.session.Grace())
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
		s.grants.monitorExpiry(h)
		h.armTimerIfMonitoredLocked(s.cluster.readClocks())
	}
	return func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		g.lossCancelFuncs = slices.DeleteFunc(g.lossCancelFuncs, func(c *context.CancelCauseFunc) bool { return c == &cancel })
	}
}
