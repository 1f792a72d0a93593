package serve

import (
	"fmt"
	"io"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/group/replica"
	"lockstep/transport"
)

// tape is a sink that records a description of each frame.
type tape struct {
	sink
	frames []string
}

func (o *tape) TryEnqueueMessage(m proto.Message) error {
	f := m.(*lockstepv1.NodeFrame)
	says := fmt.Sprintf("answer to %d with ID %d", f.GetSequence(), f.GetId())
	switch events := f.GetSessionEvents(); {
	case f.GetSessionState() != nil:
		says = "state"
	case events.GetInterrupted():
		says = "interrupted"
	case events != nil:
		says = "events"
		for _, e := range events.GetEvents() {
			says += fmt.Sprint(" ", e.GetPosition().GetOrdinal())
		}
	}
	o.frames = append(o.frames, says)
	return nil
}

func (o *tape) Pending() int { return 0 }

// pushing is a minimal server for testing pushes. Its callers bind session 1.
type pushing struct {
	*Server
	shares *fairshare.Table
}

func newPushing() pushing {
	return pushing{&Server{pushes: pushes{receivers: map[engine.SessionID]*receiver{}}}, fairshare.New(fairshare.DefaultLimits(), nobody)}
}

func (p pushing) bind() (*Caller, *tape) {
	out := new(tape)
	c := p.newCaller(&conn{account: p.shares.Enter("p")}, out)
	p.pushes.add(1, c)
	return c, out
}

// entry applies an entry in which all commands succeed and all events belong to session 1.
func (p pushing) entry(commands []engine.Command, events ...engine.Event) {
	a := new(replica.Applied)
	a.Entry.Commands, a.Outcome.Events = commands, events
	for range commands {
		a.Outcome.Results = append(a.Outcome.Results, &engine.Done{})
	}
	for i := range events {
		events[i].Session, events[i].Position.Ordinal = 1, uint32(i+1)
	}
	p.pushes.applied(a)
}

func numbered(session engine.SessionID, sequence uint64) engine.Command {
	return &engine.Acquire{Request: engine.Request{Session: session, Sequence: sequence}}
}

func (c *Caller) sends(id uint64, command engine.Command) *request {
	q := &request{Caller: c, id: id, command: command}
	q.expect()
	return q
}

func brokenBy(command uint32) engine.Event {
	return engine.Event{Kind: engine.EventGrantEnded, Reason: engine.EndBroken, Command: command}
}

func TestResponsesAndEventsInLogOrder(t *testing.T) {
	p := newPushing()
	c, out := p.bind()
	first, second := c.sends(11, numbered(1, 1)), c.sends(12, numbered(1, 2))
	p.entry([]engine.Command{first.command, numbered(2, 1), second.command, &engine.ExpireSession{}},
		brokenBy(0), brokenBy(1), brokenBy(2),
		engine.Event{Kind: engine.EventWaitEnded, Reason: engine.EndDeadlock, Command: 3, Sequence: 2}, brokenBy(4))
	first.Decided(&engine.Done{})
	second.Failed(errLeadershipOver)
	assert.Equal(t, []string{"events 1 2", "answer to 1 with ID 11", "events 3", "answer to 2 with ID 12", "events 5"}, out.frames)
	assert.Empty(t, c.order.inFlight)
}

func TestResponseFollowsSession(t *testing.T) {
	p := newPushing()
	old, oldOut := p.bind()
	late := old.sends(11, numbered(1, 1))
	_, out := p.bind()
	p.entry([]engine.Command{late.command})
	late.Decided(&engine.Done{})
	assert.Equal(t, []string{"answer to 1 with ID 0"}, out.frames)
	assert.Equal(t, "answer to 0 with ID 11", oldOut.frames[len(oldOut.frames)-1], "it is no part of a sequence there")
	assert.Empty(t, old.order.inFlight)
}

func TestStreamNotifiedOfGap(t *testing.T) {
	p := newPushing()
	c, first := p.bind()
	p.pushes.add(1, c)
	assert.Empty(t, first.frames, "the same stream binds again")
	_, second := p.bind()
	assert.EqualValues(t, 1, p.shares.Usage(fairshare.Bindings).Used)
	p.entry(nil, brokenBy(0))
	p.pushes.interruptAll()
	p.entry(nil, brokenBy(0))
	assert.Equal(t, []string{"interrupted"}, first.frames)
	assert.Equal(t, []string{"events 1", "interrupted"}, second.frames)
	assert.Zero(t, p.shares.Usage(fairshare.Bindings).Used)
}

func TestStateIsSentInOrder(t *testing.T) {
	p := newPushing()
	c, out := p.bind()
	c.startBuffering()
	p.entry(nil, brokenBy(0))
	p.entry([]engine.Command{numbered(1, 1)})
	assert.Empty(t, out.frames)
	c.send(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionState{SessionState: &lockstepv1.SessionState{}}})
	c.flushBuffered(t.Context())
	p.entry(nil, brokenBy(0))
	assert.Equal(t, []string{"state", "events 1", "answer to 1 with ID 0", "events 1"}, out.frames)
}

// A session state can exceed the send buffer. The frames after it must not cause a disconnect.
func TestEventsFollowAStateThatFillsTheOutlet(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPushing()
		p.clocks.Mono, p.logger = clockwork.NewRealClock(), slog.New(slog.DiscardHandler)
		in, out := io.Pipe()
		c := p.newCaller(&conn{account: p.shares.Enter("p")}, piped{transport.NewFrameWriter(out, maxUnsentBytes)})
		defer c.out.end(io.ErrClosedPipe)
		defer in.Close()
		p.pushes.add(1, c)
		p.entry(nil, brokenBy(0))
		synctest.Wait() // the writer is busy with this event
		c.startBuffering()
		p.entry(nil, brokenBy(0))
		require.NoError(t, c.out.TryEnqueue(make([]byte, maxUnsentBytes)))
		p.clocks.Mono.AfterFunc(flushTimeout/2, func() { _, _ = io.Copy(io.Discard, in) })
		c.flushBuffered(t.Context())
		require.NoError(t, c.out.Err())
	})
}

// A client can fetch session states whose combined size exceeds the send buffer, even over a slow link.
func TestStatesWaitForSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPushing()
		p.clocks.Mono, p.logger = clockwork.NewRealClock(), slog.New(slog.DiscardHandler)
		in, out := io.Pipe()
		c := p.newCaller(&conn{account: p.shares.Enter("p")}, piped{transport.NewFrameWriter(out, maxUnsentBytes)})
		defer c.out.end(io.ErrClosedPipe)
		defer in.Close()
		p.clocks.Mono.AfterFunc(time.Second, func() { _, _ = io.Copy(io.Discard, in) })
		var errs []error
		state := &row{response: func(*request) { errs = append(errs, c.out.TryEnqueue(make([]byte, maxUnsentBytes))) }}
		for range 3 {
			q := &request{Caller: c, ctx: t.Context(), row: state}
			q.respondWithState(bySession, 0)
		}
		require.Equal(t, []error{nil, nil, nil}, errs)
	})
}
