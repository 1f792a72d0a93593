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

type recordingSink struct {
	frameSink
	frames []string
}

func (s *recordingSink) TryEnqueueMessage(m proto.Message) error {
	f := m.(*lockstepv1.NodeFrame)
	description := fmt.Sprintf("answer to %d with ID %d", f.GetSequence(), f.GetId())
	switch events := f.GetSessionEvents(); {
	case f.GetSessionState() != nil:
		description = "state"
	case events.GetInterrupted():
		description = "interrupted"
	case events != nil:
		description = "events"
		for _, e := range events.GetEvents() {
			description += fmt.Sprint(" ", e.GetPosition().GetOrdinal())
		}
	}
	s.frames = append(s.frames, description)
	return nil
}

func (s *recordingSink) PendingBytes() int { return 0 }

// pushFixture is a minimal server for testing pushes. Its callers bind session 1.
type pushFixture struct {
	*Server
	usage *fairshare.UsageTable
}

func newPushFixture() pushFixture {
	return pushFixture{&Server{
		sessionPusher: sessionEventPusher{subscribers: map[engine.SessionID]*sessionSubscriber{}},
	}, fairshare.New(fairshare.DefaultLimits(), neverOperator)}
}

func (p pushFixture) newSubscribedCaller() (*Caller, *recordingSink) {
	out := new(recordingSink)
	c := p.newCaller(&clientConn{usageAccount: p.usage.RefAccount("p")}, out)
	p.sessionPusher.subscribe(1, c)
	return c, out
}

// applyEntry applies an entry in which all commands succeed and all events belong to session 1.
func (p pushFixture) applyEntry(commands []engine.Command, events ...engine.Event) {
	a := new(replica.AppliedEntry)
	a.Entry.Commands, a.Outcome.Events = commands, events
	for range commands {
		a.Outcome.Results = append(a.Outcome.Results, &engine.Done{})
	}
	for i := range events {
		events[i].Session, events[i].Position.Ordinal = 1, uint32(i+1)
	}
	p.sessionPusher.pushAppliedEntry(a)
}

func newAcquireCommand(session engine.SessionID, sequence uint64) engine.Command {
	return &engine.Acquire{Request: engine.Request{Session: session, Sequence: sequence}}
}

func (c *Caller) newInFlightRequest(id uint64, command engine.Command) *request {
	req := &request{Caller: c, id: id, command: command}
	req.registerInFlight()
	return req
}

func newGrantBrokenEvent(command uint32) engine.Event {
	return engine.Event{Kind: engine.EventGrantEnded, Reason: engine.EndBroken, Command: command}
}

func TestResponsesAndEventsInLogOrder(t *testing.T) {
	p := newPushFixture()
	c, out := p.newSubscribedCaller()
	first, second := c.newInFlightRequest(11, newAcquireCommand(1, 1)), c.newInFlightRequest(12, newAcquireCommand(1, 2))
	p.applyEntry([]engine.Command{first.command, newAcquireCommand(2, 1), second.command, &engine.ExpireSession{}},
		newGrantBrokenEvent(0), newGrantBrokenEvent(1), newGrantBrokenEvent(2),
		engine.Event{Kind: engine.EventWaitEnded, Reason: engine.EndDeadlock, Command: 3, Sequence: 2}, newGrantBrokenEvent(4))
	first.OnResult(&engine.Done{})
	second.OnFailure(errLeadershipLost)
	assert.Equal(t, []string{"events 1 2", "answer to 1 with ID 11", "events 3", "answer to 2 with ID 12", "events 5"}, out.frames)
	assert.Empty(t, c.responseSequencer.inFlightCommands)
}

func TestResponseGoesToLatestSubscriber(t *testing.T) {
	p := newPushFixture()
	old, oldOut := p.newSubscribedCaller()
	late := old.newInFlightRequest(11, newAcquireCommand(1, 1))
	_, out := p.newSubscribedCaller()
	p.applyEntry([]engine.Command{late.command})
	late.OnResult(&engine.Done{})
	assert.Equal(t, []string{"answer to 1 with ID 0"}, out.frames)
	assert.Equal(t, "answer to 0 with ID 11", oldOut.frames[len(oldOut.frames)-1], "it is no part of a sequence there")
	assert.Empty(t, old.responseSequencer.inFlightCommands)
}

