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

// stream serves a streaming method. Each stream has a dedicated caller, so that a watch survives a change of leader, which ends
// the connection's shared caller.
func (c *call) stream(ctx context.Context, request proto.Message, send sender) (err error) {
	dedicated, err := c.conn.admit(c.peer)
	if err != nil {
		return err
	}
	defer func() {
		dedicated.Close()
		if errors.Is(err, serve.ErrEnded) { // admitting again reveals why, for example a revocation
			if again, revoked := c.conn.admit(c.peer); revoked != nil {
				err = revoked
			} else {
				again.Close()
			}
		}
	}()
	switch m := request.(type) {
	case *lockstepv1.StartWatch:
		m.Watch = max(m.GetWatch(), 1) // the stream carries only one watch, so its ID is optional
		return c.conn.node.Watch(ctx, dedicated, m, func(_ context.Context, f *lockstepv1.WatchFrame) error { return send(f) })
	case *lockstepv1.FollowRequest:
		if err := c.parseSessions(m); err != nil {
			return err
		}
		return follow(ctx, dedicated, c.sessions[0], send)
	case *lockstepv1.BackupRequest:
		if _, err := dedicated.Backup(send, func() { c.out.setDeadline(c.conn.clock.Now()) }); err != nil {
			return err
		}
		return send(&lockstepv1.BackupFrame{Body: &lockstepv1.BackupFrame_Done{Done: true}})
	default:
		panic("no handler for the streaming method " + proto.MessageName(m))
	}
}

// Write implements io.Writer for a backup.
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
func follow(ctx context.Context, dedicated *serve.Caller, s session, send sender) error {
	if _, err := handle(ctx, dedicated, s.binding(false /* withoutEvents */)); err != nil {
		return err
	}
	answer, err := handle(ctx, dedicated, frameOf(&lockstepv1.GetSession{Session: s.id}))
	if err != nil {
		return err
	}
	state := answer.GetSessionState()
	err = send(&lockstepv1.FollowResponse{Body: &lockstepv1.FollowResponse_SessionState{SessionState: state}})
	for over := false; err == nil && !over; {
		var next *lockstepv1.SessionEvents
		next, err = dedicated.Next(ctx)
		if err != nil {
			return err
		}
		if next.GetInterrupted() {
			return errors.New("another stream is following the session")
		}
		over = slices.ContainsFunc(next.GetEvents(), func(ev *lockstepv1.Event) bool {
			return ev.GetKind() == lockstepv1.EventKind_EVENT_KIND_SESSION_GONE || ev.GetKind() == lockstepv1.EventKind_EVENT_KIND_SESSION_TAKEN_OVER
		})
		if next.GetEvents()[0].GetPosition().GetIndex() > state.GetPosition().GetIndex() { // all these events come from one log entry
			err = send(&lockstepv1.FollowResponse{Body: &lockstepv1.FollowResponse_SessionEvents{SessionEvents: next}})
		}
	}
	return err
}
