package world

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/chaos/fault"
	"lockstep/sim/gate"
	"lockstep/transport"
)

// breakPause is the pause between a stream's last data and its reset, in which the data can leave.
const breakPause = 500 * time.Microsecond

var errBroken = fmt.Errorf("%w by a fault", transport.ErrReset)

// meddling injects the faults of single streams above any transport. No network can reset or delay one encrypted stream. But
// the users of streams must bear a reset at any byte, and a stream that a later one overtakes.
type meddling struct {
	transport.Network
	net  *network
	host string
}

func (m *meddling) Listen(address string) (transport.Listener, error) {
	l, err := m.Network.Listen(address)
	if err != nil {
		return nil, err
	}
	return meddledListener{l, m}, nil
}

func (m *meddling) Dial(ctx context.Context, address string) (transport.Conn, error) {
	return m.conn(m.Network.Dial(ctx, address))
}

func (m *meddling) conn(c transport.Conn, err error) (transport.Conn, error) {
	if err != nil {
		return nil, err
	}
	peer, _, _ := strings.Cut(c.Peer().Address, ":")
	return &meddledConn{c, m.net, m.net.worse[way{m.host, m.net.names[peer]}]}, nil
}

type meddledListener struct {
	transport.Listener
	of *meddling
}

func (l meddledListener) Accept(ctx context.Context) (transport.Conn, error) {
	return l.of.conn(l.Listener.Accept(ctx))
}

type meddledConn struct {
	transport.Conn
	net   *network
	worse *fault.LinkQuality // of the way to the peer
}

func (c *meddledConn) OpenStream(ctx context.Context, purpose transport.Purpose) (transport.Stream, error) {
	return c.stream(c.Conn.OpenStream(ctx, purpose))
}

func (c *meddledConn) AcceptStream(ctx context.Context) (transport.Stream, error) {
	return c.stream(c.Conn.AcceptStream(ctx))
}

func (c *meddledConn) stream(s transport.Stream, err error) (transport.Stream, error) {
	if err != nil {
		return nil, err
	}
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if most := c.worse.BulkLag; most > 0 && s.Purpose() == transport.PurposeBulk {
		s = &lateStream{Stream: s, lag: time.Duration(c.net.chance.Int64N(int64(most)) + 1)}
	}
	return &brittleStream{s, c}, nil
}

func (c *meddledConn) Park(ready func()) bool { return gate.Park(c.Conn, ready) }

// breaks draws whether a write breaks its stream, and after how many of its bytes.
func (c *meddledConn) breaks(size int) (int, bool) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.worse.Reset == 0 || c.net.chance.IntN(million) >= c.worse.Reset {
		return 0, false
	}
	return c.net.chance.IntN(size + 1), true
}

// brittleStream may be reset in the middle of a write.
type brittleStream struct {
	transport.Stream
	conn *meddledConn
}

func (s *brittleStream) Park(ready func()) bool { return gate.Park(s.Stream, ready) }

func (s *brittleStream) Write(p []byte) (int, error) {
	after, breaks := s.conn.breaks(len(p))
	if !breaks {
		return s.Stream.Write(p)
	}
	n, _ := s.Stream.Write(p[:after])
	clockwork.NewRealClock().Sleep(breakPause)
	s.Reset()
	return n, errBroken
}

// lateStream sends everything later by lag. The writer does not wait, and learns of a failure when it reads.
type lateStream struct {
	transport.Stream
	lag time.Duration

	mu sync.Mutex
	// sent, if not nil, is closed when everything so far is sent.
	sent chan struct{}
}

func (s *lateStream) later(send func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	earlier, sent := s.sent, make(chan struct{})
	s.sent = sent
	clockwork.NewRealClock().AfterFunc(s.lag, func() {
		if earlier != nil {
			<-earlier
		}
		send()
		close(sent)
	})
}

func (s *lateStream) Write(p []byte) (int, error) {
	p = slices.Clone(p)
	s.later(func() { _, _ = s.Stream.Write(p) })
	return len(p), nil
}

func (s *lateStream) CloseWrite() error {
	s.later(func() { _ = s.Stream.CloseWrite() })
	return nil
}

// Reset ends a Read at once, by a deadline that has long passed on every clock.
func (s *lateStream) Reset() {
	_ = s.SetReadDeadline(time.Unix(0, 1))
	s.later(s.Stream.Reset)
}

func (s *lateStream) SetWriteDeadline(time.Time) error { return nil }
