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

// delayBeforeReset gives a stream's final data time to be sent before the reset.
const delayBeforeReset = 500 * time.Microsecond

var errInjectedReset = fmt.Errorf("%w by a fault", transport.ErrStreamReset)

// faultyNetwork taps streams and injects per-stream faults on top of any transport. Callers must
// tolerate resets at any byte and reordering between streams, which packet-level faults cannot target
// on an encrypted connection.
type faultyNetwork struct {
	transport.Network
	net       *simNetwork
	hostName  string
	world     *World
	processID uint64
}

func (n *faultyNetwork) Listen(address string) (transport.Listener, error) {
	l, err := n.Network.Listen(address)
	if err != nil {
		return nil, err
	}
	return faultyListener{l, n}, nil
}

func (n *faultyNetwork) Dial(ctx context.Context, address string) (transport.Conn, error) {
	resolved := address
	if _, target, isAlias := strings.Cut(address, hostAliasSeparator); isAlias {
		resolved = target
	}
	c, err := n.Network.Dial(ctx, resolved)
	if err != nil {
		return nil, err
	}
	return n.wrapConn(c, address), nil
}

func (n *faultyNetwork) wrapConn(c transport.Conn, dialed string) transport.Conn {
	peer, _, _ := strings.Cut(c.Peer().Address, ":")
	end := monitors.StreamEnd{
		LocalHost: n.hostName, RemoteHost: n.net.namesByAddress[peer], PeerIdentity: c.Peer(),
		ProcessID: n.processID, ConnID: n.world.lastProcessOrConnID.Add(1),
	}
	end.DialAddress = dialed
	end.ConnClosedCh = c.Context().Done()
	w := n.world
	if _, err := w.findNode(end.LocalHost); err != nil { // both ends report to the node's cluster
		w = n.net.hostsByName[end.RemoteHost].world
	}
	return &faultyConn{c, n.net, n.net.qualityByLink[directedLink{end.LocalHost, end.RemoteHost}], w, end}
}

type faultyListener struct {
	transport.Listener
	network *faultyNetwork
}

func (l faultyListener) Accept(ctx context.Context) (transport.Conn, error) {
	c, err := l.Listener.Accept(ctx)
	if err != nil {
		return nil, err
	}
	return l.network.wrapConn(c, "" /* dialed */), nil
}

type faultyConn struct {
	transport.Conn
	net         *simNetwork
	linkQuality *fault.LinkQuality // outbound link
	world       *World
	streamEnd   monitors.StreamEnd // shared by all streams
}

func (c *faultyConn) OpenStream(ctx context.Context, purpose transport.StreamPurpose) (transport.Stream, error) {
	s, err := c.Conn.OpenStream(ctx, purpose)
	if err != nil {
		return nil, err
	}
	return c.wrapWithTap(c.wrapWithFaults(s), true /* opener */), nil
}

func (c *faultyConn) AcceptStream(ctx context.Context) (transport.Stream, error) {
	s, err := c.Conn.AcceptStream(ctx)
	if err != nil {
		return nil, err
	}
	if s.Purpose() == transport.PurposeBulk && c.streamEnd.PeerIdentity.Node != "" {
		s = &snapshotStream{Stream: s, conn: c, impairmentReportedAt: c.world.Now()}
	}
	return c.wrapWithTap(c.wrapWithFaults(s), false /* opener */), nil
}

func (c *faultyConn) wrapWithTap(s transport.Stream, opener bool) transport.Stream {
	end := c.streamEnd
	end.Purpose = s.Purpose()
	end.IsOpener = opener
	if !opener && end.Purpose == transport.PurposeBulk && end.PeerIdentity.Node != "" {
		c.world.nemesis.ReportEvent(fault.EventSendingSnapshot, end.RemoteHost)
		c.world.nemesis.ReportEvent(fault.EventReceivingSnapshot, end.LocalHost)
	}
	return &tappedStream{Stream: s, tap: c.world.deps.Monitors.NewStreamTap(end)}
}

func (c *faultyConn) wrapWithFaults(s transport.Stream) transport.Stream {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if limit := c.linkQuality.MaxBulkDelay; limit > 0 && s.Purpose() == transport.PurposeBulk {
		s = &delayedStream{Stream: s, delay: time.Duration(c.net.rng.Int64N(int64(limit)) + 1)}
	}
	return &faultyStream{Stream: s, conn: c, stallProbabilityFactor: random.Pick(c.net.rng, 0, 0, 1, 3)}
}

func (c *faultyConn) Park(ready func()) bool { return sandbox.Park(c.Conn, ready) }

// randomResetOffset randomly decides whether a write resets its stream, and after how many bytes.
func (c *faultyConn) randomResetOffset(size int) (int, bool) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.linkQuality.ResetPPM == 0 || c.net.rng.IntN(million) >= c.linkQuality.ResetPPM {
		return 0, false
	}
	return c.net.rng.IntN(size + 1), true
}

func (c *faultyConn) randomStallDuration(weight int) time.Duration {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.linkQuality.StallPPM == 0 || c.net.rng.IntN(million) >= weight*c.linkQuality.StallPPM {
		return 0
	}
	return time.Duration(c.net.rng.Int64N(int64(c.linkQuality.MaxStall)))
}

