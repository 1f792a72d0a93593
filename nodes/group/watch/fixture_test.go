package watch_test

import (
	"bytes"
	"context"
	"io"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/engine/authz"
	"lockstep/nodes/group/replica"
	"lockstep/nodes/group/watch"
	"lockstep/transport"
)

type fakeClient struct {
	t      *testing.T
	toNode *io.PipeWriter
	frames chan *lockstepv1.WatchFrame
	done   chan struct{}
	// writeStallMu blocks the node's writes while it is locked.
	writeStallMu sync.Mutex
	// bytesWritten counts the bytes written by the node. If discardsWrites is set, they are discarded.
	bytesWritten   atomic.Int64
	discardsWrites atomic.Bool
	// failsNextWrite makes one write time out.
	failsNextWrite atomic.Bool
	// unblockWritesCh, if not nil, blocks the node's writes until it is closed.
	unblockWritesCh chan struct{}

	mu               sync.Mutex
	closed, wasReset bool
}

func (c *fakeClient) Write(p []byte) (int, error) {
	if c.unblockWritesCh != nil {
		<-c.unblockWritesCh
	}
	c.writeStallMu.Lock()
	defer c.writeStallMu.Unlock()
	if c.failsNextWrite.Swap(false) {
		return 0, os.ErrDeadlineExceeded
	}
	c.bytesWritten.Add(int64(len(p)))
	if c.discardsWrites.Load() {
		return len(p), nil
	}
	frames := transport.NewFrameReader(bytes.NewReader(p), transport.MaxFrameSize)
	for {
		f := new(lockstepv1.WatchFrame)
		if err := transport.ReadMessage(frames, f); err != nil {
			return len(p), nil
		}
		c.frames <- f
	}
}

func (c *fakeClient) CloseWrite() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	return nil
}

func (c *fakeClient) Reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.wasReset = true
	c.toNode.Close()
}

func (c *fakeClient) SetWriteDeadline(time.Time) error { return nil }

type fakeReplica struct {
	mu     sync.Mutex
	engine *engine.Engine
	hub    *watch.Hub
	index  uint64
}

func (r *fakeReplica) WithLock(f func(e *engine.Engine)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(r.engine)
}

// apply runs commands through a real engine.
func (r *fakeReplica) apply(commands ...engine.Command) engine.ApplyResult {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.index++
	entry := engine.Entry{Index: r.index, Term: 1, Batch: engine.Batch{Time: engine.LogTime(r.index), Commands: commands}}
	applied := &replica.AppliedEntry{Entry: entry, Outcome: r.engine.Apply(entry)}
	r.hub.OnApply(r.engine, applied)
	return applied.Outcome
}

func (r *fakeReplica) lastSessionID() (id engine.SessionID) {
	r.WithLock(func(e *engine.Engine) {
		for info := range e.Sessions(0) {
			id = info.ID
		}
	})
	return id
}

func newFakeReplica(hub *watch.Hub) *fakeReplica {
	return &fakeReplica{engine: engine.New(engine.DefaultConfig(1)), hub: hub}
}

func connect(t *testing.T, hub *watch.Hub, source watch.StateSource, clock clockwork.Clock) *fakeClient {
	t.Helper()
	return connectWithDeps(t, hub, watch.Deps{
		IsOperator: func() bool { return false }, HasReplayedLog: func() bool { return true },
		StateSource: source, Clock: clock, Node: "n1", ACL: func() *authz.ACL { return nil },
	})
}

func connectWithDeps(t *testing.T, hub *watch.Hub, deps watch.Deps) *fakeClient {
	t.Helper()
	fromClient, toNode := io.Pipe()
	c := &fakeClient{t: t, toNode: toNode, frames: make(chan *lockstepv1.WatchFrame, 4096), done: make(chan struct{})}
	go func() {
		defer close(c.done)
		hub.Serve(context.Background(), deps, c, transport.NewFrameReader(fromClient, 1<<20))
	}()
	t.Cleanup(func() {
		c.toNode.Close()
		<-c.done
	})
	return c
}

func (c *fakeClient) startWatch(s *lockstepv1.StartWatch) {
	c.sendRequest(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Start{Start: s}})
}

func (c *fakeClient) sendRequest(r *lockstepv1.WatchRequest) {
	c.t.Helper()
	frame, err := transport.AppendMessage(nil, r)
	require.NoError(c.t, err)
	_, err = c.toNode.Write(frame)
	require.NoError(c.t, err)
}

func (c *fakeClient) nextFrame() *lockstepv1.WatchFrame {
	c.t.Helper()
	select {
	case f := <-c.frames:
		return f
	case <-clockwork.NewRealClock().After(10 * time.Second):
		c.t.Fatal("no frame")
		return nil
	}
}

func (c *fakeClient) requireStarted(id uint64) engine.Position {
	c.t.Helper()
	f := c.nextFrame()
	require.Equal(c.t, id, f.GetWatch())
	require.NotNil(c.t, f.GetStarted(), "%v", f)
	p := f.GetStarted().GetPosition()
	return engine.Position{Index: p.GetIndex(), Ordinal: p.GetOrdinal()}
}

func (c *fakeClient) readEventPaths(id uint64, n int) []string {
	c.t.Helper()
	var got []string
	for len(got) < n {
		f := c.nextFrame()
		require.Equal(c.t, id, f.GetWatch())
		require.NotNil(c.t, f.GetEvents(), "%v", f)
		for _, e := range f.GetEvents().GetEvents() {
			got = append(got, e.GetPath())
		}
	}
	return got
}

func (c *fakeClient) requireEnded(id uint64) *lockstepv1.WatchEnded {
	c.t.Helper()
	f := c.nextFrame()
	require.Equal(c.t, id, f.GetWatch())
	require.NotNil(c.t, f.GetEnded(), "%v", f)
	return f.GetEnded()
}
