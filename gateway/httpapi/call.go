package httpapi

import (
	"context"
	"errors"
	"net/http"
	"time"

	"connectrpc.com/connect"

	"lockstep/api/health"
	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/serve"
	"lockstep/transport"
)

// retryDeadline limits how long the gateway retries a request. It is short enough for the client to
// try another node before its waiting lease is removed from the queue.
const retryDeadline = engine.ClaimTimeout - 3*time.Second

// call holds the state of an authenticated HTTP request and doubles as the request context. It must
// only be used by the handler goroutine.
type call struct {
	context.Context //nolint:containedctx // a call travels through package connect as the context
	conn            *clientConn
	peer            transport.Peer
	header          http.Header
	// body is the whole request body. It is nil for a method with a client stream.
	body []byte
	out  writer
	// charged is the caller used for memory and quota accounting. It is not replaced if it is closed mid-request.
	charged *caller
	// reserved is the number of bytes currently charged for the request. end releases them.
	reserved int
	// sessions lists the sessions used by the request. They are bound before every attempt, because a
	// leader change may have replaced the serve.Caller.
	sessions []session
	// counted is set once the request has been charged to the principal's quota. Any request that
	// reserves memory is charged.
	counted bool
	// lasts is set for streams and for requests that waited for a lock, which are excluded from latency metrics.
	lasts bool
}

type callKey struct{}

// Value implements context.Context.
func (c *call) Value(key any) any {
	if key == (callKey{}) {
		return c
	}
	return c.Context.Value(key)
}

func callOf(ctx context.Context) *call { return ctx.Value(callKey{}).(*call) }

// ask sends a frame and returns the response. It retries across leader changes, which is safe for all
// requests. Rejections are returned as *serve.RejectionError, and ambiguous results as a problem with
// CODE_UNKNOWN_OUTCOME.
func (c *call) ask(ctx context.Context, f *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	f.TraceContext = traceContext(c.header)
	retry := serve.RetryPolicy{Clock: c.conn.clock, Deadline: c.conn.clock.Now().Add(retryDeadline)}
	answer, err := retry.Do(ctx, func(bool) (*lockstepv1.NodeFrame, error) { return c.attempt(ctx, f) })
	// Force a reconnect so that a load balancer can pick another node.
	if codeOf(err) == lockstepv1.Code_CODE_NO_LEADER || health.State(answer.GetCluster().GetHealth()) == health.Unknown {
		c.conn.closeAfter(&c.out, c.out.multiplexed)
	}
	doubt, inDoubt := errors.AsType[*serve.InDoubtError](err)
	switch {
	case !inDoubt:
		return answer, err
	case ctx.Err() != nil: // also an unknown outcome, but a timeout has its own status
		return nil, context.Cause(ctx)
	case f.GetAwaitLease() != nil && connect.CodeOf(doubt.LastErr) == connect.CodeUnauthenticated:
		return nil, doubt.LastErr // the credentials were revoked; the engine withdraws the waiting lease once retries stop
	default:
		return nil, problem(lockstepv1.Code_CODE_UNKNOWN_OUTCOME,
			"the request may have taken effect: retry the same request on any node ("+doubt.LastErr.Error()+")")
	}
}

// attempt sends a frame once, replacing the caller first if it has been closed.
func (c *call) attempt(ctx context.Context, f *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	from := c.charged
	if from.IsClosed() {
		var err error
		from, err = c.conn.caller(c.peer)
		if err != nil {
			return nil, err
		}
	}
	c.counted = c.counted || ctx.Err() == nil
	answer, err := c.bindAndHandle(ctx, from, f)
	if codeOf(err) == lockstepv1.Code_CODE_NOT_BOUND { // the session may be gone; rebind to find out why
		from.forget()
		return c.bindAndHandle(ctx, from, f)
	}
	return answer, err
}

func (c *call) bindAndHandle(ctx context.Context, from *caller, f *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	for _, s := range c.sessions {
		if err := from.bind(ctx, s); err != nil && !s.skipHeartbeat(f, err) {
			return nil, err
		}
	}
	response, err := handle(ctx, from.Caller, f)
	c.restoreSessionIDs(response)
	return response, err
}

// handle calls serve.Handle and converts rejections to errors.
func handle(ctx context.Context, from *serve.Caller, f *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	answer, err := serve.Handle(ctx, from, f)
	if rejection := answer.GetRejection(); rejection != nil {
		return nil, &serve.RejectionError{Rejection: rejection}
	}
	return answer, err
}

// chargeQuota counts the request toward the quota, unless Handle has already done so. It fails if the quota is used up.
func (c *call) chargeQuota() error {
	if c.counted {
		return nil
	}
	c.counted = true
	return c.charged.ChargeRequest()
}

// work waits until the principal is within its CPU share, runs task, and charges cost to the
// principal. It returns an error if the request is canceled while waiting.
func (c *call) work(cost time.Duration, task func()) error {
	for c.Err() == nil {
		from, err := c.conn.caller(c.peer) // a leader change closes the previous caller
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
func (c *call) sleep(ctx context.Context, d time.Duration) bool {
	select {
	case <-c.conn.clock.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
