package serve

import (
	"context"
	"errors"
	"io"
	"sync"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/engine"
	"lockstep/internal/probe"
	"lockstep/nodes/group/leadership"
	"lockstep/nodes/group/lease"
	"lockstep/nodes/group/propose"
	"lockstep/nodes/peers"
	"lockstep/nodes/share"
	"lockstep/nodes/wire"
	"lockstep/transport"
)

// opsStream is one stream of requests and replies.
type opsStream struct {
	server *Server
	ctx    context.Context
	conn   *conn
	stream transport.Stream
	out    *transport.FrameWriter
	hello  *lockstepv1.Hello
	relay  *relay // to the leader; nil until needed
	// These are touched by the reading goroutine only. pause is how long it rests before it reads on, because the
	// client has sent more than it may.
	// ignored counts the refusals since the last request that was not refused for this reason.
	led     bool
	pause   time.Duration
	ignored int
	// reads holds one element for each pending read. answering is held while a large reply is
	// prepared.
	reads     chan struct{}
	answering sync.Mutex
	// pushed holds the sessions whose events go to this stream. ended is set when the stream has
	// ended. pushes.mu guards both.
	pushed map[engine.SessionID]struct{}
	ended  bool
}

// serveOps reads requests until the stream ends.
func (s *Server) serveOps(ctx context.Context, in *peers.Inbound) {
	c := s.enter(ctx, in)
	defer s.conns.leave(c)
	ctx, gone := context.WithCancel(ctx)
	defer gone() // drops this stream's commands that are still queued
	o := &opsStream{
		server: s, ctx: ctx, conn: c, stream: in.Stream, hello: in.Hello,
		out: transport.NewCountedWriter(patient{in.Stream, s.clocks.Mono}, answerBytes, unread(c.account)), pushed: map[engine.SessionID]struct{}{},
		reads: make(chan struct{}, maxReads),
	}
	err := o.read(in.Frames)
	s.pushes.remove(o)
	s.unlead(o)
	if o.relay != nil {
		o.relay.close()
	}
	if errors.Is(err, io.EOF) || errors.Is(err, transport.ErrMalformed) || errors.Is(err, transport.ErrFrameTooLarge) || errors.As(err, new(*share.FullError)) {
		// The client has finished, or has sent a malformed frame. Deliver the remaining replies
		// before the stream ends.
		_ = o.out.Close(ctx) // the stream ends either way
		_ = in.Stream.CloseWrite()
		return
	}
	o.out.Fail(err)
	in.Stream.Reset()
}

// enter returns the client connection that a stream belongs to.
func (s *Server) enter(ctx context.Context, in *peers.Inbound) *conn {
	if in.Hello.GetKind() == lockstepv1.Hello_KIND_RELAY {
		return s.conns.enter(connKey{
			node: in.Hello.GetFromNode(), number: in.Hello.GetRelayedConnection(), principal: in.Hello.GetRelayedPrincipal(),
		}, in.Hello.GetRelayedAddress(), in.Account)
	}
	c := s.conns.enter(connKey{conn: in.Conn, principal: in.Peer.Principal}, in.Peer.Address, in.Account)
	context.AfterFunc(ctx, func() { s.conns.forget(c) })
	return c
}

func (o *opsStream) read(frames *transport.FrameReader) error {
	for {
		payload, err := frames.Read()
		if errors.Is(err, transport.ErrFrameTooLarge) {
			o.problem(0, invalid("a frame is too large: %v", err))
		}
		if full := new(share.FullError); errors.As(err, &full) {
			o.problem(0, exhausted(full))
			o.pause = pauseWithoutRoom
			o.rest()
		}
		if err != nil {
			return err
		}
		f := &lockstepv1.ClientFrame{}
		if err := transport.DecodeMessage(payload, f); err != nil {
			o.problem(0, invalid("a frame is no request: %v", err))
			return err
		}
		o.conn.count(0, o.server.clocks.Mono.Now())
		if !o.conn.relay {
			o.server.requests.Add(1)
		}
		if f.GetId() == 0 {
			o.problem(0, invalid("a request has id 0, which is for pushes"))
			continue
		}
		o.dispatch(f, payload)
		o.rest()
	}
}

