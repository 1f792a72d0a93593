package httpapi

import (
	"context"
	"errors"
	"slices"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/serve"
)

// minKeepalive is the shortest allowed keepalive interval. It limits the cost of idle streams.
const minKeepalive = 250 * time.Millisecond

// follow sends a snapshot of the session, then streams its responses and events until the session is removed.
func (c *call) follow(ctx context.Context, dedicated *serve.Caller, keepalive time.Duration, send sender) error {
	s := c.sessions[0]
	if keepalive != 0 && keepalive < minKeepalive {
		return invalid("invalid keepaliveMs %d: must be 0 or at least %d", keepalive.Milliseconds(), minKeepalive.Milliseconds())
	}
	if _, err := handle(ctx, dedicated, s.binding(false /* withoutEvents */)); err != nil {
		return err
	}
	response, err := handle(ctx, dedicated, frameOf(&lockstepv1.GetSession{Session: s.id}))
	if err != nil {
		return err
	}
	c.counted = true
	state := response.GetSessionState()
	err = send(&lockstepv1.FollowResponse{Body: &lockstepv1.FollowResponse_SessionState{SessionState: state}})
	for over := false; err == nil && !over; {
		var next *lockstepv1.NodeFrame
		next, err = nextWithin(ctx, dedicated, keepalive)
		events := next.GetSessionEvents()
		switch {
		case errors.Is(err, errIdle):
			err = send(new(lockstepv1.FollowResponse))
		case err != nil:
			return err
		case events.GetInterrupted():
			return errors.New("another stream is following the session")
		case indexOf(next) <= state.GetPosition().GetIndex(): // already reflected in the snapshot
		case events != nil:
			err = send(&lockstepv1.FollowResponse{Body: &lockstepv1.FollowResponse_SessionEvents{SessionEvents: events}})
		default:
			err = send(&lockstepv1.FollowResponse{Body: &lockstepv1.FollowResponse_Response{Response: next}})
		}
		over = slices.ContainsFunc(events.GetEvents(), func(ev *lockstepv1.Event) bool {
			return ev.GetKind() == lockstepv1.EventKind_EVENT_KIND_SESSION_DELETED
		})
	}
	return err
}

var errIdle = errors.New("no new session events")

// nextWithin is like Caller.NextEvent but returns errIdle after limit. A zero limit disables the timeout.
func nextWithin(ctx context.Context, from *serve.Caller, limit time.Duration) (*lockstepv1.NodeFrame, error) {
	if limit == 0 {
		return from.NextEvent(ctx)
	}
	ctx, cancel := context.WithTimeoutCause(ctx, limit, errIdle)
	defer cancel()
	return from.NextEvent(ctx)
}

// indexOf returns the index of the log entry that produced a session frame.
func indexOf(f *lockstepv1.NodeFrame) uint64 {
	if events := f.GetSessionEvents(); events != nil {
		return events.GetEvents()[0].GetPosition().GetIndex()
	}
	m := f.ProtoReflect()
	body := m.Get(m.WhichOneof(m.Descriptor().Oneofs().ByName("body"))).Message().Interface()
	return body.(interface{ GetPosition() *lockstepv1.Position }).GetPosition().GetIndex() // all engine responses have a position
}
