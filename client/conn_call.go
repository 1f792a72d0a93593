package client

import (
	"cmp"
	"errors"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/client/validity"
	"lockstep/internal/testprobe"
)

// responseHandler receives the response to a call. The link calls it without holding a lock, from goroutines
// that must not block.
type responseHandler interface {
	// onResponse delivers the response or a permanent error. It is called at most once.
	onResponse(c *rpcCall, f *lockstepv1.NodeFrame, err error)
	// onTimeout is called when the call's deadline passes. It returns true to drop the call, or false to
	// keep retrying.
	onTimeout(c *rpcCall) (drop bool)
}

// rpcCall tracks a request across retries and reconnects until its response arrives.
type rpcCall struct {
	frame   lockstepv1.ClientFrame
	handler responseHandler
	// session, if not nil, must be bound to the connection before the call is sent.
	session        *Session
	tracksSendTime bool
	// isPinnedToConn is set if the call is tied to one connection and must not be retried on another.
	isPinnedToConn bool
	// isStaleRead is set for a read that any node can serve.
	isStaleRead bool

	link *clusterLink
	// callState is guarded by clusterLink.mu once the call is submitted.
	callState
}

type callState struct {
	// conn is the connection carrying the call, or nil if the call is waiting to be sent.
	conn         *conn
	responseConn *conn
	// firstSentAt is only set if tracksSendTime is. observerSentAt is the same instant on the
	// observer's clock.
	firstSentAt    validity.ClockReading
	observerSentAt time.Duration
	wasSent        bool
	// callID and sendCount identify the call and the attempt for the observer.
	callID    uint64
	sendCount uint32
	// mayHaveExecuted is set if an earlier attempt may have taken effect.
	mayHaveExecuted bool
	// hasResponse is set when a response has arrived. The handler may not have received it yet.
	hasResponse bool
	// done is set once the call has completed, failed or been dropped.
	done       bool
	retryCount int
	retryAt    time.Time
	// deadline is when to call onTimeout, or zero for no deadline. timedOut is set once it has been
	// called.
	deadline time.Time
	timedOut bool
	lastErr  error
}

// pendingStatus reports whether a pending request may have taken effect, along with the error that is delaying it.
func (c *rpcCall) pendingStatus() (uncertain bool, cause error) {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	cause = c.lastErr
	if cause == nil || c.link.conn == nil && c.link.lastConnErr != nil {
		cause = c.link.lastConnErr // the connection error that prevents a retry
	}
	if c.link.authErr != nil {
		cause = c.link.authErr
	}
	return c.mayHaveExecuted || c.conn != nil || c.hasResponse, cause
}

// isOutcomeUnknown reports whether an earlier attempt may still take effect.
func (c *rpcCall) isOutcomeUnknown() bool {
	c.link.mu.Lock()
	defer c.link.mu.Unlock()
	return c.mayHaveExecuted
}

// needsLeader reports whether the call expects a prompt response from the leader.
func (c *rpcCall) needsLeader() bool {
	return !c.isStaleRead && c.frame.GetGetStatus() == nil && c.frame.GetGetCluster() == nil &&
		c.frame.GetListHistory() == nil && c.frame.GetAwaitLease() == nil
}

// wireID returns the request's ID on its current stream.
func (c *rpcCall) wireID() uint64 { return c.frame.GetId() }

type callResult struct {
	frame *lockstepv1.NodeFrame
	err   error
}

// unaryCall is a read or idempotent request with a single waiting goroutine. It can be dropped at any time.
type unaryCall struct {
	rpcCall
	op       string
	path     string
	resultCh chan callResult
	isWrite  bool
}

func newUnaryCall(op, path string) *unaryCall {
	q := &unaryCall{op: op, path: path, resultCh: make(chan callResult, 1)}
	q.handler = q
	return q
}

func (c *unaryCall) onResponse(_ *rpcCall, f *lockstepv1.NodeFrame, err error) {
	select {
	case c.resultCh <- callResult{frame: f, err: err}:
	default: // the call timed out concurrently
	}
}

func (c *unaryCall) onTimeout(*rpcCall) bool {
	select {
	case c.resultCh <- callResult{err: c.noResponseError(nil)}:
	default: // raced with onResponse
	}
	return true
}

// noResponseError returns the error for a caller that stops waiting. ctxErr is the cancellation
// cause and may be nil.
func (c *unaryCall) noResponseError(ctxErr error) *Error {
	uncertain, cause := c.pendingStatus()
	e := newUnavailableError(cause)
	e.Cause = joinErrors(ctxErr, cause)
	if uncertain && c.isWrite {
		e.Cause = joinErrors(ErrOutcomeUnknown, e.Cause)
	}
	return e
}

// markIfOutcomeUnknown adds ErrOutcomeUnknown to a write's error if an earlier attempt may have taken effect.
func (c *unaryCall) markIfOutcomeUnknown(err error) error {
	e, failed := errors.AsType[*Error](err)
	if !failed || !c.isWrite || c.link == nil || !c.isOutcomeUnknown() || errors.Is(e, ErrOutcomeUnknown) {
		return err
	}
	inDoubt := *e
	inDoubt.Cause = joinErrors(ErrOutcomeUnknown, e.Cause)
	return &inDoubt
}