// rest pauses if the client has sent more than it may. Refusals take time, too: without a pause, a client that ignores
// them could keep the node busy. The more streams of a principal pause, the longer each of them does, so that more
// streams do not mean more refusals. It never pauses for a relayed stream, because what the node does not read there
// would block its connection with the other node. It ends such a stream after many refusals.
func (o *opsStream) rest() {
	pause := o.pause
	o.pause = 0
	switch {
	case pause == 0:
		o.ignored = 0
		return
	case o.conn.relay:
		if o.ignored++; o.ignored == maxIgnored {
			o.check(errIgnoresRefusals)
		}
		return
	}
	pausing := o.conn.account.Pause(1)
	defer o.conn.account.Pause(-1)
	o.server.sleep(o.ctx, min(pause*time.Duration(pausing), longestPause))
}

// dispatch handles a request on this node or relays it to the leader.
func (o *opsStream) dispatch(f *lockstepv1.ClientFrame, payload []byte) {
	q, fine := o.examine(f, len(payload))
	if !fine {
		return
	}
	switch q.Kind {
	case wire.NodeRead:
		o.beside(f.GetId(), func() { o.server.status(o, f.GetId()) })
		return
	case wire.History:
		o.beside(f.GetId(), func() { o.history(f.GetId(), f.GetListHistory()) })
		return
	case wire.Listing:
		if q.Consistency != nil && q.Consistency.StaleNs != nil {
			o.beside(f.GetId(), func() { o.server.staleRead(o, f, time.Duration(q.Consistency.GetStaleNs())) })
			return
		}
	case wire.Nothing, wire.Mutation, wire.SessionRead, wire.Opening, wire.Binding, wire.Membership:
	}
	if t := o.server.leading(o.ctx); t != nil {
		if o.relay != nil {
			o.relay.close() // also ends this stream: sessions bound at another leader receive no events here
			return
		}
		o.server.lead(o)
		o.lead(t, q, f)
		return
	}
	o.forward(f.GetId(), payload)
}

// examine returns how a request is handled, or refuses it.
func (o *opsStream) examine(f *lockstepv1.ClientFrame, length int) (q wire.Request, fine bool) {
	defer o.survive(f.GetId())
	if refused := o.hasty(f, length); refused != nil { // invalid requests count, too
		o.problem(f.GetId(), refused)
		o.pause = pauseAfterRefusal
		return q, false
	}
	if q = wire.Of(f); q.Wrong != "" {
		o.problem(f.GetId(), invalid("%s", q.Wrong))
		return q, false
	}
	return q, true
}

// lead handles a request as the leader.
func (o *opsStream) lead(t *leadership.Leadership, q wire.Request, f *lockstepv1.ClientFrame) {
	command, fine := o.admit(t, q, f)
	if !fine {
		return
	}
	switch q.Kind {
	case wire.Opening, wire.Mutation:
		if f.GetSetAcl() != nil || f.GetRevoke().GetReason() != "" {
			o.beside(f.GetId(), func() { o.onceUnderstood(f, command, func() { _ = o.propose(t, f.GetId(), command) }) })
			return
		}
		if errors.Is(o.propose(t, f.GetId(), command), propose.ErrFull) {
			o.pause = pauseAfterRefusal
		}
	case wire.Binding:
		o.bind(t, f.GetId(), f.GetBindSession())
	case wire.SessionRead, wire.Listing:
		o.beside(f.GetId(), func() { o.linearizable(t, f) })
	case wire.Membership:
		o.beside(f.GetId(), func() { o.membership(t, f) })
	case wire.Nothing, wire.NodeRead, wire.History:
		// examine and dispatch have handled these.
	}
}

// admit refuses a request that its client may not make, or that is invalid in every state. Otherwise it returns the
// command for the log, or nil if the request changes nothing there.
func (o *opsStream) admit(t *leadership.Leadership, q wire.Request, f *lockstepv1.ClientFrame) (command engine.Command, fine bool) {
	defer o.survive(f.GetId())
	if refused := o.barred(q.Gate, f); refused != nil {
		o.noteIfForbidden(refused)
		o.send(wire.Answer(f.GetId(), refused))
		return nil, false
	}
	command = wire.Command(f, o.conn.key.principal)
	if c, opens := command.(*engine.OpenSession); opens && len(c.Outers) > 0 && o.server.replica.View().Level() < engine.LevelShares {
		c.Outers = nil // a member may run a version that cannot read them
	}
	if q.Kind == wire.Mutation || q.Kind == wire.SessionRead {
		id, incarnation := wire.SessionOf(f, command)
		if !o.conn.maySpeak(t, id, incarnation) {
			probe.Reached(probe.ServeNotBound)
			o.problem(f.GetId(), notBound(uint64(id)))
			return nil, false
		}
		o.conn.count(id, o.server.clocks.Mono.Now())
	}
	if command != nil {
		if refused := engine.Check(command, o.server.limits); refused != nil {
			o.send(wire.Answer(f.GetId(), refused))
			return nil, false
		}
	}
	return command, true
}

