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
	// listElement is this connection's element in network.conns. It is guarded by network.mu.
	listElement  *list.Element
	socket       *socket
	secureWriter io.Writer
	frameReader  frameReader
	peer         transport.Peer
	ctx          context.Context
	cancel       context.CancelCauseFunc

	// mu guards everything below, and all streams.
	mu sync.Mutex
	// changedCond wakes OpenStream and AcceptStream.
	changedCond  sync.Cond
	parkCallback parkCallback
	// err is set when the connection is closed or lost.
	err error
	// idleCheckCount is the number of idle checks since data was last received, or since the
	// connection was closed.
	idleCheckCount int
	// controlFrameCost is reset by each idle check.
	controlFrameCost int
	// streams holds the open streams. lastStreamID is the ID of the last locally opened stream.
	streams      map[uint32]*stream
	lastStreamID uint32

	// peerInitialWindow is the initial stream window from the peer's hello, or zero until that arrives.
	peerInitialWindow int
	// openStreamCredit is how many more streams this side may open.
	openStreamCredit flowCredit
	// peerOpenStreamCredit is how many more streams the peer may open, and isPeerAwaitingCredit is set if it has
	// asked for more. peerStreamCount is the number of open streams that the peer initiated.
	peerOpenStreamCredit, peerStreamCount int
	isPeerAwaitingCredit                  bool
	acceptQueue                           []*stream

	// bufferedFrames are sent with the next write.
	bufferedFrames []byte
	// sendQueue is a FIFO of streams waiting to write to the socket.
	sendQueue []*stream
}

var _ transport.Conn = (*conn)(nil)

func (n *Network) newConn(l *listener, s *socket, secured HandshakeResult) *conn {
	c := &conn{
		network: n, listener: l, socket: s, secureWriter: secured.ReadWriter,
		frameReader: frameReader{src: secured.ReadWriter}, peer: secured.Peer,
		streams: map[uint32]*stream{},
	}
	c.peer.Transport, c.changedCond.L = transport.TCP, &c.mu
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	if l == nil {
		c.lastStreamID = 1
	}
	limit := maxNodeWriteBacklog
	if c.hasClientPeer() {
		limit = maxClientWriteBacklog
	}
	s.configureWriteQueue(limit, c.handleSocketDrained)
	if secured.OnEstablished != nil {
		secured.OnEstablished(c)
	}
	return c
}

// hasClientPeer reports whether the peer is a client. Clients get smaller buffers than nodes.
func (c *conn) hasClientPeer() bool { return c.peer.Node == "" }

// sendHello sends the hello frame and the initial stream credit.
func (c *conn) sendHello() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.bufferFrame(frameHeader{frameHello, controlStreamID, uint32(c.initialWindow())})
	c.grantOpenStreamCredit()
}

// OpenStream implements transport.Conn.
func (c *conn) OpenStream(ctx context.Context, purpose transport.StreamPurpose) (transport.Stream, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.waitUntil(ctx, func() bool { return c.hasOrRequestCredit(&c.openStreamCredit, controlStreamID) }); err != nil {
		return nil, err
	}
	c.openStreamCredit.remaining--
	c.lastStreamID += 2
	for c.lastStreamID == controlStreamID || c.streams[c.lastStreamID] != nil { // skip reserved and used IDs after wraparound
		c.lastStreamID += 2
	}
	s := c.newStream(c.lastStreamID, purpose)
	s.openFramePending = true
	return s, nil
}

// AcceptStream implements transport.Conn.
func (c *conn) AcceptStream(ctx context.Context) (transport.Stream, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if err := c.waitUntil(ctx, func() bool { return len(c.acceptQueue) > 0 }); err != nil {
		return nil, err
	}
	s := c.acceptQueue[0]
	c.acceptQueue[0], c.acceptQueue = nil, c.acceptQueue[1:]
	c.grantOpenStreamCredit()
	return s, nil
}

// waitUntil waits until ready returns true, or until the connection or ctx ends. The caller must hold mu.
func (c *conn) waitUntil(ctx context.Context, ready func() bool) error {
	for watching := false; ; watching = true {
		switch isReady := ready(); { // ready may close the connection
		case c.err != nil:
			return c.err
		case ctx.Err() != nil:
			return context.Cause(ctx)
		case isReady:
			return nil
		case !watching:
			defer context.AfterFunc(ctx, func() { lockAndBroadcast(&c.changedCond) })()
		}
		c.changedCond.Wait()
	}
}

// lockAndBroadcast holds the lock so that the wakeup cannot be missed.
func lockAndBroadcast(cond *sync.Cond) {
	cond.L.Lock()
	defer cond.L.Unlock()
	cond.Broadcast()
}

// Peer implements transport.Conn.
func (c *conn) Peer() transport.Peer { return c.peer }

// Context implements transport.Conn.
func (c *conn) Context() context.Context { return c.ctx }

// Close implements transport.Conn. The socket remains open until the peer closes its side or a short
// timeout expires; see closeLingerIdleChecks.
func (c *conn) Close(reason string) error {
	reason = transport.TruncateCloseReason(reason)
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.sendFrame(frameHeader{frameClose, controlStreamID, uint32(len(reason))}, []byte(reason))
		c.socket.closeWrite()
		c.markClosed(&transport.CloseError{Reason: reason})
	}
	return nil
}

// dropWithError drops the connection without notifying the peer. The caller must hold mu.
func (c *conn) dropWithError(cause error) {
	c.markClosed(fmt.Errorf("%w: %w", transport.ErrConnLost, cause))
	_ = c.socket.Close()
}

// markClosed fails all pending and future calls with err. The caller must hold mu.
func (c *conn) markClosed(err error) {
	if c.err != nil {
		return
	}
	c.err = err
	c.idleCheckCount = 0
	c.acceptQueue = nil
	c.cancel(err)
	c.changedCond.Broadcast()
	c.parkCallback.fire()
	for _, id := range slices.Sorted(maps.Keys(c.streams)) { // sorted for deterministic simulation
		c.streams[id].release()
	}
}

// checkIdle runs the periodic idle check. TCP keepalives are not enough, because the kernel acknowledges
// them even if the process is frozen.
func (c *conn) checkIdle() {
	c.mu.Lock()
	defer c.mu.Unlock()
	cfg := &c.network.cfg
	c.idleCheckCount++
	c.controlFrameCost = 0
	switch {
	case c.err != nil:
		if c.idleCheckCount >= closeLingerIdleChecks {
			_ = c.socket.Close()
		}
	case c.socket.hasRecentRead.Swap(false):
		c.idleCheckCount = 0
	case time.Duration(c.idleCheckCount)*cfg.idleCheckInterval() >= cfg.IdleTimeout:
		testprobe.Reached(testprobe.TCPIdleTimeoutExpired)
		c.dropWithError(errPeerUnresponsive)
	case c.idleCheckCount >= 2:
		c.sendFrame(frameHeader{kind: framePing}, nil)
	}
}
