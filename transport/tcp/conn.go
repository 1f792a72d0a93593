package tcp

import (
	"container/list"
	"context"
	"fmt"
	"io"
	"maps"
	"slices"
	"sync"
	"time"

	"lockstep/internal/testprobe"
	"lockstep/transport"
)

// conn is a connection to an authenticated peer. A single goroutine reads frames and never blocks on a
// stream's reader. Writes happen on the caller's goroutine.
type conn struct {
	network *Network
	// listener is the listener that accepted the connection. It is nil for outgoing connections.
	listener *listener
	// tracked is this connection's element in network.conns. It is guarded by network.mu.
	tracked *list.Element
	socket  *socket
	secured io.Writer
	frames  frames
	peer    transport.Peer
	ctx     context.Context
	cancel  context.CancelCauseFunc

	// mu guards everything below, and all streams.
	mu sync.Mutex
	// changed wakes OpenStream and AcceptStream.
	changed sync.Cond
	parked  parked
	// err is set when the connection is closed or lost.
	err error
	// silent is the number of idle checks since data was last received, or since the connection was closed.
	silent int
	// overhead is the total cost of the control frames received since the last idle check.
	overhead int
	// streams holds the open streams. lastID is the ID of the last locally opened stream.
	streams map[uint32]*stream
	lastID  uint32

	// peerWindow is the initial stream window from the peer's hello, or zero until that arrives.
	peerWindow int
	// streamCredit is how many more streams this side may open.
	streamCredit credit
	// offered is how many more streams the peer may open, and wanted is set if it has asked for more. theirs is
	// the number of open streams that the peer initiated. announced holds the streams waiting for AcceptStream.
	offered, theirs int
	wanted          bool
	announced       []*stream

	// noted buffers frames to be sent with the next write.
	noted []byte
	// sendQueue is a FIFO of streams waiting to write to the socket.
	sendQueue []*stream
}

var _ transport.Conn = (*conn)(nil)

func (n *Network) newConn(l *listener, s *socket, secured Secured) *conn {
	c := &conn{
		network: n, listener: l, socket: s, secured: secured.ReadWriter, frames: frames{from: secured.ReadWriter}, peer: secured.Peer,
		streams: map[uint32]*stream{},
	}
	c.peer.Transport, c.changed.L = transport.TCP, &c.mu
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	if l == nil {
		c.lastID = 1
	}
	limit := nodeBacklog
	if c.isClient() {
		limit = clientBacklog
	}
	s.attach(limit, c.drained)
	if secured.Established != nil {
		secured.Established(c)
	}
	return c
}

// isClient reports whether the peer is a client. Clients get smaller buffers than nodes.
func (c *conn) isClient() bool { return c.peer.Node == "" }

// greet sends the hello frame and the initial stream credit.
func (c *conn) greet() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.note(header{kindHello, wholeConn, uint32(c.firstWindow())})
	c.offerStreams()
}

// OpenStream implements transport.Conn.
func (c *conn) OpenStream(ctx context.Context, purpose transport.Purpose) (transport.Stream, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.await(ctx, func() bool { return c.has(&c.streamCredit, wholeConn) }); err != nil {
		return nil, err
	}
	c.streamCredit.left--
	c.lastID += 2
	for c.lastID == wholeConn || c.streams[c.lastID] != nil { // skip reserved and used IDs after wraparound
		c.lastID += 2
	}
	s := c.newStream(c.lastID, purpose)
	s.unannounced = true
	return s, nil
}

// AcceptStream implements transport.Conn.
func (c *conn) AcceptStream(ctx context.Context) (transport.Stream, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.await(ctx, func() bool { return len(c.announced) > 0 }); err != nil {
		return nil, err
	}
	s := c.announced[0]
	c.announced[0], c.announced = nil, c.announced[1:]
	c.offerStreams()
	return s, nil
}

// await waits until ready returns true, or until the connection or ctx ends. The caller must hold mu.
func (c *conn) await(ctx context.Context, ready func() bool) error {
	for watching := false; ; watching = true {
		switch isReady := ready(); { // ready may close the connection
		case c.err != nil:
			return c.err
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case isReady:
			return nil
		case !watching:
			defer context.AfterFunc(ctx, func() { wake(&c.changed) })()
		}
		c.changed.Wait()
	}
}

// wake broadcasts on cond while holding its lock, so that the wakeup cannot be missed.
func wake(cond *sync.Cond) {
	cond.L.Lock()
	defer cond.L.Unlock()
	cond.Broadcast()
}

// Peer implements transport.Conn.
func (c *conn) Peer() transport.Peer { return c.peer }

// Context implements transport.Conn.
func (c *conn) Context() context.Context { return c.ctx }

// Close implements transport.Conn. The socket remains open until the peer closes its side or a short
// timeout expires; see lingerSteps.
func (c *conn) Close(reason string) error {
	reason = transport.ClipReason(reason)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.send(header{kindClose, wholeConn, uint32(len(reason))}, []byte(reason))
		c.socket.closeWrite()
		c.end(&transport.CloseError{Reason: reason})
	}
	return nil
}

// lose drops the connection without notifying the peer. The caller must hold mu.
func (c *conn) lose(why error) {
	c.end(fmt.Errorf("%w: %w", transport.ErrLost, why))
	_ = c.socket.Close()
}

// end fails all pending and future calls with err. The caller must hold mu.
func (c *conn) end(err error) {
	if c.err != nil {
		return
	}
	c.err = err
	c.silent = 0
	c.announced = nil
	c.cancel(err)
	c.changed.Broadcast()
	c.parked.wake()
	for _, id := range slices.Sorted(maps.Keys(c.streams)) { // sorted for deterministic simulation
		c.streams[id].forget()
	}
}

// step runs the periodic idle check. TCP keepalives are not enough, because the kernel acknowledges
// them even if the process is frozen.
func (c *conn) step() {
	c.mu.Lock()
	defer c.mu.Unlock()
	cfg := &c.network.cfg
	c.silent++
	c.overhead = 0
	switch {
	case c.err != nil:
		if c.silent >= lingerSteps {
			_ = c.socket.Close()
		}
	case c.socket.heard.Swap(false):
		c.silent = 0
	case time.Duration(c.silent)*cfg.step() >= cfg.IdleTimeout:
		testprobe.Reached(testprobe.TCPIdleTimeoutExpired)
		c.lose(errSilent)
	case c.silent >= 2:
		c.send(header{kind: kindPing}, nil)
	}
}
