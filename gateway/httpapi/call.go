package httpapi

import (
	"context"
	"errors"
	"net/http"
	"time"

	"connectrpc.com/connect/v2"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/serve"
	"lockstep/transport"
)

// requestRetryTimeout limits how long the gateway retries a request. It is short enough for the client to
// try another node before its waiting lease is removed from the queue.
const requestRetryTimeout = engine.ClaimTimeout - 3*time.Second

// apiCall holds the state of an authenticated HTTP request and doubles as the request context. It must
// only be used by the handler goroutine.
type apiCall struct {
	context.Context //nolint:containedctx // an apiCall travels through package connect as the context
	conn            *clientConn
	peer            transport.Peer
	header          http.Header
	// body is the whole request body. It is nil for a method with a client stream.
	body   []byte
	writer meteredWriter
	// accountingCaller is the caller used for memory and quota accounting. It is not replaced if it
	// is closed mid-request.
	accountingCaller *sessionCaller
	// reservedBytes is the memory currently charged for the request. finish releases it.
	reservedBytes int
	// sessionCreds lists the sessions used by the request. They are bound before every attempt, because a
	// leader change may have replaced the serve.Caller.
	sessionCreds []sessionCredential
	// isQuotaCharged is set once the request has been charged to the principal's quota. Any request that
	// reserves memory is charged.
	isQuotaCharged bool
	// isLongRunning is set for streams and for requests that waited for a lock, which are excluded
	// from latency metrics.
	isLongRunning bool
}

type callContextKey struct{}

// Value implements context.Context.
func (c *apiCall) Value(key any) any {
	if key == (callContextKey{}) {
		return c
	}
	return c.Context.Value(key)
}

func callFromContext(ctx context.Context) *apiCall { return ctx.Value(callContextKey{}).(*apiCall) }

// send sends a frame and returns the response. It retries across leader changes, which is safe for all
// requests. Rejections are returned as *serve.RejectionError, and ambiguous results as a problem with
// CODE_UNKNOWN_OUTCOME.
func (c *apiCall) send(ctx context.Context, f *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	f.TraceContext = encodeTraceContext(c.header)
	retry := serve.RetryPolicy{Clock: c.conn.clock, Deadline: c.conn.clock.Now().Add(requestRetryTimeout)}
	response, err := retry.Do(ctx, func(bool) (*lockstepv1.NodeFrame, error) { return c.sendOnce(ctx, f) })
	// Force a reconnect so that a load balancer can pick another node.
	if problemCodeOf(err) == lockstepv1.Code_CODE_NO_LEADER || health.State(response.GetCluster().GetHealth()) == health.StateUnknown {
		c.conn.closeAfterResponse(&c.writer, c.writer.isHTTP2)
	}
	doubtErr, inDoubt := errors.AsType[*serve.InDoubtError](err)
	switch {
	case !inDoubt:
		return response, err
	case ctx.Err() != nil: // also an unknown outcome, but a timeout has its own status
		return nil, context.Cause(ctx)
	case f.GetAwaitLease() != nil && connect.CodeOf(doubtErr.LastErr) == connect.CodeUnauthenticated:
		return nil, doubtErr.LastErr // the credentials were revoked; the engine withdraws the waiting lease once retries stop
	default:
		return nil, newProblemError(lockstepv1.Code_CODE_UNKNOWN_OUTCOME,
			"the request may have taken effect: retry the same request on any node ("+doubtErr.LastErr.Error()+")")
	}
}

// sendOnce sends a frame once, replacing the caller first if it has been closed.
func (c *apiCall) sendOnce(ctx context.Context, f *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	from := c.accountingCaller
	if from.IsClosed() {
		var err error
		from, err = c.conn.callerForPeer(c.peer)
		if err != nil {
			return nil, err
		}
	}
	c.isQuotaCharged = c.isQuotaCharged || ctx.Err() == nil
	response, err := c.sendWithSessions(ctx, from, f)
	if problemCodeOf(err) == lockstepv1.Code_CODE_NOT_BOUND { // the session may be gone; rebind to find out why
		from.clearBoundSessions()
		return c.sendWithSessions(ctx, from, f)
	}
	return response, err
}

func (c *apiCall) sendWithSessions(ctx context.Context, from *sessionCaller, f *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame,
	error,
) {
	for _, s := range c.sessionCreds {
		if err := from.bindSession(ctx, s); err != nil && !s.skipRejectedHeartbeat(f, err) {
			return nil, err
		}
	}
	response, err := handleFrame(ctx, from.Caller, f)
	c.restoreHeartbeatSessionIDs(response)
	for i, result := range response.GetHeartbeatReply().GetResults() {
		if result.GetState() == lockstepv1.HeartbeatResult_STATE_NOT_BOUND { // the next request rebinds, and finds out why
			from.forgetBoundSession(c.sessionCreds[i])
		}
	}
	return response, err
}

// handleFrame calls serve.HandleRequest and converts rejections to errors.
func handleFrame(ctx context.Context, from *serve.Caller, f *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	response, err := serve.HandleRequest(ctx, from, f)
	if rejection := response.GetRejection(); rejection != nil {
		return nil, &serve.RejectionError{Rejection: rejection}
	}
	return response, err
}

// chargeQuota counts the request toward the quota, unless HandleRequest has already done so. It fails if the quota is used up.
func (c *apiCall) chargeQuota() error {
	if c.isQuotaCharged {
		return nil
	}
	c.isQuotaCharged = true
	return c.accountingCaller.ChargeRequest()
}

// runWithCPUThrottle waits until the principal is within its CPU share, runs task, and charges cost to the
// principal. It returns an error if the request is canceled while waiting.
func (c *apiCall) runWithCPUThrottle(cost time.Duration, task func()) error {
	for c.Err() == nil {
		from, err := c.conn.callerForPeer(c.peer) // a leader change closes the previous caller
		if err != nil {
			return err
		}
		if from.RunThrottled(c, func() time.Duration { task(); return cost }) {
			return nil
		}
	}
	return context.Cause(c)
}

// sleep waits for d. It returns false if ctx is canceled first.
func (c *apiCall) sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-c.conn.clock.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