// restartTimeout resets the deadline of a timed-out call when a new caller starts waiting for it.
func (c *rpcCall) restartTimeout() {
	l := c.link
	l.mu.Lock()
	defer l.mu.Unlock()
	if timeout := l.cluster.cfg.RequestTimeout; c.timedOut && timeout > 0 {
		c.deadline = l.cluster.clock().Now().Add(timeout)
	}
	c.timedOut = false
}

// markIfTimedOut reports whether the call has timed out or the cluster is rejecting this client. It returns
// true only once.
func (s *callState) markIfTimedOut(now time.Time, rejected error) bool {
	if s.timedOut || rejected == nil && (s.deadline.IsZero() || now.Before(s.deadline)) {
		return false
	}
	s.timedOut = true
	return true
}

// popPendingCall removes and returns the in-flight call with the given ID on n, or nil if there is none.
func (l *clusterLink) popPendingCall(n *conn, id uint64) *rpcCall {
	l.mu.Lock()
	defer l.mu.Unlock()
	n.markAliveLocked()
	c := n.pendingCalls[id]
	if c == nil {
		return nil
	}
	delete(n.pendingCalls, id)
	c.conn = nil
	c.responseConn = n
	c.hasResponse = true
	return c
}

// errAwaitingSessionState means that a response arrived but cannot be applied until the session state is fetched.
var errAwaitingSessionState = errors.New("the node responded but has not sent the session state yet")

// dispatchResponse delivers a response to its handler, or sends the call again.
func (l *clusterLink) dispatchResponse(c *rpcCall, n *conn, f *lockstepv1.NodeFrame) {
	if responsePosition(f) != nil {
		// The session is fetching its state, which will include this response.
		l.scheduleRetry(c, nil, errAwaitingSessionState, true /* uncertain */)
		return
	}
	l.observeResponse(c, n, f)
	p := f.GetProblem()
	if c.provesAvailability(p) {
		l.closeBreaker()
	}
	if p == nil {
		if l.markCallDone(c) {
			c.handler.onResponse(c, f, nil)
		}
		return
	}
	action, err := classifyProblem(p)
	switch action {
	case actionRetry, actionRebindSession:
		l.scheduleRetry(c, p, err, false /* uncertain */)
	case actionRetryUncertain:
		testprobe.Reached(testprobe.ClientRetriedUnknownOutcome)
		l.scheduleRetry(c, p, err, true /* uncertain */)
	case actionFail:
		if l.markCallDone(c) {
			c.handler.onResponse(c, nil, err)
		}
	case actionEndSession:
		if s := c.session; s != nil {
			s.markEnded(&Error{Op: "session", Err: ErrSessionExpired, Detail: p.GetDetail(), Reason: ReasonNewEpoch})
		}
		n.close(err)
		l.scheduleRetry(c, p, err, false /* uncertain */)
	}
	if action == actionRebindSession && c.session != nil {
		l.rebindSession(c.session, n)
	}
	l.handleNodeProblem(n, p)
}

func (l *clusterLink) scheduleRetry(c *rpcCall, p *lockstepv1.Problem, cause error, uncertain bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.done {
		return
	}
	now := l.cluster.clock().Now()
	c.lastErr, c.hasResponse = cause, false
	c.mayHaveExecuted = c.mayHaveExecuted || uncertain
	c.retryAt = now.Add(max(l.cluster.backoffDelay(c.retryCount), time.Duration(p.GetRetryAfterNs())))
	if _, probes := c.handler.(*breakerProbe); !probes || c.retryCount < maxProbeBackoffExp {
		c.retryCount++
	}
	if l.failIfSessionEndedLocked(c) || l.rejectsAsClosedLocked(c) {
		return
	}
	l.unsentCalls = append(l.unsentCalls, c)
	l.scheduleFlushLocked(c.retryAt)
}

// markCallDone returns false if the call was already done.
func (l *clusterLink) markCallDone(c *rpcCall) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	if c.done {
		return false
	}
	c.done = true
	return true
}

// discardIfUnexecuted drops the call if it cannot have taken effect, and reports whether it did.
func (l *clusterLink) discardIfUnexecuted(c *rpcCall) (harmless bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	harmless = !c.done && !c.mayHaveExecuted && c.conn == nil && !c.hasResponse
	if harmless {
		l.discardCallLocked(c)
	}
	return harmless
}

func (l *clusterLink) discardCall(c *rpcCall) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.discardCallLocked(c)
}

func (l *clusterLink) discardCallLocked(c *rpcCall) {
	c.done = true
	if c.conn != nil {
		delete(c.conn.pendingCalls, c.wireID())
		c.conn = nil
		return
	}
	l.unsentCalls = slices.DeleteFunc(l.unsentCalls, func(w *rpcCall) bool { return w == c })
}

// deliverToSession delivers a frame to its session if that session is bound to n. It reports
// whether the frame was applied.
func (l *clusterLink) deliverToSession(n *conn, f *lockstepv1.NodeFrame) (applied bool) {
	id := SessionID(cmp.Or(f.GetSession(), f.GetSessionEvents().GetSession()))
	if id == 0 || f.GetProblem() != nil {
		return false
	}
	l.mu.Lock()
	n.markAliveLocked()
	if f.GetId() != 0 { // pushed events do not show that requests reach the leader
		l.breaker.closeLocked()
	}
	s := l.sessions[id]
	bound := s != nil && s.boundConn == n
	l.mu.Unlock()
	if bound && f.GetSessionEvents().GetInterrupted() {
		l.rebindSession(s, n)
		return true
	}
	return bound && s.eventApplier.applyFrame(f, n)
}