// propose submits a command to the leadership. It has reported the error to the client.
func (o *opsStream) propose(t *leadership.Leadership, id uint64, command engine.Command) (err error) {
	from := propose.Caller{Principal: o.conn.key.principal, Relay: o.conn.key.node, Quota: o.conn.lookUp(o.server).quota.Requests}
	if err = t.Submit(o.ctx, from, command, &completion{stream: o, leadership: t, id: id, command: command}); err != nil {
		o.problem(id, o.server.problem(err))
	}
	return err
}

// completion replies to a request when its command is decided.
type completion struct {
	stream     *opsStream
	leadership *leadership.Leadership
	id         uint64
	command    engine.Command
}

// Decided implements propose.Completion.
func (c *completion) Decided(result engine.Result) {
	switch r := result.(type) {
	case *engine.Opened:
		opened := *r
		opened.Position = c.stream.boundNow(c.leadership, r.Session, r.Incarnation)
		result = &opened
	case *engine.TakenOver:
		c.takenOver(r)
		return
	case *engine.Refused:
		c.stream.noteIfForbidden(r)
	default:
		// Other results bind no session.
	}
	c.stream.send(wire.Answer(c.id, c.stream.shown(result)))
}

// takenOver replies to a take-over only after it counts as a heartbeat. The client considers the
// session valid from the reply on, but an earlier decision to expire the session may follow the
// take-over in the log.
func (c *completion) takenOver(r *engine.TakenOver) {
	id := c.command.(*engine.TakeOver).Session
	done := func(state lease.State, err error) {
		if err != nil || state != lease.Fine {
			c.Failed(propose.ErrUnknown) // whatever the error: the take-over is in the log
			return
		}
		taken := *r
		taken.Position = c.stream.boundNow(c.leadership, id, r.Incarnation)
		c.stream.send(wire.Answer(c.id, &taken))
	}
	c.leadership.Heartbeat([]engine.SessionID{id}, []leadership.HeartbeatDone{done})
}

// Failed implements propose.Completion.
func (c *completion) Failed(err error) { c.stream.problem(c.id, c.stream.server.problem(err)) }

// boundNow binds a session while no entry is being applied, and returns the position after which
// its events are pushed. That position may be later than the entry that decided the request.
func (o *opsStream) boundNow(t *leadership.Leadership, id engine.SessionID, incarnation uint32) (at engine.Position) {
	o.server.replica.Locked(func(e *engine.Engine) {
		at = engine.Position{Index: e.Index(), N: ^uint32(0)}
		o.bound(e, t, id, incarnation)
	})
	return at
}

// bound records that the connection may act for a session, and starts pushing the session's events
// to this stream.
func (o *opsStream) bound(e *engine.Engine, t *leadership.Leadership, id engine.SessionID, incarnation uint32) {
	o.conn.bind(e, t, id, incarnation)
	o.server.pushes.add(id, o)
}

func (o *opsStream) problem(id uint64, p *lockstepv1.Problem) {
	o.send(&lockstepv1.NodeFrame{Id: id, Body: &lockstepv1.NodeFrame_Problem{Problem: p}})
}

// send never blocks, because it is called from goroutines that serve all clients.
func (o *opsStream) send(f *lockstepv1.NodeFrame) {
	if o.conn.greedy(o.out) {
		o.check(transport.ErrFull)
		return
	}
	o.check(o.out.TryEnqueueMessage(f))
}

// check ends the stream if a frame could not be queued, because the client would miss it.
func (o *opsStream) check(err error) {
	if err == nil || o.out.Err() != nil {
		return // nothing failed, or the stream has already ended
	}
	if errors.Is(err, transport.ErrFull) {
		err = errSlowReader
	}
	o.server.logger.Warn("client cut off", "principal", o.conn.key.principal, "reason", err)
	o.out.Fail(err)
	o.stream.Reset()
}
