package client

import (
	"context"
	"errors"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/prose"
	"lockstep/internal/testprobe"
)

type yieldConfig struct {
	timeout  time.Duration
	callback func(context.Context, *Grant)
}

// yieldCall is a WithYield function and its argument.
type yieldCall struct {
	yieldConfig
	grant *Grant
}

// WithYield gives the holder time to finish its work when the lock is revoked. On revocation, the client calls
// do with a context that times out after the given duration. The grant remains valid until do returns or the
// timeout expires. Without WithYield, the grant is lost as soon as the client is notified.
//
// In both cases, the lock then stays held like any other lost lock, until Release is called or the Do
// function returns. do may call Release.
func WithYield(within time.Duration, do func(ctx context.Context, g *Grant)) LockOption {
	return newPerLockOption("WithYield", func(o *lockOptions) {
		o.yieldConfig = (yieldConfig{within, do})
		if do == nil {
			o.err = errors.New("the WithYield function is nil")
		}
	})
}

func (h *grantRecord) onRevokingLocked(number uint64) {
	s := h.session
	if s.endCause != nil {
		return
	}
	h.revocationID = number
	if h.isConverting {
		testprobe.Reached(testprobe.ClientRevokedDuringConversion)
	}
	var yielding []yieldCall
	for _, g := range h.handles {
		if h.endCause == nil && !s.isEnding && g.yieldConfig.callback != nil {
			yielding = append(yielding, yieldCall{g.yieldConfig, g.applicationHandleLocked()})
		}
	}
	if len(yielding) == 0 {
		h.markRevokedLocked()
		return
	}
	testprobe.Reached(testprobe.ClientYieldCallbackStarted)
	go h.runYieldCallbacks(yielding)
}

// runYieldCallbacks runs the WithYield callbacks and then invalidates the grant.
func (h *grantRecord) runYieldCallbacks(yielding []yieldCall) {
	s := h.session
	var all sync.WaitGroup
	for _, y := range yielding {
		all.Go(func() {
			ctx, cancel := s.cluster.withTimeout(s.ctx, y.timeout)
			defer cancel()
			done := make(chan struct{})
			go func() {
				defer close(done)
				y.callback(ctx, y.grant)
			}()
			select {
			case <-done:
			case <-ctx.Done():
				testprobe.Reached(testprobe.ClientYieldCallbackTimedOut)
			}
		})
	}
	all.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	h.markRevokedLocked()
}

func (h *grantRecord) markRevokedLocked() {
	if !h.revoked { // the margin of an earlier loss includes the lock delay, and its collection may be long past
		h.resetStopMarginLocked()
	}
	h.revoked = true
	h.markLostLocked(h.revokedError())
	h.confirmRevocationLocked()
}

func (h *grantRecord) revokedError() error {
	return &Error{Op: "hold", Path: h.path, Err: ErrLost, Detail: "it was revoked" + h.revokerSuffix(), Reason: ReasonRevoked}
}

// confirmRevocationLocked notifies the server that it can release a revoked lock. It does nothing if
// the application is still using the grant.
func (h *grantRecord) confirmRevocationLocked() {
	s := h.session
	if !h.revoked || len(h.handles) > 0 {
		return
	}
	if !s.grants.has(h) || s.endCause != nil {
		return // it has already ended
	}
	r := s.newRequest("confirm revocation", h.path, func(d requestOutcome) {
		if d.err != nil { // otherwise an event reports the end of the grant
			s.cluster.clock().AfterFunc(s.cluster.cfg.BackoffMax, func() {
				s.mu.Lock()
				defer s.mu.Unlock()
				h.confirmRevocationLocked()
			})
		}
	})
	r.frame.Body = &lockstepv1.ClientFrame_AckRevocation{
		AckRevocation: &lockstepv1.AckRevocation{Header: &r.header, RevocationNumber: h.revocationID},
	}
	r.submitLocked()
}

// Revoker is the operator who revoked a grant.
type Revoker struct {
	// Principal comes from the operator's certificate. Label is self-reported by the operator's client,
	// and typically includes the user and host.
	Principal string `json:"principal"`
	Label     string `json:"label,omitempty"`
	// Reason is the operator's reason. It may be empty.
	Reason string `json:"reason,omitempty"`
	// ForMove is true if the lock is moving to another cluster, where it can be acquired again.
	ForMove bool `json:"for_move,omitempty"`
}

// String returns the operator and the reason, with control characters escaped.
func (r Revoker) String() string {
	s := r.Principal
	if r.Label != "" {
		s += " (" + r.Label + ")"
	}
	if r.Reason != "" {
		s += ": " + r.Reason
	}
	return prose.EscapeControl(s)
}

// Revoker returns the operator who revoked the grant. It returns nil if the grant was not revoked by
// an operator, or if the client missed the notification while disconnected.
func (g *Grant) Revoker() *Revoker {
	g.session.mu.Lock()
	defer g.session.mu.Unlock()
	return g.grantRecord.revoker
}
