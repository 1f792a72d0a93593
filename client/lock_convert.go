package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
)

type convertRequest struct {
	sessionRequest
	frameBody        lockstepv1.ClientFrame_Convert
	msg              lockstepv1.Convert
	grantRecord      *grantRecord
	fromMode, toMode Mode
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
//   - [ErrLost]: this grant was lost during the call, or had already ended ([ReasonNotHeld]). An upgrade
//     also fails if an enclosing or nested grant, or one from the same request, is lost and not yet released.
//   - [ErrInvalid] with [ReasonAlreadyWaiting]: the grant is already being converted.
//   - [ErrInvalid]: the conversion would weaken a grant that is shared through [Reentrant].
//   - [ErrInvalid] with [ReasonRunActive]: a run-once job is running under the grant.
//   - Any other error from [Lock.Acquire].
func (g *Grant) Convert(ctx context.Context, to Mode, opts ...LockOption) error {
	options := lockOptions{waitLimit: noWaitLimit}.withRequestOptions(opts)
	if options.priority != 0 {
		options.err = errors.New("a conversion has no priority because it is always served before new requests: omit WithPriority")
	}
	if options.linkURL != "" {
		options.err = errors.New("a conversion cannot change the grant's link: omit WithLink")
	}
	if options.err != nil {
		return &Error{Op: "convert", Path: g.Path(), Err: ErrInvalid, Detail: options.err.Error()}
	}
	if err := g.session.link.breaker.check(ctx, "convert", g.Path(), options.waitLimit); err != nil && !g.Mode().Covers(to) {
		return err
	}
	c, err := g.beginConversion(ctx, to, options.waitLimit)
	if err != nil {
		return err
	}
	required := g.grantList()
	if !c.fromMode.Covers(to) { // a downgrade never waits
		// Deadlock detection ignores a revoked grant, so its owner must not keep waiting while it holds one.
		required = append(required, g.lockCall.chain.allGrants()...)
	}
	lost, err := waitUnlessLost(ctx, required, c.await)
	if lost != nil && lost.grantRecord != g.grantRecord {
		return &Error{Op: "convert", Path: g.Path(), Err: ErrLost, Detail: "the owner has lost its lock on " + lost.Path()}
	}
	if err != nil {
		return err
	}
	return g.lossError()
}

// Upgrade converts the grant to ModeExclusive. If two shared holders both wait to upgrade, the
// second one fails with ReasonUpgradeConflict.
func (g *Grant) Upgrade(ctx context.Context, opts ...LockOption) error {
	return g.Convert(ctx, ModeExclusive, opts...)
}

// Downgrade converts the grant to [ModeShared], allowing other shared holders to acquire the lock.
func (g *Grant) Downgrade(ctx context.Context) error { return g.Convert(ctx, ModeShared) }

// beginConversion downgrades the client-side lock mode to permit only what both the old and new modes allow, and
// then sends the conversion request.
func (g *Grant) beginConversion(ctx context.Context, to Mode, wait time.Duration) (*convertRequest, error) {
	s, h := g.session, g.grantRecord
	s.mu.Lock()
	defer s.mu.Unlock()
	reject := func(err error, reason Reason, detail string, cause error) (*convertRequest, error) {
		return nil, &Error{Op: "convert", Path: h.path, Err: err, Reason: reason, Detail: detail, Cause: cause}
	}
	closedErr := s.checkOpenLocked("convert", h.path)
	switch {
	case closedErr != nil:
		return nil, closedErr
	case ctx.Err() != nil:
		return nil, newNotSentError(ctx, "convert", h.path, ErrTimeout)
	case modeAccessBits(to) == 0:
		return reject(ErrInvalid, "", "unknown mode", nil)
	case g.releaseRequest != nil || h.endCause != nil || !s.grants.has(h):
		return reject(ErrLost, ReasonNotHeld, "", h.endCause)
	case h.isConverting:
		return reject(ErrInvalid, ReasonAlreadyWaiting, "another conversion of the grant is in progress", nil)
	case len(h.handles)+h.pendingReentryCount > 1 && !to.Covers(h.info.Mode):
		return reject(ErrInvalid, "", "a reentrant call shares the grant and relies on its mode: release one of them first", nil)
	}
	c := newConvertRequest(h, to, wait)
	h.isConverting, h.info.Mode = true, strongestCommonMode(c.fromMode, to)
	c.submitLocked()
	return c, nil
}

func newConvertRequest(h *grantRecord, to Mode, wait time.Duration) *convertRequest {
	c := &convertRequest{grantRecord: h, fromMode: h.info.Mode, toMode: to}
	c.init(h.session, "convert", h.path, c)
	c.withdrawOnCancel, c.doneCh = true, make(chan struct{})
	c.msg.Header = &c.header
	c.msg.Owner = uint64(h.owner)
	c.msg.Path = h.path
	c.msg.Token = uint64(h.info.Token)
	c.msg.Mode, c.msg.WaitNs = lockstepv1.Mode(to), int64(wait)
	c.frameBody.Convert = &c.msg
	c.frame.Body = &c.frameBody
	return c
}

// onOutcomeLocked implements outcomeHandler. On success, the grant already has its new token.
func (c *convertRequest) onOutcomeLocked(d requestOutcome) {
	h := c.grantRecord
	h.isConverting = false
	switch {
	case d.err == nil && !c.session.grants.has(h):
		d.err = &Error{Op: c.op, Path: h.path, Err: ErrLost, Detail: "the grant was converted, but has since ended", Cause: h.endCause}
	case d.err == nil: // the server may already have had this mode after a canceled downgrade
		h.info.Mode = c.toMode
	case errors.Is(d.err, ReasonNotHeld):
		h.removeAsLostLocked(h.newGrantGoneError())
	case h.info.Mode != c.toMode, errors.Is(d.err, ReasonRunActive):
		h.info.Mode = c.fromMode
	}
	c.notifyCallerLocked(d.err)
}

// firstToken identifies the grant across conversions.
func (g *GrantInfo) firstToken() Token { return cmp.Or(g.FirstToken, g.Token) }
