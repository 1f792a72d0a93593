package simnet

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/jonboulle/clockwork"

	"lockstep/internal/probe"
	"lockstep/transport"
)

// conn is a connection with its two sides.
type conn struct {
	number           uint64
	dialer, listener *side
}

// side is one end of a connection. Its fields are guarded by net.mu.
type side struct {
	net    *Net
	conn   *conn
	host   *Host
	peer   transport.Peer
	remote *side
	// out is the way to the other side.
	out *way
	// port is the port that the dialing side connects to. It is "" on the other side.
	port string

	ctx    context.Context
	cancel context.CancelCauseFunc
	// established means that the handshake is complete on this side. err is the reason why this
	// side ended. vanished means that it ended without notifying the other side. told means that it
	// notified the other side later, in response to a message.
	established    bool
	err            error
	vanished, told bool
	changed        signal

	// silence is the idle timer. It runs while nothing can arrive from the other side.
	silence clockwork.Timer

	streams    map[uint64]*stream
	nextStream uint64
	// slots is how many more streams the peer lets this side open.
	slots    int
	incoming []*stream
}

var _ transport.Conn = (*side)(nil)

// connect creates the two sides of a connection and sends the first packet.
func (n *Net) connect(from, to *Host, port string) *side {
	n.lastConn++
	c := &conn{number: n.lastConn}
	c.dialer = n.newSide(c, from, to, 1 /* first stream */)
	c.listener = n.newSide(c, to, from, 2 /* first stream */)
	c.dialer.remote, c.listener.remote = c.listener, c.dialer
	c.dialer.port = port
	c.dialer.peer.Address = to.name + ":" + port
	n.conns = append(n.conns, c)
	c.dialer.send(nil, parcel{kind: parcelConnect})
	return c.dialer
}

func (n *Net) newSide(c *conn, here, there *Host, firstStream uint64) *side {
	out := n.way(here.name, there.name)
	out.from, out.to = here, there
	s := &side{
		net: n, conn: c, host: here, out: out,
		peer: transport.Peer{
			Principal: there.who.Principal, Node: there.who.Node, Address: there.name, Serial: there.who.Serial, Issued: there.who.Issued,
		},
		streams: map[uint64]*stream{}, nextStream: firstStream, slots: n.cfg.MaxStreams,
	}
	s.ctx, s.cancel = context.WithCancelCause(context.Background())
	return s
}

// OpenStream implements transport.Conn.
func (s *side) OpenStream(ctx context.Context, purpose transport.Purpose) (transport.Stream, error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	for {
		switch {
		case s.err != nil:
			return nil, s.err
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		case s.slots > 0:
			s.slots--
			st := s.newStream(s.nextStream, purpose)
			st.opener = true
			s.nextStream += 2
			return st, nil
		}
		s.host.wait(s.changed.await(), ctx.Done(), noDeadline)
	}
}

// AcceptStream implements transport.Conn.
func (s *side) AcceptStream(ctx context.Context) (transport.Stream, error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	for {
		switch {
		case s.err != nil:
			return nil, s.err
		case len(s.incoming) > 0:
			st := s.incoming[0]
			s.incoming = s.incoming[1:]
			return st, nil
		case ctx.Err() != nil:
			return nil, context.Cause(ctx)
		}
		s.host.wait(s.changed.await(), ctx.Done(), noDeadline)
	}
}

// Peer implements transport.Conn.
func (s *side) Peer() transport.Peer { return s.peer }

// Context implements transport.Conn.
func (s *side) Context() context.Context { return s.ctx }

// Close implements transport.Conn.
func (s *side) Close(reason string) error {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	s.closeFor(reason)
	return nil
}

func (s *side) closeFor(reason string) {
	reason = transport.ClipReason(reason)
	s.close(&transport.CloseError{Reason: reason}, reason)
}

// close ends this side with err and sends the reason to the other side.
func (s *side) close(err error, reason string) {
	if s.err != nil {
		return
	}
	s.send(nil, parcel{kind: parcelClose, err: &transport.CloseError{Reason: reason, Remote: true}})
	s.finish(err)
}

// end ends this side without notifying the other side, which only notices the silence.
func (s *side) end(err error) {
	if s.err != nil {
		return
	}
	s.vanished = true
	s.finish(err)
	if s == s.conn.dialer && !s.remote.established {
		s.remote.finish(err) // the other side has never returned this connection
	}
	s.remote.watchSilence()
}

// breakOff ends both sides at once.
func (c *conn) breakOff() {
	err := fmt.Errorf("%w: broken between %s and %s", transport.ErrLost, c.dialer.host.name, c.listener.host.name)
	c.dialer.end(err)
	c.listener.end(err)
}

// abandon ends a dialing side whose handshake is not complete.
func (s *side) abandon(err error) {
	if s.remote.established {
		probe.Reached(probe.SimnetDialGivenUpTooLate)
		s.close(err, "the dialer gave up")
		return
	}
	s.finish(err)
	s.remote.finish(err)
}

func (s *side) finish(err error) {
	if s.err != nil {
		return
	}
	s.err = err
	s.cancel(err)
	s.watchSilence()
	s.changed.fire()
	for _, id := range slices.Sorted(maps.Keys(s.streams)) {
		s.streams[id].orphan()
	}
	s.streams, s.incoming = nil, nil
	if s.remote.err != nil {
		s.net.forget(s.conn)
	}
}

// wake makes every pending call check the state again.
func (s *side) wake() {
	s.changed.fire()
	for _, id := range slices.Sorted(maps.Keys(s.streams)) {
		s.streams[id].wake()
	}
}

// watchSilence starts or stops the idle timer.
func (s *side) watchSilence() {
	silent := s.established && s.err == nil && !s.host.paused &&
		(s.remote.out.blocked() || s.remote.vanished || s.remote.host.paused)
	switch {
	case silent && s.silence == nil:
		var timer clockwork.Timer
		timer = s.host.mono.AfterFunc(s.net.cfg.IdleTimeout, func() {
			s.net.mu.Lock()
			defer s.net.mu.Unlock()
			if s.silence == timer {
				if s.remote.err == nil {
					probe.Reached(probe.SimnetDeafOnOneSide)
				}
				s.end(fmt.Errorf("%w: nothing heard of %s for %v", transport.ErrLost, s.remote.host.name, s.net.cfg.IdleTimeout))
			}
		})
		s.silence = timer
	case !silent && s.silence != nil:
		s.silence.Stop()
		s.silence = nil
	}
}

// send sends a parcel, unless this side has ended.
func (s *side) send(f *flow, p parcel) {
	if s.err == nil {
		s.transmit(f, p)
	}
}

// transmit sends a parcel. On an instant way, the parcel has arrived when transmit returns, and its
// bytes are not copied.
func (s *side) transmit(f *flow, p parcel) {
	n := s.net
	p.from, p.flow = s, f
	n.note(Sent, &p)
	inTurn := true
	if f != nil {
		p.place = f.sent
		f.sent++
		inTurn = f.taken == p.place && !f.severed && len(f.queue) == 0
	}
	if !inTurn || !s.out.instant() {
		s.out.post(n.take(p))
		return
	}
	if f != nil {
		f.taken++
	}
	n.note(Arrived, &p)
	s.remote.receive(&p)
}
