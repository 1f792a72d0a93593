package client

import (
	"cmp"
	"context"
	"errors"
	"time"

	"go.opentelemetry.io/otel/attribute"
	"go.opentelemetry.io/otel/codes"
	"go.opentelemetry.io/otel/trace"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/testprobe"
	"lockstep/internal/tracecontext"
)

// acquireRequest is one pending Acquire call, for one lock or several.
type acquireRequest struct {
	sessionRequest
	frameBody    lockstepv1.ClientFrame_Acquire
	msg          lockstepv1.Acquire
	lockCall     *lockCall
	releasedByDo bool
	// reenteredGrant is the enclosing grant that the request shares, if any.
	reenteredGrant *grantRecord

	// Guarded by Session.mu until run has returned nil.

	// locks holds one entry per requested lock, sorted by path. The server grants them atomically, with
	// consecutive tokens.
	locks            []requestedLock
	singleLockBuffer [1]requestedLock
	// pendingReleaseCount is the number of grants that releaseGrantsLocked is still releasing. When it reaches zero,
	// the call returns errAfterRelease, or a cancellation error if that is nil.
	pendingReleaseCount int
	errAfterRelease     error
}

type requestedLock struct {
	lock *Lock
	// grant is nil until the lock is granted. It is returned to the caller once all grants are valid.
	grant *Grant
}

// newAcquireRequest builds a request for l and any additional locks. The options apply to all of them, but
// each additional lock keeps its mode and permits.
func newAcquireRequest(o *lockOptions, call *lockCall, l *Lock, additional ...*Lock) *acquireRequest {
	a := &acquireRequest{lockCall: call, releasedByDo: o.releasedByDo}
	a.init(l.session, "acquire", l.path, a)
	a.singleLockBuffer[0].lock, a.locks = l, a.singleLockBuffer[:]
	a.withdrawOnCancel = true
	a.tracksSendTime = o.holdLimit > 0
	a.msg.Header = &a.header
	a.msg.Path = l.path
	a.msg.Mode = lockstepv1.Mode(o.mode)
	a.msg.WaitNs = int64(o.waitLimit)
	a.msg.HoldNs = int64(o.holdLimit)
	a.msg.LockDelayNs = int64(o.lockDelay)
	a.msg.Permits = o.permits
	a.msg.TotalPermits = o.totalPermits
	a.msg.Priority = o.priority
	a.msg.Persistent = o.persistent
	a.msg.Link = o.linkURL
	a.frameBody.Acquire = &a.msg
	a.frame.Body = &a.frameBody
	for _, other := range additional {
		a.locks = append(a.locks, requestedLock{lock: other})
		a.msg.AdditionalLocks = append(a.msg.AdditionalLocks, &lockstepv1.LockRequest{
			Path: other.path, Mode: lockstepv1.Mode(other.options.mode), Permits: other.options.permits, TotalPermits: other.options.totalPermits,
		})
	}
	if len(additional) > 0 {
		a.path = formatLockPaths(a.locks)
	}
	return a
}

