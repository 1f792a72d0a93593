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

// Admit returns a Caller for a client that a gateway has authenticated as peer. The Caller counts as one connection of its
// principal, and must be closed. Admit returns a *ProblemError if the principal has too many connections, if its credentials are
// revoked, or if the node is stopping.
//
// Like a stream, a Caller ends when the leader changes, when its credentials are revoked, when it leaves 8 MiB of events unread,
// or when the node stops. Its sessions survive. The client then needs a new Caller, binds them again, and repeats its unanswered
// requests.
func (s *Server) Admit(peer transport.Peer) (*Caller, error) {
	in := newInbox(peer)
	account, leave, rejected := s.peers.Admit(in)
	if rejected != nil {
		return nil, &ProblemError{rejected}
	}
	c := s.newCaller(s.conns.enter(connKey{number: s.admitted.Add(1), principal: peer.Principal}, peer, account), in)
	c.inbox = in
	in.onResize = unread(account)
	context.AfterFunc(in.ctx, func() {
		in.submitLock <- struct{}{} // never released: nothing may be submitted after leave
		c.leave()
		in.drop()
		leave()
	})
	if id, presented := passwordOf(peer); presented {
		go s.endWithPassword(in, id)
	}
	return c, nil
}

// Handle executes a request for a Caller from Admit, and waits for the response. The request takes the same path as one from a stream:
// the node checks its fields and the caller's permissions and quotas, relays it to the leader under the caller's principal, and
// records rejections in the audit log. Handle is safe for concurrent use. It ignores the request's ID, and does not retain the
// request. The response must not be modified.
//
// A rejection is a response, not an error. So is Queued: the grant, or the end of the wait, follows as an event from Caller.Next.
//
// The error is a *ProblemError, the cause of ctx, or wraps ErrEnded. In the last two cases, and with CODE_UNKNOWN_OUTCOME, the request
// may have taken effect. It takes effect only once if a caller that has bound its session repeats it with the same header; see Retry.
func Handle(ctx context.Context, caller *Caller, request *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	in := caller.inbox
	if ctx.Done() == nil { // ctx is never canceled, so no derived context is needed
		ctx = in.ctx
	} else if ctx.Value(callerKey{}) != caller {
		var cancel context.CancelFunc
		ctx, cancel = caller.Context(ctx)
		defer cancel()
	}
	a := in.expect(request)
	if err := caller.submitFromGateway(ctx, a.request); err != nil {
		in.collect(a)
		return nil, err
	}
	select {
	case <-a.responded:
	case <-ctx.Done():
	}
	switch response := in.collect(a); {
	case response != nil && response.GetProblem() == nil:
		return response, nil
	case ctx.Err() != nil && response.GetProblem().GetCode() != lockstepv1.Code_CODE_RESOURCE_EXHAUSTED:
		return nil, context.Cause(ctx) // any other problem may just be a consequence of the cancellation
	default:
		return nil, &ProblemError{response.GetProblem()}
	}
}

type callerKey struct{}

// Context derives a context that is also canceled when the caller ends, with a cause that wraps ErrEnded. The caller must be from
// Admit. Passing the context to Handle saves deriving one for each request.
func (c *Caller) Context(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(context.WithValue(ctx, callerKey{}, c))
	if err := c.inbox.Err(); err != nil { // AfterFunc would let a request begin first
		cancel(err)
	}
	stop := context.AfterFunc(c.inbox.ctx, func() { cancel(c.inbox.Err()) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// submitFromGateway limits and charges a request like a frame from a stream, and submits it. It encodes the request once:
// the encoding validates the strings and gives the size, and a follower relays it.
func (c *Caller) submitFromGateway(ctx context.Context, f *lockstepv1.ClientFrame) error {
	payload, err := transport.AppendMessage(nil, f)
	if err != nil {
		return &ProblemError{invalid("invalid request: %v", err)}
	}
	payload = payload[transport.FrameHeader:]
	if len(payload) > peers.MaxClientFrame {
		return &ProblemError{invalid("the request has %d bytes: send at most %d", len(payload), peers.MaxClientFrame)}
	}
	account := c.conn.account
	if err := account.Take(fairshare.Frames, int64(len(payload))); err != nil {
		return &ProblemError{exhausted(err)}
	}
	defer account.Add(fairshare.Frames, -int64(len(payload)))
	if err := c.awaitTurn(ctx, len(payload)); err != nil {
		return err
	}
	defer func() { <-c.inbox.submitLock }()
	if rowOf(f).consistency != inLog {
		f = proto.CloneOf(f) // submit retains it, possibly after Handle has returned
	}
	c.submit(ctx, f, payload)
	return nil
}

// awaitTurn takes the submitLock for a request of this length, unless it returns an error.
func (c *Caller) awaitTurn(ctx context.Context, bytes int) error {
	in, clock := c.inbox, c.server.clocks.Mono
	arrived := clock.Now()
	wait := c.chargeBytes(bytes)
	if in.shedAfter > 0 && wait > in.shedAfter/2 {
		c.conn.account.ChargeBytes(-bytes, arrived) // or each retry would add to the debt
		return errShed
	}
	if c.server.sleep(ctx, wait) && in.lockSubmit(ctx) {
		late := in.shedAfter > 0 && clock.Since(arrived) > in.shedAfter
		if !late && ctx.Err() == nil && in.Err() == nil {
			return nil
		}
		<-in.submitLock
	}
	switch {
	case in.Err() != nil:
		return in.Err()
	case ctx.Err() != nil:
		return fmt.Errorf("%w: %w", errShed, context.Cause(ctx))
	}
	return errShed
}

// Next waits for the next events of a session that this caller was the last to open or bind, or for the response
// to a request that another caller sent for it. They arrive in log order, and those before a response's position are available
// when Handle returns it. Only one goroutine at a time may call Next.
//
// The error is the cause of ctx, or wraps ErrEnded. Events may then be lost, and a new Caller must read the state with
// GetSession. The same applies after events marked Interrupted, which means that another caller has bound the session.
func (c *Caller) Next(ctx context.Context) (*lockstepv1.NodeFrame, error) {
	for {
		if events := c.inbox.take(); events != nil {
			return events, nil
		}
		select {
		case <-c.inbox.arrived:
		case <-c.inbox.ctx.Done():
			return nil, c.inbox.Err()
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// Close ends the caller without waiting. Its sessions survive. It may be called more than once, from any goroutine.
func (c *Caller) Close() { c.inbox.Close("it was closed") }
