package client

import (
	"context"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/probe"
)

// yielding is what a holder does when its lock is revoked.
type yielding struct {
	within time.Duration
	do     func(context.Context, *Grant)
}

// WithYield lets the holder finish its work when the lock is revoked. The client then calls do, and
// gives up the lock when do has returned or released the grant, or after within, whichever is
// first. Until then the grant stays valid; afterwards its context ends. The context passed to do
// ends after within. Without WithYield, the grant becomes invalid as soon as the client learns of the
// revocation.
func WithYield(within time.Duration, do func(ctx context.Context, g *Grant)) LockOption {
	return ofLock("WithYield", func(o *lockOptions) {
		if o.yield = (yielding{within, do}); do == nil {
			o.wrong = "WithYield has no function to call"
		}
	})
}

// revokingLocked handles a revocation request. The service repeats it until the grant has ended. It
// is ignored if this client has not received the grant yet.
func (s *Session) revokingLocked(number uint64, token Token, age uint64) {
	h := s.grants.byToken[token]
	if h == nil {
		probe.Reached(probe.ClientRevokedBeforeItHeard)
	}
	if h == nil || s.cause != nil || s.resigned {
		return
	}
	s.gaveWayLocked(h.owner, age)
	if h.revocation != 0 {
		return
	}
	h.revocation = number
	if h.converting != nil {
		probe.Reached(probe.ClientRevokedWhileItConverts)
	}
	var asked []*Grant
	for _, g := range h.handles {
		if h.lowered == nil && g.lock != nil && g.lock.options.yield.do != nil {
			asked = append(asked, g)
		}
	}
	if len(asked) == 0 {
		s.letGoLocked(token)
		return
	}
	probe.Reached(probe.ClientYielded)
	go s.yield(token, asked)
}

// yield runs the holders' functions and then gives up the grant.
func (s *Session) yield(token Token, asked []*Grant) {
	var all sync.WaitGroup
	for _, g := range asked {
		y := g.lock.options.yield
		all.Go(func() {
			ctx, cancel := s.client.withTimeout(s.ctx, y.within)
			defer cancel()
			done := make(chan struct{})
			go func() {
				defer close(done)
				y.do(ctx, g)
			}()
			select {
			case <-done:
			case <-ctx.Done():
				probe.Reached(probe.ClientYieldedTooSlowly)
			}
		})
	}
	all.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.letGoLocked(token)
}

// letGoLocked ends the validity of a revoked grant for good and then tells the service, which frees
// the lock.
func (s *Session) letGoLocked(token Token) {
	h := s.grants.byToken[token]
	if h == nil || s.cause != nil || s.resigned {
		return // it has ended, or will end with the session
	}
	why := &Error{Op: "hold", Path: h.path, Err: ErrLost, Detail: "it was revoked" + h.by(), Reason: ReasonRevoked}
	s.lowerLocked(h, why)
	// This also applies if the grant was being released: an acquire that re-entered the grant
	// before the revocation must not treat it as valid.
	h.lowered = why
	e := s.newBackground("let go", h.path, func(f *lockstepv1.NodeFrame, err error) {
		if err != nil || f.GetDone() == nil {
			h.revocation = 0 // the next heartbeat's answer repeats the revocation
			return
		}
		s.endedLocked(token)
		s.loseLocked(h, why)
		s.toldLocked(f.GetDone().GetPosition())
	})
	e.frame.Body = &lockstepv1.ClientFrame_RevocationSeen{RevocationSeen: &lockstepv1.RevocationSeen{Header: &e.header, Number: h.revocation}}
	s.issueLocked(&e.request)
}

// endedLocked remembers that a grant has ended, because the answer to an unfinished acquire may
// still report it as granted.
func (s *Session) endedLocked(token Token) {
	if len(s.acquires) == 0 {
		s.grants.endedEarly = nil
		return
	}
	if !s.grants.ended(token) {
		s.fetchLocked() // the state replaces the remembered tokens
	}
}

// letGoneLocked reports whether an acquire that was refused because of its owner's grant will
// succeed later. It will if this process has given up that grant, by a revocation or a release, and
// only the service has yet to learn of it. Otherwise the process still holds the lock.
func (a *acquire) letGoneLocked(err *Error) bool {
	several := len(a.parts) > 1 && err.Reason == ReasonConversion
	if !several && err.Reason != ReasonRevoked || a.abandoned {
		return false
	}
	lowered := 0
	for _, h := range a.s.grants.byToken {
		if h.owner != a.owner() || a.at(h.path).lock.path != h.path {
			continue
		}
		if h.lowered == nil {
			return false
		}
		lowered++
	}
	return !several || lowered > 0
}

// laterLocked repeats the acquire after a pause. It needs a new sequence, because the service has
// decided the old one.
func (a *acquire) laterLocked() {
	probe.Reached(probe.ClientAcquiredWhatItLetsGo)
	s := a.s
	delete(s.acquires, a.sequence)
	s.anewLocked(&a.request, s.client.pauseFor(a.refusals))
	a.refusals++
}
