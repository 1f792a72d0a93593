package httpapi

import (
	"context"
	"errors"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/serve"
)

// minKeepaliveInterval is the shortest allowed keepalive interval. It limits the cost of idle streams.
const minKeepaliveInterval = 250 * time.Millisecond

// streamSessionEvents sends a snapshot of the session, then streams its responses and events until
// the session is removed.
func (c *apiCall) streamSessionEvents(ctx context.Context, dedicated *serve.Caller, keepalive time.Duration, send streamSendFunc) error {
	s := c.sessionCreds[0]
	if keepalive != 0 && keepalive < minKeepaliveInterval {
		return invalidf("invalid keepaliveMs %d: must be 0 or at least %d", keepalive.Milliseconds(), minKeepaliveInterval.Milliseconds())
	}
	if _, err := handleFrame(ctx, dedicated, s.newBindFrame(false /* withoutEvents */)); err != nil {
		return err
	}
	response, err := handleFrame(ctx, dedicated, newClientFrame(&lockstepv1.GetSession{Session: s.id}))
	if err != nil {
		return err
	}
	c.isQuotaCharged = true
	state := response.GetSessionState()
	err = send(&lockstepv1.FollowResponse{Body: &lockstepv1.FollowResponse_SessionState{SessionState: state}})
	for sessionGone := false; err == nil && !sessionGone; {
		var next *lockstepv1.NodeFrame
		next, err = nextFrameWithTimeout(ctx, dedicated, keepalive)
		events := next.GetSessionEvents()
		switch {
		case errors.Is(err, errStreamIdle):
			err = send(new(lockstepv1.FollowResponse))
		case err != nil:
			return err
		case events.GetInterrupted():
			return errors.New("another stream is following the session")
		case frameLogIndex(next) <= state.GetPosition().GetIndex(): // already reflected in the snapshot
		case events != nil:
			err = send(&lockstepv1.FollowResponse{Body: &lockstepv1.FollowResponse_SessionEvents{SessionEvents: events}})
		default:
			err = send(&lockstepv1.FollowResponse{Body: &lockstepv1.FollowResponse_Response{Response: next}})
		}
		sessionGone = slices.ContainsFunc(events.GetEvents(), func(ev *lockstepv1.Event) bool {
			return ev.GetKind() == lockstepv1.EventKind_EVENT_KIND_SESSION_DELETED
		})
	}
	return err
}

var errStreamIdle = errors.New("no new session events")

// nextFrameWithTimeout is like Caller.NextEvent but returns errStreamIdle after limit. A zero limit
// disables the timeout.
func nextFrameWithTimeout(ctx context.Context, from *serve.Caller, limit time.Duration) (*lockstepv1.NodeFrame, error) {
	if limit == 0 {
		return from.NextEvent(ctx)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errStreamIdle)
	defer cancel()
	return from.NextEvent(ctx)
}

func frameLogIndex(f *lockstepv1.NodeFrame) uint64 {
	if events := f.GetSessionEvents(); events != nil {
		return events.GetEvents()[0].GetPosition().GetIndex()
	}
	m := f.ProtoReflect()
	body := m.Get(m.WhichOneof(m.Descriptor().Oneofs().ByName("body"))).Message().Interface()
	return body.(interface{ GetPosition() *lockstepv1.Position }).GetPosition().GetIndex() // all engine responses have a position
}
