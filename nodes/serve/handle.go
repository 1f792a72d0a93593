package serve

import (
	"context"
	"fmt"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/peers"
	"lockstep/transport"
)

// AdmitGatewayClient returns a Caller for a client that a gateway has authenticated as peer. The Caller counts
// toward the principal's connection limit and must be closed. AdmitGatewayClient returns a *ProblemError if that
// limit is reached, the credentials are revoked, or the node is stopping.
//
// Like a stream, a Caller is closed when the leader changes, its credentials are revoked, it has 8 MiB
// of unread events, or the node stops. Its sessions are unaffected. The client must then create a new
// Caller, rebind its sessions and retry any pending requests.
func (s *Server) AdmitGatewayClient(peer transport.Peer) (*Caller, error) {
	in := newGatewayInbox(peer)
	account, release, rejected := s.peers.AdmitClient(in)
	if rejected != nil {
		return nil, &ProblemError{rejected}
	}
	c := s.newCaller(s.clientConns.refConn(connKey{connID: s.gatewayCallerCount.Add(1), principal: peer.Principal}, peer, account), in)
	c.gatewayInbox = in
	in.onQueueResize = newResponseBytesTracker(account)
	context.AfterFunc(in.ctx, func() {
		in.submitMutex <- struct{}{} // never released: nothing may be submitted after releaseResources
		c.releaseResources()
		in.discardEvents()
		release()
	})
	if id, usesPassword := passwordIDOf(peer); usesPassword {
		go s.closeWhenPasswordInvalid(in, id)
	}
	return c, nil
}

// HandleRequest executes a request for a Caller from AdmitGatewayClient, and waits for the response.
// The request takes the same path as one from a stream: the node checks its fields and the caller's
// permissions and quotas, relays it to the leader under the caller's principal, and records rejections
// in the audit log. HandleRequest is safe for concurrent use. It ignores the request's ID, and does not
// retain the request. The response must not be modified.
//
// Rejections and Queued are returned as responses, not errors. After Queued, the result of the wait
// arrives as an event from Caller.NextEvent.
//
// HandleRequest fails with a *ProblemError, the context's cause, or an error wrapping ErrCallerClosed. In the last
// two cases, and with CODE_UNKNOWN_OUTCOME, the request may have taken effect. It is safe to retry
// with the same header on a caller that has bound the session; see RetryPolicy.
func HandleRequest(ctx context.Context, caller *Caller, request *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	in := caller.gatewayInbox
	if ctx.Done() == nil { // ctx is never canceled, so no derived context is needed
		ctx = in.ctx
	} else if ctx.Value(callerContextKey{}) != caller {
		var cancel context.CancelFunc
		ctx, cancel = caller.Context(ctx)
		defer cancel()
	}
	call := in.registerCall(request)
	if err := caller.submitFromGateway(ctx, call.request); err != nil {
		in.finishCall(call)
		return nil, err
	}
	select {
	case <-call.respondedCh:
	case <-ctx.Done():
	}
	switch response := in.finishCall(call); {
	case response != nil && response.GetProblem() == nil:
		return response, nil
	case ctx.Err() != nil && response.GetProblem().GetCode() != lockstepv1.Code_CODE_RESOURCE_EXHAUSTED:
		return nil, context.Cause(ctx) // any other problem may just be a consequence of the cancellation
	default:
		return nil, &ProblemError{response.GetProblem()}
	}
}

type callerContextKey struct{}

// Context derives a context that is also canceled when the caller is closed, with a cause that wraps
// ErrCallerClosed. The caller must be from
// AdmitGatewayClient. Passing the context to HandleRequest saves deriving one for each request.
func (c *Caller) Context(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, callerContextKey{}, c))
	if err := c.gatewayInbox.Err(); err != nil { // AfterFunc is asynchronous, so a request could start before it runs
		cancel(err)
	}
	stop := context.AfterFunc(c.gatewayInbox.ctx, func() { cancel(c.gatewayInbox.Err()) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// submitFromGateway applies the same limits as for a stream and submits the request. A single encoding
// pass validates the strings, measures the size and produces the payload for relaying.
func (c *Caller) submitFromGateway(ctx context.Context, f *lockstepv1.ClientFrame) error {
	payload, err := transport.AppendMessage(nil, f)
	if err != nil {
		return &ProblemError{invalidRequestProblem("invalid request: %v", err)}
	}
	payload = payload[transport.FrameHeaderSize:]
	if len(payload) > peers.MaxClientFrameBytes {
		return &ProblemError{invalidRequestProblem("request is too large: %d bytes (max %d)", len(payload), peers.MaxClientFrameBytes)}
	}
	account := c.conn.usageAccount
	if err := account.Allocate(fairshare.ResourceRequestBytes, int64(len(payload))); err != nil {
		return &ProblemError{resourceExhaustedProblem(err)}
	}
	defer account.AdjustUsage(fairshare.ResourceRequestBytes, -int64(len(payload)))
	if err := c.throttleAndBeginSubmit(ctx, len(payload)); err != nil {
		return err
	}
	defer func() { <-c.gatewayInbox.submitMutex }()
	if requestSpecOf(f).execMode != execViaLog {
		f = proto.CloneOf(f) // submit retains it, possibly after HandleRequest has returned
	}
	c.submit(ctx, f, payload)
	return nil
}

// throttleAndBeginSubmit applies the rate limit for a request of this size and acquires submitMutex. The lock is not
// held on error.
func (c *Caller) throttleAndBeginSubmit(ctx context.Context, bytes int) error {
	in, clock := c.gatewayInbox, c.server.clocks.Mono
	arrived := clock.Now()
	wait := c.chargeRequestBytes(bytes)
	if in.queueTimeout > 0 && wait > in.queueTimeout/2 {
		c.conn.usageAccount.ChargeRequestBytes(-bytes, arrived) // refund, so that retries do not accumulate debt
		return errQueueTimeout
	}
	if c.server.sleep(ctx, wait) && in.acquireSubmitMutex(ctx) {
		late := in.queueTimeout > 0 && clock.Since(arrived) > in.queueTimeout
		if !late && ctx.Err() == nil && in.Err() == nil {
			return nil
		}
		<-in.submitMutex
	}
	switch {
	case in.Err() != nil:
		return in.Err()
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %w", errQueueTimeout, context.Cause(ctx))
	}
	return errQueueTimeout
}

// NextEvent waits for the next frame for any session most recently opened or bound by this caller. A frame holds
// either events or the response to a request sent by another caller. Frames arrive in log order, and all events
// that precede a response are available by the time HandleRequest returns it. It must not be called concurrently.
//
// NextEvent fails with the context's cause or an error wrapping ErrCallerClosed. Events may have been lost in that
// case, so a new Caller must reload the state with GetSession. The same applies after a frame marked
// Interrupted, which means that another caller has bound the session.
func (c *Caller) NextEvent(ctx context.Context) (*lockstepv1.NodeFrame, error) {
	for {
		if events := c.gatewayInbox.popEvent(); events != nil {
			return events, nil
		}
		select {
		case <-c.gatewayInbox.eventArrivedCh:
		case <-c.gatewayInbox.ctx.Done():
			return nil, c.gatewayInbox.Err()
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// Close closes the caller without blocking and leaves its sessions open. It is idempotent and safe for
// concurrent use.
func (c *Caller) Close() { c.gatewayInbox.Close("closed by the gateway") }
