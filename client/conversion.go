package client

import (
	"context"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/probe"
)

// conversion is one change of a grant's mode. It lives until its outcome is known, whether or not
// its caller still waits.
type conversion struct {
	request
	body     lockstepv1.ClientFrame_Convert
	msg      lockstepv1.Convert
	s        *Session
	held     *held
	from, to Mode
	// ready is closed when err can be returned to the caller.
	ready chan struct{}

	// Guarded by Session.mu.

	err error
	// told is set when ready is closed, settled when the outcome is known.
	told, settled bool
	// queued is set when the request waits in the queue, queuedAt the position where it was queued.
	queued   bool
	queuedAt Position
	// abandoned is set when the caller no longer waits and the request is being withdrawn.
	abandoned bool
}

// Convert changes the mode in which the lock is held, for all acquisitions of its owner together. A
// mode with fewer rights is granted at once. For more rights the request may have to wait for other
// holders, ahead of all requests for new grants. A conversion changes the token and the floor.
//
// While the request is under way, the grant is only valid for the rights that both modes share. If
// ctx ends first, the client withdraws the request, and the grant stays as it was unless the
// service has already converted it. The error is then ErrTimeout, or ErrOutcomeUnknown if the
// outcome is not known yet.
//
// Other errors are ErrHeld and ErrTimeout with WithWait, ReasonUpgradeConflict if two conversions
// would wait for each other, ReasonNotHeld, ErrLost if the grant ended meanwhile, ReasonAlreadyWaiting if
// another conversion of the grant is under way, and those of Acquire.
func (g *Grant) Convert(ctx context.Context, to Mode, opts ...LockOption) error {
	options := lockOptions{wait: noLimit}.forRequest(opts)
	if options.priority != 0 {
		options.wrong = "a conversion has no priority: it goes ahead of all requests for new grants"
	}
	if options.wrong != "" {
		return &Error{Op: "convert", Path: g.Path(), Err: ErrInvalid, Detail: options.wrong}
	}
	c, err := g.begin(ctx, to, options.wait)
	if err != nil {
		return err
	}
	select {
	case <-c.ready:
	case <-ctx.Done():
		c.withdraw(ctx)
	}
	return c.err
}

// Upgrade converts the grant to ModeExclusive. If two shared holders both wait to upgrade, the
// second one fails with ReasonUpgradeConflict.
func (g *Grant) Upgrade(ctx context.Context, opts ...LockOption) error {
	return g.Convert(ctx, ModeExclusive, opts...)
}

// Downgrade converts the grant to ModeShared, which admits other shared holders.
func (g *Grant) Downgrade(ctx context.Context) error { return g.Convert(ctx, ModeShared) }

// begin sends the conversion. Before that it reduces the grant's mode to the rights that both modes
// share.
func (g *Grant) begin(ctx context.Context, to Mode, wait time.Duration) (*conversion, error) {
	s, h := g.session, g.held
	s.mu.Lock()
	defer s.mu.Unlock()
	refuse := func(err error, reason Reason, detail string, cause error) (*conversion, error) {
		return nil, &Error{Op: "convert", Path: h.path, Err: err, Reason: reason, Detail: detail, Cause: cause}
	}
	over := s.closedLocked("convert", h.path)
	switch {
	case over != nil:
		return nil, over
	case ctx.Err() != nil:
		return refuse(ErrTimeout, "", "the context had ended before anything was asked", context.Cause(ctx))
	case rights(to) == 0:
		return refuse(ErrInvalid, "", "there is no such mode", nil)
	case g.release != nil || h.lowered != nil || !s.grants.has(h):
		return refuse(ErrLost, ReasonNotHeld, "", h.lowered)
	case h.converting != nil:
		return refuse(ErrInvalid, ReasonAlreadyWaiting, "another conversion of the grant goes on", nil)
	}
	c := newConversion(s, h, to, wait)
	h.info.Mode = common(c.from, to)
	s.issueLocked(&c.request)
	return c, nil
}

