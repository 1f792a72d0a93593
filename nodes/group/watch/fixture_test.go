package watch_test

import (
	"bytes"
	"context"
	"io"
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

// client is the client's end of a watch stream.
type client struct {
	t      *testing.T
	toNode *io.PipeWriter
	frames chan *lockstepv1.WatchFrame
	done   chan struct{}
	// stall blocks the node's writes while it is locked.
	stall sync.Mutex
	// written counts the bytes written by the node. If quiet is set, they are discarded.
	written atomic.Int64
	quiet   atomic.Bool
	// held, if not nil, blocks the node's writes until it is closed.
	held chan struct{}

	mu            sync.Mutex
	closed, reset bool
}

func (c *client) Write(p []byte) (int, error) {
	if c.held != nil {
		<-c.held
	}
	c.stall.Lock()
	defer c.stall.Unlock()
	c.written.Add(int64(len(p)))
	if c.quiet.Load() {
		return len(p), nil
	}
	frames := transport.NewFrameReader(bytes.NewReader(p), transport.MaxFrame)
	for {
		f := new(lockstepv1.WatchFrame)
		if err := transport.ReadMessage(frames, f); err != nil {
			return len(p), nil
		}
		c.frames <- f
	}
}

func (c *client) CloseWrite() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	return nil
}

func (c *client) Reset() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.reset = true
	c.toNode.Close()
}

func (c *client) SetWriteDeadline(time.Time) error { return nil }

// state is a fake replica that provides initial snapshots for watches.
type state struct {
	mu     sync.Mutex
	engine *engine.Engine
	hub    *watch.Hub
	index  uint64
}

func (s *state) Locked(f func(e *engine.Engine)) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f(s.engine)
}

// apply runs commands through a real engine.
func (s *state) apply(commands ...engine.Command) engine.ApplyResult {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.index++
	entry := engine.Entry{Index: s.index, Term: 1, Batch: engine.Batch{Time: engine.LogTime(s.index), Commands: commands}}
	applied := &replica.Applied{Entry: entry, Outcome: s.engine.Apply(entry)}
	s.hub.Applied(s.engine, applied)
	return applied.Outcome
}

// last returns the ID of the most recently opened session.
func (s *state) last() (id engine.SessionID) {
	s.Locked(func(e *engine.Engine) {
		for info := range e.Sessions(0) {
			id = info.ID
		}
	})
	return id
}

func newState(hub *watch.Hub) *state {
	return &state{engine: engine.New(engine.DefaultConfig(1)), hub: hub}
}

func connect(t *testing.T, hub *watch.Hub, source watch.Source, clock clockwork.Clock) *client {
	t.Helper()
	return connectAs(t, hub, watch.Deps{
		Operator: func() bool { return false }, Recovered: func() bool { return true },
		Source: source, Clock: clock, Node: "n1", ACL: func() *authz.ACL { return nil },
	})
}

func connectAs(t *testing.T, hub *watch.Hub, deps watch.Deps) *client {
	t.Helper()
	fromClient, toNode := io.Pipe()
	c := &client{t: t, toNode: toNode, frames: make(chan *lockstepv1.WatchFrame, 4096), done: make(chan struct{})}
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

func (c *client) start(s *lockstepv1.StartWatch) {
	c.send(&lockstepv1.WatchRequest{Body: &lockstepv1.WatchRequest_Start{Start: s}})
}

func (c *client) send(r *lockstepv1.WatchRequest) {
	c.t.Helper()
	frame, err := transport.AppendMessage(nil, r)
	require.NoError(c.t, err)
	_, err = c.toNode.Write(frame)
	require.NoError(c.t, err)
}

func (c *client) next() *lockstepv1.WatchFrame {
	c.t.Helper()
	select {
	case f := <-c.frames:
		return f
	case <-clockwork.NewRealClock().After(10 * time.Second):
		c.t.Fatal("no frame")
		return nil
	}
}

func (c *client) started(id uint64) engine.Position {
	c.t.Helper()
	f := c.next()
	require.Equal(c.t, id, f.GetWatch())
	require.NotNil(c.t, f.GetStarted(), "%v", f)
	p := f.GetStarted().GetPosition()
	return engine.Position{Index: p.GetIndex(), Ordinal: p.GetOrdinal()}
}

// events reads n events for the given watch.
func (c *client) events(id uint64, n int) []string {
	c.t.Helper()
	var got []string
	for len(got) < n {
		f := c.next()
		require.Equal(c.t, id, f.GetWatch())
		require.NotNil(c.t, f.GetEvents(), "%v", f)
		for _, e := range f.GetEvents().GetEvents() {
			got = append(got, e.GetPath())
		}
	}
	return got
}

func (c *client) ended(id uint64) *lockstepv1.WatchEnded {
	c.t.Helper()
	f := c.next()
	require.Equal(c.t, id, f.GetWatch())
	require.NotNil(c.t, f.GetEnded(), "%v", f)
	return f.GetEnded()
}
