package httpapi

import (
	"context"
	"errors"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/watch"
	"lockstep/nodes/serve"
)

// sender sends the next message of a stream.
type sender func(proto.Message) error

// stream serves a streaming method. Each stream gets a dedicated caller so that watches survive leader
// changes, which close the connection's shared caller.
func (c *call) stream(ctx context.Context, request proto.Message, send sender) (err error) {
	dedicated, err := c.conn.admit(c.peer)
	if err != nil {
		return err
	}
	defer func() {
		dedicated.Close()
		if errors.Is(err, serve.ErrCallerClosed) { // re-admit to find the cause, such as revoked credentials
			if again, revoked := c.conn.admit(c.peer); revoked != nil {
				err = revoked
			} else {
				again.Close()
			}
		}
	}()
	c.out.Header().Set("X-Accel-Buffering", "no") // disable response buffering in nginx
	switch m := request.(type) {
	case *lockstepv1.WatchSet:
		for _, start := range m.GetWatches() {
			start.Watch = max(start.GetWatch(), 1) // a single watch needs no ID
		}
		if err := watch.CheckWatchSet(m); err != nil {
			return invalid("%v", err)
		}
		return c.conn.node.Watch(ctx, dedicated, m, func(_ context.Context, f *lockstepv1.WatchFrame) error { return send(f) })
	case *lockstepv1.FollowRequest:
		if err := c.parseSessions(m); err != nil {
			return err
		}
		return c.follow(ctx, dedicated, time.Duration(m.GetKeepaliveMs())*time.Millisecond, send)
	case *lockstepv1.BackupRequest:
		abort := func() { c.out.setDeadline(c.conn.clock.Now()) }
		if m.GetBugReport() {
			err = dedicated.WriteBugReport(send, abort)
		} else {
			_, err = dedicated.Backup(send, abort)
		}
		if err != nil {
			return err
		}
		return send(&lockstepv1.BackupFrame{Body: &lockstepv1.BackupFrame_Done{Done: true}})
	default:
		panic("no handler for the streaming method " + proto.MessageName(m))
	}
}

// Write implements io.Writer by sending p as a sequence of backup frames.
func (send sender) Write(p []byte) (n int, err error) {
	for part := range slices.Chunk(p, maxBody) {
		if err := send(&lockstepv1.BackupFrame{Body: &lockstepv1.BackupFrame_Data{Data: part}}); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}
