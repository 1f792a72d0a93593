package world

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/chaos/fault"
	"lockstep/chaos/random"
	"lockstep/linearizability/history"
	"lockstep/sim/monitors"
	"lockstep/sim/sandbox"
	"lockstep/transport"
)

// breakPause gives a stream's final data time to be sent before the reset.
const breakPause = 500 * time.Microsecond

var errBroken = fmt.Errorf("%w by a fault", transport.ErrReset)

// faultyNetwork taps streams and injects per-stream faults on top of any transport. Callers must
// tolerate resets at any byte and reordering between streams, which packet-level faults cannot target
// on an encrypted connection.
type faultyNetwork struct {
	transport.Network
	net     *network
	host    string
	world   *World
	process uint64
}

func (m *faultyNetwork) Listen(address string) (transport.Listener, error) {
	l, err := m.Network.Listen(address)
	if err != nil {
		return nil, err
	}
	return faultyListener{l, m}, nil
}

func (m *faultyNetwork) Dial(ctx context.Context, address string) (transport.Conn, error) {
	resolved := address
	if _, target, isAlias := strings.Cut(address, aliasMark); isAlias {
		resolved = target
	}
	c, err := m.Network.Dial(ctx, resolved)
	if err != nil {
		return nil, err
	}
	return m.conn(c, address), nil
}

func (m *faultyNetwork) conn(c transport.Conn, dialed string) transport.Conn {
	peer, _, _ := strings.Cut(c.Peer().Address, ":")
	end := monitors.StreamEnd{Host: m.host, Peer: m.net.names[peer], PeerIdentity: c.Peer(), Process: m.process, Conn: m.world.serials.Add(1)}
	end.Dialed = dialed
	end.Closed = c.Context().Done()
	w := m.world
	if _, err := w.node(end.Host); err != nil { // both ends report to the node's cluster
		w = m.net.hosts[end.Peer].world
	}
	return &faultyConn{c, m.net, m.net.worse[direction{end.Host, end.Peer}], w, end}
}

type faultyListener struct {
	transport.Listener
	of *faultyNetwork
}

func (l faultyListener) Accept(ctx context.Context) (transport.Conn, error) {
	c, err := l.Listener.Accept(ctx)
	if err != nil {
		return nil, err
	}
	return l.of.conn(c, "" /* dialed */), nil
}

type faultyConn struct {
	transport.Conn
	net   *network
	worse *fault.LinkQuality // outbound link
	world *World
	end   monitors.StreamEnd // shared by all streams
}

func (c *faultyConn) OpenStream(ctx context.Context, purpose transport.Purpose) (transport.Stream, error) {
	s, err := c.Conn.OpenStream(ctx, purpose)
	if err != nil {
		return nil, err
	}
	return c.tapped(c.faulty(s), true /* opener */), nil
}

func (c *faultyConn) AcceptStream(ctx context.Context) (transport.Stream, error) {
	s, err := c.Conn.AcceptStream(ctx)
	if err != nil {
		return nil, err
	}
	if s.Purpose() == transport.PurposeBulk && c.end.PeerIdentity.Node != "" {
		s = &snapshotStream{Stream: s, conn: c, reported: c.world.Now()}
	}
	return c.tapped(c.faulty(s), false /* opener */), nil
}

func (c *faultyConn) tapped(s transport.Stream, opener bool) transport.Stream {
	end := c.end
	end.Purpose = s.Purpose()
	end.Opener = opener
	if !opener && end.Purpose == transport.PurposeBulk && end.PeerIdentity.Node != "" {
		c.world.nemesis.Happened(fault.EventSendingSnapshot, end.Peer)
		c.world.nemesis.Happened(fault.EventReceivingSnapshot, end.Host)
	}
	return &tappedStream{Stream: s, tap: c.world.deps.Monitors.Tap(end)}
}

func (c *faultyConn) faulty(s transport.Stream) transport.Stream {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if limit := c.worse.BulkLag; limit > 0 && s.Purpose() == transport.PurposeBulk {
		s = &lateStream{Stream: s, lag: time.Duration(c.net.chance.Int64N(int64(limit)) + 1)}
	}
	return &faultyStream{Stream: s, conn: c, weight: random.Pick(c.net.chance, 0, 0, 1, 3)}
}

func (c *faultyConn) Park(ready func()) bool { return sandbox.Park(c.Conn, ready) }

// breaks randomly decides whether a write resets its stream, and after how many bytes.
func (c *faultyConn) breaks(size int) (int, bool) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.worse.Reset == 0 || c.net.chance.IntN(million) >= c.worse.Reset {
		return 0, false
	}
	return c.net.chance.IntN(size + 1), true
}

