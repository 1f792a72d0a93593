package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

// conversion is a request to change a grant's mode.
type conversion struct {
	request
	body     lockstepv1.ClientFrame_Convert
	msg      lockstepv1.Convert
	held     *held
	from, to Mode
}

// Convert changes the mode in which the lock is held, which also changes the token and floor. It applies to all
// of the owner's acquisitions of the lock. Converting to a weaker mode succeeds immediately. Converting to a
// stronger mode may wait for other holders, but takes priority over new requests.
//
// During the conversion, the grant only permits what both modes allow. If ctx is done first, the
// request is canceled and the grant is unchanged, unless the server has already converted it.
//
// Errors:
//   - [ErrTimeout]: ctx was done or the wait limit was reached. The grant was not converted.
//   - [ErrOutcomeUnknown]: the server has not yet confirmed the cancellation.
//   - [ErrHeld]: the wait limit is 0, or two conversions could deadlock ([ReasonUpgradeConflict]).
//   - [ErrLost]: this grant or an enclosing grant was lost during the call, or this grant had already
//     ended ([ReasonNotHeld]).
//   - [ErrInvalid] with [ReasonAlreadyWaiting]: the grant is already being converted.
//   - [ErrInvalid]: the conversion would weaken a grant that is shared through [Reentrant].
//   - [ErrInvalid] with [ReasonRunActive]: a run-once job is running under the grant.
//   - Any other error from [Lock.Acquire].
func (g *Grant) Convert(ctx context.Context, to Mode, opts ...LockOption) error {
	options := lockOptions{wait: noLimit}.forRequest(opts)
	if options.priority != 0 {
		options.err = errors.New("a conversion has no priority because it is always served before new requests: omit WithPriority")
	}
	if options.link != "" {
		options.err = errors.New("a conversion cannot change the grant's link: omit WithLink")
	}
	if options.err != nil {
		return &Error{Op: "convert", Path: g.Path(), Err: ErrInvalid, Detail: options.err.Error()}
	}
	if err := g.session.link.breaker.reject(ctx, "convert", g.Path(), options.wait); err != nil && !g.Mode().Covers(to) {
		return err
	}
	c, err := g.begin(ctx, to, options.wait)
	if err != nil {
		return err
	}
	required := g.all()
	if !c.from.Covers(to) { // a downgrade never waits
		required = append(required, g.call.outerGrants()...)
	}
	lost, err := unlessLost(ctx, required, c.await)
	if lost != nil && lost != g {
		return &Error{Op: "convert", Path: g.Path(), Err: ErrLost, Detail: "the outer grant of " + lost.Path() + " is no longer held"}
	}
	if err != nil {
		return err
	}
	return g.loss()
}

// Upgrade converts the grant to ModeExclusive. If two shared holders both wait to upgrade, the
// second one fails with ReasonUpgradeConflict.
func (g *Grant) Upgrade(ctx context.Context, opts ...LockOption) error {
	return g.Convert(ctx, ModeExclusive, opts...)
}

// Downgrade converts the grant to [ModeShared], allowing other shared holders to acquire the lock.
func (g *Grant) Downgrade(ctx context.Context) error { return g.Convert(ctx, ModeShared) }

// begin downgrades the client-side lock mode to permit only what both the old and new modes allow, and
// then sends the conversion request.
func (g *Grant) begin(ctx context.Context, to Mode, wait time.Duration) (*conversion, error) {
	s, h := g.session, g.held
	s.mu.Lock()
	defer s.mu.Unlock()
	reject := func(err error, reason Reason, detail string, cause error) (*conversion, error) { //nolint:unparam // begin's results
		return nil, &Error{Op: "convert", Path: h.path, Err: err, Reason: reason, Detail: detail, Cause: cause}
	}
	over := s.closedLocked("convert", h.path)
	switch {
	case over != nil:
		return nil, over
	case ctx.Err() != nil:
		return nil, notSent(ctx, "convert", h.path, ErrTimeout)
	case permissions(to) == 0:
		return reject(ErrInvalid, "", "unknown mode", nil)
	case g.release != nil || h.endCause != nil || !s.grants.has(h):
		return reject(ErrLost, ReasonNotHeld, "", h.endCause)
	case h.converting:
		return reject(ErrInvalid, ReasonAlreadyWaiting, "another conversion of the grant is in progress", nil)
	case len(h.handles)+h.reentries > 1 && !to.Covers(h.info.Mode):
		return reject(ErrInvalid, "", "a reentrant call shares the grant and relies on its mode: release one of them first", nil)
	}
	c := newConversion(h, to, wait)
	h.converting, h.info.Mode = true, common(c.from, to)
	c.issueLocked()
	return c, nil
}

func newConversion(h *held, to Mode, wait time.Duration) *conversion {
	c := &conversion{held: h, from: h.info.Mode, to: to}
	c.init(h.session, "convert", h.path, c)
	c.withdraws, c.ready = true, make(chan struct{})
	c.msg.Header = &c.header
	c.msg.Owner = uint64(h.owner)
	c.msg.Path = h.path
	c.msg.Token = uint64(h.info.Token)
	c.msg.Mode, c.msg.WaitNs = lockstepv1.Mode(to), int64(wait)
	c.body.Convert = &c.msg
	c.frame.Body = &c.body
	return c
}

// decidedLocked implements decider. On success, the grant already has its new token.
func (c *conversion) decidedLocked(d decision) {
	h := c.held
	h.converting = false
	switch {
	case d.err == nil && !c.session.grants.has(h):
		d.err = &Error{Op: c.op, Path: h.path, Err: ErrLost, Detail: "the grant was converted, but has since ended", Cause: h.endCause}
	case d.err == nil: // the server may already have had this mode after a canceled downgrade
		h.info.Mode = c.to
	case errors.Is(d.err, ReasonNotHeld):
		h.loseLocked(h.unknown())
	case h.info.Mode != c.to, errors.Is(d.err, ReasonRunActive):
		h.info.Mode = c.from
	}
	c.notifyLocked(d.err)
}

// holding returns the grant's first token, which identifies it across conversions.
func (g *GrantInfo) holding() Token { return cmp.Or(g.FirstToken, g.Token) }
