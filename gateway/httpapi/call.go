package httpapi

import (
	"context"
	"errors"
	"net/http"
	"time"

	"connectrpc.com/connect"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/serve"
	"lockstep/transport"
)

// retryDeadline ends the retries while a waiting lease still has its place in the queue, so that its client can try another node.
const retryDeadline = engine.ClaimWithin - 3*time.Second

// call is one HTTP request of a known caller, and its context.
type call struct {
	context.Context //nolint:containedctx // a call travels through package connect as the context
	visit           *visit
	peer            transport.Peer
	header          http.Header
	body            []byte
	out             writer
	// charged pays for the request. It may end before the request does.
	charged *caller
	held    int
	// sessions must be bound before each frame.
	sessions []session
	// counted is set once a frame has counted towards the principal's quota.
	counted bool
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

// ask returns the answer to a frame. It retries through a change of leader, which is safe for every request.
// A refusal is a *serve.RefusalError, and an outcome in doubt is a problem with CODE_UNKNOWN_OUTCOME.
func (c *call) ask(ctx context.Context, f *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	retry := serve.Retry{Clock: c.visit.clock, Deadline: c.visit.clock.Now().Add(retryDeadline)}
	answer, err := retry.Do(ctx, func(bool) (*lockstepv1.NodeFrame, error) { return c.attempt(ctx, f) })
	doubt, inDoubt := errors.AsType[*serve.InDoubtError](err)
	switch {
	case !inDoubt:
		return answer, err
	case ctx.Err() != nil: // also an unknown outcome, but a timeout has its own status
		return nil, context.Cause(ctx)
	case f.GetAwaitLease() != nil && connect.CodeOf(doubt.Last) == connect.CodeUnauthenticated:
		return nil, doubt.Last // revoked while waiting: the lease is not claimed, so the engine withdraws it
	default:
		return nil, problem(lockstepv1.Code_CODE_UNKNOWN_OUTCOME,
			"the request may have taken effect: repeat it unchanged, at any node ("+doubt.Last.Error()+")")
	}
}

// attempt sends a frame once. It replaces a caller that has ended.
func (c *call) attempt(ctx context.Context, f *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	from := c.charged
	if from.Ended() {
		var err error
		from, err = c.visit.caller(c.peer)
		if err != nil {
			return nil, err
		}
	}
	c.counted = c.counted || ctx.Err() == nil
	answer, err := c.bindAndHandle(ctx, from, f)
	if codeOf(err) == lockstepv1.Code_CODE_NOT_BOUND { // the leader forgets sessions that are gone: binding says why
		from.forget()
		return c.bindAndHandle(ctx, from, f)
	}
	return answer, err
}

func (c *call) bindAndHandle(ctx context.Context, from *caller, f *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	for _, s := range c.sessions {
		if err := from.bind(ctx, s); err != nil && !s.leftOut(f, err) {
			return nil, err
		}
	}
	return handle(ctx, from.Caller, f)
}

// handle is serve.Handle with refusals as errors.
func handle(ctx context.Context, from *serve.Caller, f *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	answer, err := serve.Handle(ctx, from, f)
	if refusal := answer.GetRefusal(); refusal != nil {
		return nil, &serve.RefusalError{Refusal: refusal}
	}
	return answer, err
}

// count lets a request that has led to no frame count towards the quota, like a malformed frame.
// It returns an error if the quota is used up.
func (c *call) count() error {
	if c.counted {
		return nil
	}
	c.counted = true
	return c.charged.Charge()
}

// pause reports whether ctx has lasted for d.
func (c *call) pause(ctx context.Context, d time.Duration) bool {
	select {
	case <-c.visit.clock.After(d):
		return true
	case <-ctx.Done():
		return false
	}
}