func (c *faultyConn) hasStallFault() bool {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	return c.linkQuality.StallPPM > 0
}

// tappedStream copies a process's reads and writes to the monitors.
type tappedStream struct {
	transport.Stream
	tap *monitors.StreamTap
	// unwrittenBytes counts the bytes that were passed to the monitors but not written, so that they are not
	// reported twice if the writer retries.
	unwrittenBytes int
}

func (s *tappedStream) Park(ready func()) bool { return sandbox.Park(s.Stream, ready) }

func (s *tappedStream) Write(p []byte) (int, error) {
	s.tap.RecordWrite(p[min(s.unwrittenBytes, len(p)):])
	n, err := s.Stream.Write(p)
	s.unwrittenBytes = max(s.unwrittenBytes, len(p)) - n
	return n, err
}

func (s *tappedStream) TryWrite(p []byte) bool {
	s.tap.RecordWrite(p[min(s.unwrittenBytes, len(p)):])
	s.unwrittenBytes = max(s.unwrittenBytes, len(p))
	if !sandbox.TryWrite(s.Stream, p) {
		return false
	}
	s.unwrittenBytes -= len(p)
	return true
}

func (s *tappedStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	s.tap.RecordRead(p[:n])
	return n, err
}

// faultyStream may be reset in the middle of a write, and may stall at the end of a read.
type faultyStream struct {
	transport.Stream
	conn *faultyConn
	// stallProbabilityFactor scales the stall probability. Varying it between streams causes more reordering.
	stallProbabilityFactor int
	wasReset               atomic.Bool
}

func (s *faultyStream) Reset() {
	s.wasReset.Store(true)
	s.Stream.Reset()
}

func (s *faultyStream) Park(ready func()) bool { return sandbox.Park(s.Stream, ready) }

// TryWrite declines half of all writes so that Write can delay them. It declines every write while
// resets are being injected.
func (s *faultyStream) TryWrite(p []byte) bool {
	s.conn.net.mu.Lock()
	eager := s.conn.linkQuality.ResetPPM == 0 && s.conn.net.rng.IntN(2) == 0
	s.conn.net.mu.Unlock()
	return eager && sandbox.TryWrite(s.Stream, p)
}

func (s *faultyStream) Read(p []byte) (int, error) {
	const step = 20 * time.Millisecond
	n, err := s.Stream.Read(p)
	for remaining := s.conn.randomStallDuration(s.stallProbabilityFactor); n > 0 && remaining > 0 && s.isStillStalled(); remaining -= step {
		clockwork.NewRealClock().Sleep(min(remaining, step))
	}
	return n, err
}

// isStillStalled reports whether the fault is still active and the stream and connection are still open.
func (s *faultyStream) isStillStalled() bool {
	return s.conn.hasStallFault() && !s.wasReset.Load() && s.conn.Context().Err() == nil
}

func (s *faultyStream) Write(p []byte) (int, error) {
	offset, shouldReset := s.conn.randomResetOffset(len(p))
	if !shouldReset {
		return s.Stream.Write(p)
	}
	n, _ := s.Stream.Write(p[:offset])
	clockwork.NewRealClock().Sleep(delayBeforeReset)
	s.Reset()
	return n, errInjectedReset
}

// snapshotStream marks a node as impaired during a slow snapshot transfer, when it cannot store entries.
type snapshotStream struct {
	transport.Stream
	conn                 *faultyConn
	impairmentReportedAt time.Duration
}

func (s *snapshotStream) Park(ready func()) bool { return sandbox.Park(s.Stream, ready) }

func (s *snapshotStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	w := s.conn.world
	lease := w.plan.Settings.HeartbeatTimeout * time.Duration(w.plan.Settings.LeaderLeasePercent) / 100
	if n > 0 && w.Now()-s.impairmentReportedAt > lease/2 {
		s.impairmentReportedAt = w.Now()
		w.deps.Recorder.Record(history.Impairment{
			Name: s.conn.streamEnd.LocalHost, Type: history.ImpairmentSlowSnapshot, Ended: true, CausesElection: true,
		})
	}
	return n, err
}

// delayedStream delays writes without blocking the writer. Failures surface on Read.
type delayedStream struct {
	transport.Stream
	delay time.Duration

	mu sync.Mutex
	// flushedCh, if not nil, is closed once all pending writes have been sent.
	flushedCh chan struct{}
}

func (s *delayedStream) scheduleSend(send func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	previous, sent := s.flushedCh, make(chan struct{})
	s.flushedCh = sent
	clockwork.NewRealClock().AfterFunc(s.delay, func() {
		if previous != nil {
			<-previous
		}
		send()
		close(sent)
	})
}

func (s *delayedStream) Write(p []byte) (int, error) {
	p = slices.Clone(p)
	s.scheduleSend(func() { _, _ = s.Stream.Write(p) })
	return len(p), nil
}

func (s *delayedStream) CloseWrite() error {
	s.scheduleSend(func() { _ = s.Stream.CloseWrite() })
	return nil
}

// Reset interrupts any pending Read by setting a deadline in the distant past.
func (s *delayedStream) Reset() {
	_ = s.SetReadDeadline(time.Unix(0, 1))
	s.scheduleSend(s.Stream.Reset)
}

func (s *delayedStream) SetWriteDeadline(time.Time) error { return nil }
