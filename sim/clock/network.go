package clock

import (
	"context"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/transport"
)

// OnClock wraps a network whose streams take deadlines on the machine's clock. The streams of the
// returned network take them on clock, which may show a different time.
func OnClock(net transport.Network, clock clockwork.Clock) transport.Network {
	return &network{net, deadlines{clock, clockwork.NewRealClock()}}
}

// deadlines converts times from one clock to another.
type deadlines struct{ from, to clockwork.Clock }

func (d deadlines) turned(t time.Time) time.Time {
	if t.IsZero() {
		return t
	}
	return d.to.Now().Add(d.from.Until(t))
}

type network struct {
	transport.Network
	deadlines deadlines
}

// Listen implements transport.Network.
func (n *network) Listen(address string) (transport.Listener, error) {
	l, err := n.Network.Listen(address)
	if err != nil {
		return nil, err
	}
	return &listener{l, n.deadlines}, nil
}

// Dial implements transport.Network.
func (n *network) Dial(ctx context.Context, address string) (transport.Conn, error) {
	c, err := n.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return &conn{c, n.deadlines}, nil
}

type listener struct {
	transport.Listener
	deadlines deadlines
}

// Accept implements transport.Listener.
func (l *listener) Accept(ctx context.Context) (transport.Conn, error) {
	c, err := l.Listener.Accept(ctx)
	if err != nil {
		return nil, err
	}
	return &conn{c, l.deadlines}, nil
}

type conn struct {
	transport.Conn
	deadlines deadlines
}

// OpenStream implements transport.Conn.
func (c *conn) OpenStream(ctx context.Context, purpose transport.Purpose) (transport.Stream, error) {
	s, err := c.Conn.OpenStream(ctx, purpose)
	if err != nil {
		return nil, err
	}
	return &stream{s, c.deadlines}, nil
}

// AcceptStream implements transport.Conn.
func (c *conn) AcceptStream(ctx context.Context) (transport.Stream, error) {
	s, err := c.Conn.AcceptStream(ctx)
	if err != nil {
		return nil, err
	}
	return &stream{s, c.deadlines}, nil
}

type stream struct {
	transport.Stream
	deadlines deadlines
}

// SetReadDeadline implements transport.Stream.
func (s *stream) SetReadDeadline(t time.Time) error {
	return s.Stream.SetReadDeadline(s.deadlines.turned(t))
}

// SetWriteDeadline implements transport.Stream.
func (s *stream) SetWriteDeadline(t time.Time) error {
	return s.Stream.SetWriteDeadline(s.deadlines.turned(t))
}
