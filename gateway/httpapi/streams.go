package httpapi

import (
	"context"
	"errors"
	"slices"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/serve"
)

// sender sends the next message of a stream.
type sender func(proto.Message) error

// stream gives each stream a caller of its own, so that a watch outlives the leader that serves other requests of the connection.
func (c *call) stream(ctx context.Context, request proto.Message, send sender) (err error) {
	own, err := c.visit.admit(c.peer)
	if err != nil {
		return err
	}
	defer func() {
		if own.Close(); errors.Is(err, serve.ErrEnded) {
			if again, revoked := c.visit.admit(c.peer); revoked != nil {
				err = revoked
			} else {
				again.Close()
			}
		}
	}()
	switch m := request.(type) {
	case *lockstepv1.StartWatch:
		m.Watch = max(m.GetWatch(), 1) // the stream has only one
		return c.visit.node.Watch(ctx, own, m, func(_ context.Context, f *lockstepv1.WatchFrame) error { return send(f) })
	case *lockstepv1.FollowRequest:
		if err := c.nameSessions(m); err != nil {
			return err
		}
		return follow(ctx, own, c.sessions[0], send)
	case *lockstepv1.BackupRequest:
		if _, err := own.Backup(send, func() { c.out.finishBy(c.visit.clock.Now()) }); err != nil {
			return err
		}
		return send(&lockstepv1.BackupFrame{Body: &lockstepv1.BackupFrame_Done{Done: true}})
	default:
		panic("no code serves the stream of " + proto.MessageName(m))
	}
}

// Write sends a part of a backup.
func (send sender) Write(p []byte) (n int, err error) {
	for part := range slices.Chunk(p, maxBody) {
		if err := send(&lockstepv1.BackupFrame{Body: &lockstepv1.BackupFrame_Data{Data: part}}); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

// follow sends the state of a session and the events after it, until the session is gone or taken over.
func follow(ctx context.Context, own *serve.Caller, s session, send sender) error {
	if _, err := handle(ctx, own, s.binding(false /* withoutEvents */)); err != nil {
		return err
	}
	answer, err := handle(ctx, own, frameOf(&lockstepv1.GetSession{Session: s.id}))
	if err != nil {
		return err
	}
	state := answer.GetSessionState()
	err = send(&lockstepv1.FollowResponse{Body: &lockstepv1.FollowResponse_SessionState{SessionState: state}})
	for over := false; err == nil && !over; {
		var next *lockstepv1.SessionEvents
		next, err = own.Next(ctx)
		if err != nil {
			return err
		}
		if next.GetInterrupted() {
			return errors.New("another stream follows the session")
		}
		over = slices.ContainsFunc(next.GetEvents(), func(ev *lockstepv1.Event) bool {
			return ev.GetKind() == lockstepv1.EventKind_EVENT_KIND_SESSION_GONE || ev.GetKind() == lockstepv1.EventKind_EVENT_KIND_SESSION_TAKEN_OVER
		})
		if next.GetEvents()[0].GetPosition().GetIndex() > state.GetPosition().GetIndex() { // they are all of one entry
			err = send(&lockstepv1.FollowResponse{Body: &lockstepv1.FollowResponse_SessionEvents{SessionEvents: next}})
		}
	}
	return err
}
