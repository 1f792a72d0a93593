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

// acquire is one pending Acquire call, for one lock or several.
type acquire struct {
	request
	body   lockstepv1.ClientFrame_Acquire
	msg    lockstepv1.Acquire
	caller *lockCall
	scoped bool
	// reenters is the enclosing grant that the request shares, if any.
	reenters *held

	// Guarded by Session.mu until run has returned nil.

	// parts holds one entry per requested lock, sorted by path. The server grants them atomically, with
	// consecutive tokens.
	parts []part
	sole  [1]part
	// disposing is the number of grants that giveBackLocked is still releasing. When it reaches zero,
	// the call returns the error in failure, or a cancellation error if failure is nil.
	disposing int
	failure   error
}

// part is one lock in an acquire request.
type part struct {
	lock *Lock
	// grant is nil until the lock is granted. It is returned to the caller once all parts are valid.
	grant *Grant
}

// newAcquire builds a request for l and any additional locks. The options apply to all of them, but
// each additional lock keeps its mode and permits.
func newAcquire(o *lockOptions, caller *lockCall, l *Lock, and ...*Lock) *acquire {
	a := &acquire{caller: caller, scoped: o.scoped}
	a.init(l.session, "acquire", l.path, a)
	a.sole[0].lock, a.parts = l, a.sole[:]
	a.withdraws = true
	a.timed = o.hold > 0
	a.msg.Header = &a.header
	a.msg.Path = l.path
	a.msg.Mode = lockstepv1.Mode(o.mode)
	a.msg.WaitNs = int64(o.wait)
	a.msg.HoldNs = int64(o.hold)
	a.msg.LockDelayNs = int64(o.delay)
	a.msg.Permits = o.permits
	a.msg.TotalPermits = o.of
	a.msg.Priority = o.priority
	a.msg.Persistent = o.persistent
	a.msg.Link = o.link
	a.body.Acquire = &a.msg
	a.frame.Body = &a.body
	for _, other := range and {
		a.parts = append(a.parts, part{lock: other})
		a.msg.AdditionalLocks = append(a.msg.AdditionalLocks, &lockstepv1.LockRequest{
			Path: other.path, Mode: lockstepv1.Mode(other.options.mode), Permits: other.options.permits, TotalPermits: other.options.of,
		})
	}
	if len(and) > 0 {
		a.path = together(a.parts)
	}
	return a
}

// run sends the request and returns nil once all locks are granted and valid. On failure, any granted
// locks are released, possibly in the background.
func (a *acquire) run(ctx context.Context, o *lockOptions) error {
	s := a.session
	a.ready = make(chan struct{})
	a.propagate(ctx)
	s.mu.Lock()
	defer s.mu.Unlock()
	if err := cmp.Or(s.closedLocked(a.op, a.path), a.chooseOwnerLocked(o)); err != nil {
		return err
	}
	if h := a.reenters; h != nil {
		h.reentries++
		defer func() { h.reentries-- }()
	}
	s.grants.users[a.owner()]++
	defer s.grants.users.decrement(a.owner())
	if err := a.awaitIdleOwnerLocked(ctx); err != nil {
		return err
	}
	s.grants.inFlight[a.owner()]++
	a.issueLocked()
	s.mu.Unlock()
	defer s.mu.Lock()
	return a.obtain(ctx)
}

