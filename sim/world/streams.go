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

// faultyNetwork injects the faults of single streams above any transport. No network can reset or delay one encrypted stream. But
// the users of streams must tolerate a reset at any byte, and a stream that a later one overtakes.
type faultyNetwork struct {
	transport.Network
	net  *network
	host string
}

func (m *faultyNetwork) Listen(address string) (transport.Listener, error) {
	l, err := m.Network.Listen(address)
	if err != nil {
		return nil, err
	}
	return faultyListener{l, m}, nil
}

func (m *faultyNetwork) Dial(ctx context.Context, address string) (transport.Conn, error) {
	return m.conn(m.Network.Dial(ctx, address))
}

func (m *faultyNetwork) conn(c transport.Conn, err error) (transport.Conn, error) {
	if err != nil {
		return nil, err
	}
	peer, _, _ := strings.Cut(c.Peer().Address, ":")
	return &faultyConn{c, m.net, m.net.worse[direction{m.host, m.net.names[peer]}]}, nil
}

type faultyListener struct {
	transport.Listener
	of *faultyNetwork
}

func (l faultyListener) Accept(ctx context.Context) (transport.Conn, error) {
	return l.of.conn(l.Listener.Accept(ctx))
}

type faultyConn struct {
	transport.Conn
	net   *network
	worse *fault.LinkQuality // of the way to the peer
}

func (c *faultyConn) OpenStream(ctx context.Context, purpose transport.Purpose) (transport.Stream, error) {
	return c.stream(c.Conn.OpenStream(ctx, purpose))
}

func (c *faultyConn) AcceptStream(ctx context.Context) (transport.Stream, error) {
	return c.stream(c.Conn.AcceptStream(ctx))
}

func (c *faultyConn) stream(s transport.Stream, err error) (transport.Stream, error) {
	if err != nil {
		return nil, err
	}
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if limit := c.worse.BulkLag; limit > 0 && s.Purpose() == transport.PurposeBulk {
		s = &lateStream{Stream: s, lag: time.Duration(c.net.chance.Int64N(int64(limit)) + 1)}
	}
	return &resettingStream{s, c}, nil
}

func (c *faultyConn) Park(ready func()) bool { return gate.Park(c.Conn, ready) }

// breaks draws whether a write breaks its stream, and after how many of its bytes.
func (c *faultyConn) breaks(size int) (int, bool) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.worse.Reset == 0 || c.net.chance.IntN(million) >= c.worse.Reset {
		return 0, false
	}
	return c.net.chance.IntN(size + 1), true
}

// resettingStream may be reset in the middle of a write.
type resettingStream struct {
	transport.Stream
	conn *faultyConn
}

func (s *resettingStream) Park(ready func()) bool { return gate.Park(s.Stream, ready) }

func (s *resettingStream) Write(p []byte) (int, error) {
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