func TestStreamIsNotifiedOfMissedEvents(t *testing.T) {
	p := newPushFixture()
	c, first := p.newSubscribedCaller()
	p.sessionPusher.subscribe(1, c)
	assert.Empty(t, first.frames, "the same stream binds again")
	_, second := p.newSubscribedCaller()
	assert.EqualValues(t, 1, p.usage.Usage(fairshare.ResourceSessionBindings).Used)
	p.applyEntry(nil, newGrantBrokenEvent(0))
	p.sessionPusher.interruptAllSubscribers()
	p.applyEntry(nil, newGrantBrokenEvent(0))
	assert.Equal(t, []string{"interrupted"}, first.frames)
	assert.Equal(t, []string{"events 1", "interrupted"}, second.frames)
	assert.Zero(t, p.usage.Usage(fairshare.ResourceSessionBindings).Used)
}

func TestSessionStateIsSentBeforeBufferedFrames(t *testing.T) {
	p := newPushFixture()
	c, out := p.newSubscribedCaller()
	c.startBuffering()
	p.applyEntry(nil, newGrantBrokenEvent(0))
	p.applyEntry([]engine.Command{newAcquireCommand(1, 1)})
	assert.Empty(t, out.frames)
	c.sendFrame(&lockstepv1.NodeFrame{Body: &lockstepv1.NodeFrame_SessionState{SessionState: &lockstepv1.SessionState{}}})
	c.flushBuffered(t.Context())
	p.applyEntry(nil, newGrantBrokenEvent(0))
	assert.Equal(t, []string{"state", "events 1", "answer to 1 with ID 0", "events 1"}, out.frames)
}

// A session state can exceed the send buffer. The frames after it must not cause a disconnect.
func TestEventsAfterOversizedSessionStateDoNotDisconnect(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPushFixture()
		p.clocks.Mono, p.logger = clockwork.NewRealClock(), slog.New(slog.DiscardHandler)
		in, out := io.Pipe()
		c := p.newCaller(&clientConn{usageAccount: p.usage.RefAccount("p")}, writerSink{transport.NewFrameWriter(out, maxUnsentBytes)})
		defer c.frameSink.disconnect(io.ErrClosedPipe)
		defer in.Close()
		p.sessionPusher.subscribe(1, c)
		p.applyEntry(nil, newGrantBrokenEvent(0))
		synctest.Wait() // the writer is busy with this event
		c.startBuffering()
		p.applyEntry(nil, newGrantBrokenEvent(0))
		require.NoError(t, c.frameSink.TryEnqueue(make([]byte, maxUnsentBytes)))
		p.clocks.Mono.AfterFunc(sendBufferSpaceTimeout/2, func() { _, _ = io.Copy(io.Discard, in) })
		c.flushBuffered(t.Context())
		require.NoError(t, c.frameSink.Err())
	})
}

// A client can fetch session states whose combined size exceeds the send buffer, even over a slow link.
func TestSessionStatesWaitForSendBufferSpace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPushFixture()
		p.clocks.Mono, p.logger = clockwork.NewRealClock(), slog.New(slog.DiscardHandler)
		in, out := io.Pipe()
		c := p.newCaller(&clientConn{usageAccount: p.usage.RefAccount("p")}, writerSink{transport.NewFrameWriter(out, maxUnsentBytes)})
		defer c.frameSink.disconnect(io.ErrClosedPipe)
		defer in.Close()
		p.clocks.Mono.AfterFunc(time.Second, func() { _, _ = io.Copy(io.Discard, in) })
		var errs []error
		state := &requestSpec{handler: func(*request) { errs = append(errs, c.frameSink.TryEnqueue(make([]byte, maxUnsentBytes))) }}
		for range 3 {
			req := &request{Caller: c, ctx: t.Context(), spec: state}
			req.respondWithSessionState(costSessionState, 0)
		}
		require.Equal(t, []error{nil, nil, nil}, errs)
	})
}