func (a *acquire) obtain(ctx context.Context) error {
	if c := a.session.cluster; c.cfg.LongWait > 0 {
		defer c.mono().AfterFunc(c.cfg.LongWait, func() { a.reportWait(ctx) }).Stop()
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
	a.ready, a.notified = make(chan struct{}), false
	a.giveBackLocked()
	s.mu.Unlock()
	err := a.await(ctx)
	if ctx.Err() != nil {
		return withCause(cause(ctx), err)
	}
	return err
}

// decidedLocked implements decider.
func (a *acquire) decidedLocked(d decision) {
	s := a.session
	s.grants.inFlight.decrement(a.owner())
	s.wakeLocked()
	a.advanceTurnLocked(false /* queued */, d.err)
	switch {
	case d.err != nil:
		a.notifyLocked(d.err)
		return
	case a.notified && !a.abandoned: // the session is closing or was handed to another process
		return
	}
	for i := range a.parts {
		a.attachLocked(&a.parts[i], d.token+Token(i), time.Duration(d.response.GetGranted().GetHoldRemainingNs()))
	}
	if a.abandoned {
		testprobe.Reached(testprobe.ClientCancelledTooLate)
		if a.notified {
			testprobe.Reached(testprobe.ClientGrantBehindATimeout)
		}
	}
	if a.abandoned || a.failure != nil {
		a.giveBackLocked()
		return
	}
	a.notifyLocked(nil)
}

// advanceTurnLocked notifies the sendOrder that this request has received a response, so that the next
// request for the path can be sent. It does nothing if the caller has stopped waiting.
func (a *acquire) advanceTurnLocked(queued bool, err error) {
	if !a.notified && !a.abandoned {
		a.caller.turn.responded(queued, err)
	}
}

// attachLocked creates the Grant for one of the requested locks. remaining is the time left until the
// hold limit if the lock was granted immediately, and 0 otherwise.
func (a *acquire) attachLocked(p *part, token Token, remaining time.Duration) {
	h := a.session.grants.find(a.owner(), p.lock.path, token)
	if h == nil {
		testprobe.Reached(testprobe.ClientHeardOfTheEndFirst)
		a.failure = cmp.Or(a.failure, missed(p.lock.path))
		return
	}
	if errors.Is(h.endCause, ReasonReleased) && !h.revoked {
		// The outer acquisition was released after this request reentered the grant. The grant is still
		// held, so make it valid again. Existing contexts remain canceled.
		h.endCause = nil
	}
	if a.timed && h.capped && remaining > 0 && (!h.holdKnown || len(h.handles) == 0) {
		// The server measured the remaining time after we first sent the request, so it is safe to count
		// from the send time. A request without a hold limit does not record its send time, so it skips
		// this step even if it reenters a grant that has a limit.
		h.setHold(a.first, remaining)
	}
	lock := p.lock
	if lock.options.within != nil { // hand-over-hand locking must not retain every earlier grant
		lock = new(*lock)
		lock.options.within = nil
	}
	p.grant = &Grant{&acquisition{session: a.session, lock: lock, held: h, call: a.caller, scoped: a.scoped}}
	a.session.grants.users[h.owner]++
	h.handles = append(h.handles, p.grant)
}

// awaitValidityLocked waits for all grants to become valid and reports whether they did. If not, it
// sets a.failure unless ctx is done.
func (a *acquire) awaitValidityLocked(ctx context.Context) bool {
	s := a.session
	now := s.cluster.now()
	for granted := now.Mono; ; now = s.cluster.now() {
		valid := true
		a.failure = s.closedLocked(a.op, a.path)
		for i := range a.parts {
			h := a.parts[i].grant.held
			valid, a.failure = valid && h.remainingLocked(now) > 0, cmp.Or(a.failure, h.endCause)
		}
		if valid || a.failure != nil {
			return valid
		}
		if s.lifetime.tooSlowAt.Sub(granted) >= s.lifetime.ttl {
			// At this latency the grants will never become valid, and would only block other clients.
			a.failure = &Error{Op: a.op, Path: a.path, Err: ErrLost, Detail: "the lock was granted, but the latency is too high " +
				"for the TTL: heartbeats are acknowledged too late to keep the session valid; use a longer TTL"}
			return false
		}
		testprobe.Reached(testprobe.ClientGrantWaitedForValidity)
		if !s.waitLocked(ctx) {
			return false
		}
	}
}

// giveBackLocked releases the grants of an abandoned or partially failed request. The caller is
// notified once the server confirms the releases.
func (a *acquire) giveBackLocked() {
	// The caller of a closing session does not wait for the releases.
	isClosing := a.session.ending && !a.abandoned
	a.abandoned, a.disposing = true, 1
	for i := range a.parts {
		switch g := a.parts[i].grant; {
		case g == nil:
		case g.detached || !g.held.releasableLocked():
			a.failure = cmp.Or(a.failure, g.held.endCause, a.session.closedLocked(a.op, a.path))
			g.detachLocked()
		case isClosing:
			a.failure = cmp.Or(a.failure, a.session.closedLocked(a.op, a.path))
			g.releaseLocked(nil)
		default:
			if a.failure != nil {
				testprobe.Reached(testprobe.ClientGaveBackTheOthers)
			}
			a.disposing++
			g.releaseLocked(a)
		}
	}
	a.disposedLocked(nil)
}

// disposedLocked records the result of a release started by giveBackLocked.
func (a *acquire) disposedLocked(err error) {
	switch {
	case errors.Is(err, ReasonNotHeld):
		a.failure = cmp.Or(a.failure, missed(a.path))
	case err != nil:
		a.failure = err
	}
	a.disposing--
	if a.disposing == 0 {
		a.notifyLocked(cmp.Or[error](a.failure, a.withdrawn()))
	}
}

// missed returns the error for a grant that ended before the caller received it.
func missed(path string) error {
	return &Error{Op: "acquire", Path: path, Err: ErrLost, Detail: "the grant ended before it reached the caller"}
}

// reportWait logs the holders that are blocking a request after Config.LongWait. It does nothing if
// another report is in progress.
func (a *acquire) reportWait(ctx context.Context) {
	c := a.session.cluster
	if !c.reporting.CompareAndSwap(false, true) {
		return
	}
	defer c.reporting.Store(false)
	m := &lockstepv1.Explain{Path: a.sole[0].lock.path, Limit: 1}
	frame := &lockstepv1.ClientFrame{Body: &lockstepv1.ClientFrame_Explain{Explain: m}}
	x, err := read(ctx, c, "explain", m.GetPath(), readOptions{}, frame, (*lockstepv1.NodeFrame).GetExplanation)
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
	c.log.Warn("still waiting for a lock", "path", a.path, "after", c.cfg.LongWait, "holders", holders)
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
	if e, is := errors.AsType[*Error](err); is && e.Err != nil {
		return e.Err.Error()
	}
	return "failed"
}

// propagate attaches the trace context to the call. It must be called before submit.
func (c *call) propagate(ctx context.Context) {
	c.frame.TraceContext = tracecontext.Encode(trace.SpanContextFromContext(ctx))
}