func newConversion(s *Session, h *held, to Mode, wait time.Duration) *conversion {
	c := &conversion{s: s, held: h, from: h.info.Mode, to: to, ready: make(chan struct{})}
	c.asker = c
	c.msg.Header = &c.header
	c.msg.Owner, c.msg.Path, c.msg.Token = uint64(h.owner), h.path, uint64(h.info.Token)
	c.msg.Mode, c.msg.WaitNs = lockstepv1.Mode(to), int64(wait)
	c.body.Convert = &c.msg
	c.frame.Body = &c.body
	h.converting = c
	return c
}

// tellLocked returns err to the caller.
func (c *conversion) tellLocked(err error) {
	if c.told {
		return
	}
	c.told, c.err = true, err
	close(c.ready)
}

// settleLocked records the final outcome of the conversion: err, or nil if the grant was converted.
func (c *conversion) settleLocked(err error) {
	if c.settled {
		return
	}
	s, h := c.s, c.held
	c.settled = true
	delete(s.conversions, c.sequence)
	h.converting = nil
	if err != nil && h.lowered == nil && h.info.Mode != c.to {
		h.info.Mode = c.from
	}
	c.tellLocked(err)
}

// dropLocked forgets a conversion that no node has received, because the session is being ended.
func (c *conversion) dropLocked() {
	c.dropped = true
	c.settleLocked(c.ended())
}

func (c *conversion) ended() *Error {
	return &Error{Op: "convert", Path: c.held.path, Err: ErrSessionExpired, Detail: "the session is being ended"}
}

// convertedLocked applies a conversion, which gives the grant a new token.
func (s *Session) convertedLocked(h *held, info GrantInfo) {
	s.grants.convert(h, info)
	if c := h.converting; c != nil && c.to == info.Mode {
		c.settleLocked(nil)
	}
}

// holding returns the grant's first token, which identifies it across conversions.
func (g *GrantInfo) holding() Token {
	if g.First != 0 {
		return g.First
	}
	return g.Token
}

// answered implements asker.
func (c *conversion) answered(_ *call, f *lockstepv1.NodeFrame, err error) {
	if over := c.decide(f, err); over != nil {
		c.s.over(over)
	}
}

func (c *conversion) decide(f *lockstepv1.NodeFrame, err error) (over *Error) {
	s, path := c.s, c.held.path
	s.mu.Lock()
	defer s.mu.Unlock()
	defer s.doneLocked(c.sequence)
	if err != nil {
		c.settleLocked(failure("convert", path, s, err))
		return nil
	}
	switch body := f.GetBody().(type) {
	case *lockstepv1.NodeFrame_Granted:
		s.toldLocked(body.Granted.GetPosition())
		c.grantedLocked(grantInfo(body.Granted.GetGrant()))
	case *lockstepv1.NodeFrame_Queued:
		c.queued, c.queuedAt = true, position(body.Queued.GetPosition())
		s.toldLocked(body.Queued.GetPosition())
	case *lockstepv1.NodeFrame_Refusal:
		s.toldLocked(body.Refusal.GetPosition())
		return c.refusedLocked(body.Refusal)
	default:
		c.settleLocked(unexpected("convert", path, f))
	}
	return nil
}

// grantedLocked handles the answer that the conversion was granted at once.
func (c *conversion) grantedLocked(info GrantInfo) {
	s, h := c.s, c.held
	if !s.grants.has(h) {
		c.settleLocked(&Error{Op: "convert", Path: h.path, Err: ErrLost, Detail: "the grant was converted, and has ended since", Cause: h.lowered})
		return
	}
	if h.info.Token <= info.Token {
		s.convertedLocked(h, info)
	}
	c.settleLocked(nil)
}

func (c *conversion) refusedLocked(r *lockstepv1.Refusal) (over *Error) {
	s, h := c.s, c.held
	refusal := refused("convert", h.path, r)
	s.gaveWayLocked(h.owner, r.GetAge())
	if r.GetReason() == lockstepv1.Reason_REASON_TAKEOVER_WAIT && !c.abandoned {
		probe.Reached(probe.ClientConvertUnderTakeoverWait)
		delete(s.conversions, c.sequence)
		s.anewLocked(&c.request, refusal.RetryAfter)
		return nil
	}
	if refusal.Reason == ReasonNotHeld && s.grants.has(h) {
		s.loseLocked(h, h.lost("the service does not know the grant any more"))
	}
	c.settleLocked(refusal)
	if sessionOver(r) {
		return refusal
	}
	return nil
}

