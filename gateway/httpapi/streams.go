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

type streamSendFunc func(proto.Message) error

// serveStream serves a streaming method. Each stream gets a dedicated caller so that watches survive leader
// changes, which close the connection's shared caller.
func (c *apiCall) serveStream(ctx context.Context, request proto.Message, send streamSendFunc) (err error) {
	dedicated, err := c.conn.admitCaller(c.peer)
	if err != nil {
		return err
	}
	defer func() {
		dedicated.Close()
		if errors.Is(err, serve.ErrCallerClosed) { // re-admit to find the cause, such as revoked credentials
			if again, revoked := c.conn.admitCaller(c.peer); revoked != nil {
				err = revoked
			} else {
				again.Close()
			}
		}
	}()
	c.writer.Header().Set("X-Accel-Buffering", "no") // disable response buffering in nginx
	switch m := request.(type) {
	case *lockstepv1.WatchSet:
		for _, start := range m.GetWatches() {
			start.Watch = max(start.GetWatch(), 1) // a single watch needs no ID
		}
		if err := watch.CheckWatchSet(m); err != nil {
			return invalidf("%v", err)
		}
		return c.conn.node.Watch(ctx, dedicated, m, func(_ context.Context, f *lockstepv1.WatchFrame) error { return send(f) })
	case *lockstepv1.FollowRequest:
		if err := c.parseSessionHeaders(m); err != nil {
			return err
		}
		return c.streamSessionEvents(ctx, dedicated, time.Duration(m.GetKeepaliveMs())*time.Millisecond, send)
	case *lockstepv1.BackupRequest:
		abort := func() { c.writer.setDeadline(c.conn.clock.Now()) }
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
func (send streamSendFunc) Write(p []byte) (n int, err error) {
	for part := range slices.Chunk(p, maxBodyBytes) {
		if err := send(&lockstepv1.BackupFrame{Body: &lockstepv1.BackupFrame_Data{Data: part}}); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}