// stalls returns a random stall duration for a read.
func (c *faultyConn) stalls(weight int) time.Duration {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.worse.Stall == 0 || c.net.chance.IntN(million) >= weight*c.worse.Stall {
		return 0
	}
	return time.Duration(c.net.chance.Int64N(int64(c.worse.StallFor)))
}

func (c *faultyConn) mayStall() bool {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return c.worse.Stall > 0
}

// tappedStream copies a process's reads and writes to the monitors.
type tappedStream struct {
	transport.Stream
	tap *monitors.Tap
	// unwritten counts the bytes that were passed to the monitors but not written, so that they are not
	// reported twice if the writer retries.
	unwritten int
}

func (s *tappedStream) Park(ready func()) bool { return sandbox.Park(s.Stream, ready) }

func (s *tappedStream) Write(p []byte) (int, error) {
	s.tap.Sending(p[min(s.unwritten, len(p)):])
	n, err := s.Stream.Write(p)
	s.unwritten = max(s.unwritten, len(p)) - n
	return n, err
}

func (s *tappedStream) TryWrite(p []byte) bool {
	s.tap.Sending(p[min(s.unwritten, len(p)):])
	s.unwritten = max(s.unwritten, len(p))
	if !sandbox.TryWrite(s.Stream, p) {
		return false
	}
	s.unwritten -= len(p)
	return true
}

func (s *tappedStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	s.tap.Received(p[:n])
	return n, err
}

// faultyStream may be reset in the middle of a write, and may stall at the end of a read.
type faultyStream struct {
	transport.Stream
	conn *faultyConn
	// weight scales the stall probability. Varying it between streams causes more reordering.
	weight int
	reset  atomic.Bool
}

func (s *faultyStream) Reset() {
	s.reset.Store(true)
	s.Stream.Reset()
}

func (s *faultyStream) Park(ready func()) bool { return sandbox.Park(s.Stream, ready) }

// TryWrite declines half of all writes so that Write can delay them. It declines every write while
// resets are being injected.
func (s *faultyStream) TryWrite(p []byte) bool {
	s.conn.net.mu.Lock()
	eager := s.conn.worse.Reset == 0 && s.conn.net.chance.IntN(2) == 0
	s.conn.net.mu.Unlock()
	return eager && sandbox.TryWrite(s.Stream, p)
}

func (s *faultyStream) Read(p []byte) (int, error) {
	const step = 20 * time.Millisecond
	n, err := s.Stream.Read(p)
	for left := s.conn.stalls(s.weight); n > 0 && left > 0 && s.staysStalled(); left -= step {
		clockwork.NewRealClock().Sleep(min(left, step))
	}
	return n, err
}

// staysStalled reports whether the fault is still active and the stream and connection are still open.
func (s *faultyStream) staysStalled() bool {
	return s.conn.mayStall() && !s.reset.Load() && s.conn.Context().Err() == nil
}

func (s *faultyStream) Write(p []byte) (int, error) {
	after, breaks := s.conn.breaks(len(p))
	if !breaks {
		return s.Stream.Write(p)
	}
	n, _ := s.Stream.Write(p[:after])
	clockwork.NewRealClock().Sleep(breakPause)
	s.Reset()
	return n, errBroken
}

// snapshotStream marks a node as impaired during a slow snapshot transfer, when it cannot store entries.
type snapshotStream struct {
	transport.Stream
	conn     *faultyConn
	reported time.Duration
}

func (s *snapshotStream) Park(ready func()) bool { return sandbox.Park(s.Stream, ready) }

func (s *snapshotStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	w := s.conn.world
	lease := w.plan.Settings.HeartbeatTimeout * time.Duration(w.plan.Settings.LeaderLease) / 100
	if n > 0 && w.Now()-s.reported > lease/2 {
		s.reported = w.Now()
		w.deps.Record.Record(history.Impairment{Name: s.conn.end.Host, Type: history.ImpairmentSlowSnapshot, Ended: true, CausesElection: true})
	}
	return n, err
}

// lateStream delays writes by lag without blocking the writer. Failures surface on Read.
type lateStream struct {
	transport.Stream
	lag time.Duration

	mu sync.Mutex
	// sent, if not nil, is closed once all pending writes have been sent.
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

// Reset interrupts any pending Read by setting a deadline in the distant past.
func (s *lateStream) Reset() {
	_ = s.SetReadDeadline(time.Unix(0, 1))
	s.later(s.Stream.Reset)
}

func (s *lateStream) SetWriteDeadline(time.Time) error { return nil }