// waitEndedLocked handles a wait that ended without a conversion.
func (c *conversion) waitEndedLocked(reason lockstepv1.EndReason) {
	e := &Error{Op: "convert", Path: c.held.path, Err: ErrLost, Detail: "the wait ended: " + EndReason(reason).String()}
	switch reason { //nolint:exhaustive // the others end no wait, or with the grant
	case lockstepv1.EndReason_END_REASON_WAIT_TIMED_OUT:
		e.Err, e.Detail = ErrTimeout, ""
	case lockstepv1.EndReason_END_REASON_CANCELLED:
		e = c.withdrawn()
	case lockstepv1.EndReason_END_REASON_SESSION_EXPIRED, lockstepv1.EndReason_END_REASON_SESSION_ENDED:
		e.Err = ErrSessionExpired
	case lockstepv1.EndReason_END_REASON_DEADLOCK:
		if !c.queued {
			return // the answer will follow, with the owners of the deadlock
		}
		e.Err, e.Reason, e.Detail = ErrHeld, ReasonDeadlock, ""
	case lockstepv1.EndReason_END_REASON_FORBIDDEN:
		e = forbidden("convert", c.held.path)
	case lockstepv1.EndReason_END_REASON_WOUNDED:
		e.Err, e.Reason, e.Detail = ErrHeld, ReasonDeadlock, lostItsPlace
	}
	c.settleLocked(e)
}

// withdrawn returns the error of a conversion that certainly had no effect.
func (c *conversion) withdrawn() *Error {
	return &Error{Op: "convert", Path: c.held.path, Err: ErrTimeout, Detail: "the request was withdrawn"}
}

// overdue implements asker: the caller gets an error, and the request is withdrawn.
func (c *conversion) overdue(*call) bool {
	s := c.s
	s.mu.Lock()
	defer s.mu.Unlock()
	if c.told || c.queued {
		return false
	}
	uncertain, problem := c.abandonLocked()
	c.tellLocked(undecided("convert", c.held.path, uncertain, problem, nil))
	return false // abandonLocked has dropped the call if possible
}

// withdraw withdraws the conversion because ctx has ended. It returns when the outcome is known, or
// after cancelPatience.
func (c *conversion) withdraw(ctx context.Context) {
	s, why := c.s, cause(ctx)
	s.mu.Lock()
	if c.told {
		s.mu.Unlock()
		return
	}
	uncertain, problem := c.abandonLocked()
	if !uncertain {
		c.tellLocked(undecided("convert", c.held.path, false, problem, why))
	}
	s.mu.Unlock()
	if !s.certain(c.ready) {
		s.mu.Lock()
		c.tellLocked(undecided("convert", c.held.path, true, problem, why))
		s.mu.Unlock()
		return
	}
	c.err = because(why, c.err)
}

// abandonLocked withdraws the conversion. Its results are those of withdrawLocked.
func (c *conversion) abandonLocked() (uncertain bool, problem error) {
	if c.abandoned || c.settled {
		return true, nil
	}
	c.abandoned = true
	uncertain, problem = c.s.withdrawLocked(&c.request, c, true /* its cancellation says all */)
	if !uncertain {
		c.settleLocked(undecided("convert", c.held.path, false, problem, nil))
	}
	return uncertain, problem
}

// cancelledLocked implements cancellable.
func (c *conversion) cancelledLocked(answer *lockstepv1.Cancelled, err error) {
	switch {
	case err != nil:
		c.settleLocked(failure("convert", c.held.path, c.s, err))
	case answer.GetOutcome() == lockstepv1.Cancelled_OUTCOME_GRANTED:
		c.grantedLocked(grantInfo(answer.GetGrant())) // the cancellation came too late
	case answer.GetOutcome() == lockstepv1.Cancelled_OUTCOME_ENDED, answer.GetOutcome() == lockstepv1.Cancelled_OUTCOME_LOST:
		c.settleLocked(&Error{Op: "convert", Path: c.held.path, Err: ErrLost, Detail: "it ended before it could be withdrawn"})
	default:
		c.settleLocked(c.withdrawn())
	}
}