// run sends the request and returns nil once all locks are granted and valid. On failure, any granted
// locks are released, possibly in the background.
func (a *acquireRequest) run(ctx context.Context, o *lockOptions) error {
	s := a.session
	a.doneCh = make(chan struct{})
	a.setTraceContext(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := cmp.Or(s.checkOpenLocked(a.op, a.path), a.chooseOwnerLocked(o)); err != nil {
		return err
	}
	if h := a.reenteredGrant; h != nil {
		h.pendingReentryCount++
		defer func() { h.pendingReentryCount-- }()
	}
	s.grants.refCountsByOwner[a.owner()]++
	defer s.grants.refCountsByOwner.decrement(a.owner())
	if err := a.awaitIdleOwnerLocked(ctx); err != nil {
		return err
	}
	s.grants.pendingRequestsByOwner[a.owner()]++
	a.submitLocked()
	// Wait without the mutex, but reacquire it for the deferred calls above, which update session state.
	s.mu.Unlock()
	defer s.mu.Lock()
	return a.awaitValidGrants(ctx)
}

func (a *acquireRequest) awaitValidGrants(ctx context.Context) error {
	if c := a.session.cluster; c.cfg.LongWaitThreshold > 0 {
		defer c.clock().AfterFunc(c.cfg.LongWaitThreshold, func() { a.logLongWait(ctx) }).Stop()
	}
	if err := a.await(ctx); err != nil {
		return err
	}
	s := a.session
	s.mu.Lock()
	if a.awaitValidityLocked(ctx) {
		s.mu.Unlock()
		return nil
	}
	a.doneCh, a.callerNotified = make(chan struct{}), false
	a.releaseGrantsLocked()
	s.mu.Unlock()
	err := a.await(ctx)
	if ctx.Err() != nil {
		return withCause(contextCause(ctx), err)
	}
	return err
}

// onOutcomeLocked implements outcomeHandler.
func (a *acquireRequest) onOutcomeLocked(d requestOutcome) {
	s := a.session
	s.grants.pendingRequestsByOwner.decrement(a.owner())
	s.signalChangeLocked()
	a.advanceSequencerLocked(false /* queued */, d.err)
	switch {
	case d.err != nil:
		a.notifyCallerLocked(d.err)
		return
	case a.callerNotified && !a.isAbandoned: // the session is closing or was handed to another process
		return
	}
	for i := range a.locks {
		a.attachGrantLocked(&a.locks[i], d.token+Token(i), time.Duration(d.response.GetGranted().GetHoldRemainingNs()))
	}
	if a.isAbandoned {
		testprobe.Reached(testprobe.ClientGrantedBeforeCancel)
		if a.callerNotified {
			testprobe.Reached(testprobe.ClientGrantAfterCallerTimeout)
		}
	}
	if a.isAbandoned || a.errAfterRelease != nil {
		a.releaseGrantsLocked()
		return
	}
	a.notifyCallerLocked(nil)
}

// advanceSequencerLocked notifies the acquireSequencer that this request has received a response, so
// that the next request for the path can be sent. It does nothing if the caller has stopped waiting.
func (a *acquireRequest) advanceSequencerLocked(queued bool, err error) {
	if !a.callerNotified && !a.isAbandoned {
		a.lockCall.ticket.recordResponse(queued, err)
	}
}

// attachGrantLocked creates the Grant for one of the requested locks. remaining is the time left until the
// hold limit if the lock was granted immediately, and 0 otherwise.
func (a *acquireRequest) attachGrantLocked(p *requestedLock, token Token, remaining time.Duration) {
	h := a.session.grants.findByToken(a.owner(), p.lock.path, token)
	if h == nil {
		testprobe.Reached(testprobe.ClientGrantEndedBeforeDelivery)
		a.errAfterRelease = cmp.Or(a.errAfterRelease, newGrantEndedError(p.lock.path))
		return
	}
	if errors.Is(h.endCause, ReasonReleased) && !h.revoked {
		// The outer acquisition was released after this request reentered the grant. The grant is still
		// held, so make it valid again. Existing contexts remain canceled.
		h.endCause = nil
	}
	if a.tracksSendTime && h.hasHoldLimit && remaining > 0 && (!h.isHoldTimeKnown || len(h.handles) == 0) {
		// The server measured the remaining time after we first sent the request, so it is safe to count
		// from the send time. A request without a hold limit does not record its send time, so it skips
		// this step even if it reenters a grant that has a limit.
		h.setHoldLimit(a.firstSentAt, remaining)
	}
	lock := p.lock
	if lock.options.outerGrants != nil || lock.options.yieldConfig.callback != nil {
		// Either option can keep a grant from being collected, such as each earlier one in hand-over-hand locking.
		lock = new(*lock)
		lock.options.outerGrants, lock.options.yieldConfig = nil, yieldConfig{}
	}
	p.grant = &Grant{grantHandleState: &grantHandleState{
		session: a.session, lock: lock, grantRecord: h, lockCall: a.lockCall, releasedByDo: a.releasedByDo,
		yieldConfig: p.lock.options.yieldConfig,
	}}
	a.session.grants.refCountsByOwner[h.owner]++
	h.handles = append(h.handles, p.grant)
}

// awaitValidityLocked waits for all grants to become valid and reports whether they did. If not, it
// sets errAfterRelease unless ctx is done.
func (a *acquireRequest) awaitValidityLocked(ctx context.Context) bool {
	s := a.session
	now := s.cluster.readClocks()
	for granted := now.Mono; ; now = s.cluster.readClocks() {
		valid := true
		a.errAfterRelease = s.checkOpenLocked(a.op, a.path)
		for i := range a.locks {
			h := a.locks[i].grant.grantRecord
			valid, a.errAfterRelease = valid && h.validForLocked(now) > 0, cmp.Or(a.errAfterRelease, h.endCause)
		}
		if valid || a.errAfterRelease != nil {
			return valid
		}
		if s.validity.lastLateAckAt.Sub(granted) >= s.validity.ttl {
			// At this latency the grants will never become valid, and would only block other clients.
			a.errAfterRelease = &Error{Op: a.op, Path: a.path, Err: ErrLost, Detail: "the lock was granted, but the latency is too high " +
				"for the TTL: heartbeats are acknowledged too late to keep the session valid; use a longer TTL"}
			return false
		}
		testprobe.Reached(testprobe.ClientGrantWaitedForValidSession)
		if !s.awaitChangeLocked(ctx) {
			return false
		}
	}
}

// releaseGrantsLocked releases the grants of an abandoned or partially failed request. The caller is
// notified once the server confirms the releases.
func (a *acquireRequest) releaseGrantsLocked() {
	// The caller of a closing session does not wait for the releases.
	isClosing := a.session.isEnding && !a.isAbandoned
	a.isAbandoned, a.pendingReleaseCount = true, 1
	for i := range a.locks {
		switch g := a.locks[i].grant; {
		case g == nil:
		case g.isDetached || !g.grantRecord.needsReleaseLocked():
			a.errAfterRelease = cmp.Or(a.errAfterRelease, g.grantRecord.endCause, a.session.checkOpenLocked(a.op, a.path))
			g.detachLocked()
		case isClosing:
			a.errAfterRelease = cmp.Or(a.errAfterRelease, a.session.checkOpenLocked(a.op, a.path))
			g.releaseLocked(nil)
		default:
			if a.errAfterRelease != nil {
				testprobe.Reached(testprobe.ClientReleasedPartialMultiLock)
			}
			a.pendingReleaseCount++
			g.releaseLocked(a)
		}
	}
	a.onReleasedLocked(nil)
}

// onReleasedLocked records the result of a release started by releaseGrantsLocked.
func (a *acquireRequest) onReleasedLocked(err error) {
	switch {
	case errors.Is(err, ReasonNotHeld):
		a.errAfterRelease = cmp.Or(a.errAfterRelease, newGrantEndedError(a.path))
	case err != nil:
		a.errAfterRelease = err
	}
	a.pendingReleaseCount--
	if a.pendingReleaseCount == 0 {
		a.notifyCallerLocked(cmp.Or[error](a.errAfterRelease, a.newWithdrawnError()))
	}
}

// newGrantEndedError returns the error for a grant that ended before the caller received it.
func newGrantEndedError(path string) error {
	return &Error{Op: "acquire", Path: path, Err: ErrLost, Detail: "the grant ended before it reached the caller"}
}

// logLongWait logs the holders that are blocking a request after Config.LongWaitThreshold. It does nothing if
// another report is in progress.
func (a *acquireRequest) logLongWait(ctx context.Context) {
	c := a.session.cluster
	if !c.isLoggingLongWait.CompareAndSwap(false, true) {
		return
	}
	defer c.isLoggingLongWait.Store(false)
	m := &lockstepv1.Explain{Path: a.singleLockBuffer[0].lock.path, Limit: 1}
	frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Explain{Explain: m}}
	x, err := routeRead(ctx, c, "explain", m.GetPath(), readOptions{}, frame, (*lockstepv1.NodeFrame).GetExplanation)
	if err != nil || len(x.GetWaiters()) == 0 {
		return // an outage is logged elsewhere
	}
	var holders []string
	for _, blocker := range x.GetWaiters()[0].GetBlockers() {
		for _, s := range x.GetSessions() {
			if blocker.GetHolder().GetSession() == s.GetSession() {
				holders = append(holders, s.GetLabel())
			}
		}
	}
	c.log.Warn("still waiting for a lock", "path", a.path, "after", c.cfg.LongWaitThreshold, "holders", holders)
}

// traceAcquire runs acquire in a child span if ctx is being traced. It uses the parent's tracer
// provider, so the client needs no tracing configuration.
func traceAcquire(ctx context.Context, path string, acquire func(context.Context) error) error {
	parent := trace.SpanFromContext(ctx)
	if !parent.SpanContext().IsValid() {
		return acquire(ctx)
	}
	ctx, span := parent.TracerProvider().Tracer("lockstep/client").Start(ctx, "lockstep.acquire",
		trace.WithSpanKind(trace.SpanKindClient), trace.WithAttributes(attribute.String("lockstep.path", path)))
	defer span.End()
	err := acquire(ctx)
	if err != nil {
		span.SetStatus(codes.Error, errorKind(err))
	}
	return err
}

// errorKind returns the error's category without the details, which may contain labels and arguments.
func errorKind(err error) string {
	if e, ok := errors.AsType[*Error](err); ok && e.Err != nil {
		return e.Err.Error()
	}
	return "failed"
}

// setTraceContext must be called before submit.
func (c *rpcCall) setTraceContext(ctx context.Context) {
	c.frame.TraceContext = tracecontext.Encode(trace.SpanContextFromContext(ctx))
}
