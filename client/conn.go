package client

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/internal/clientapi"
	"lockstep/transport"
)

const (
	// requestBufferBytes is the size of the request write buffer in bytes.
	requestBufferBytes = 4 << 20
	// controlBufferBytes is the write buffer size for heartbeats and watch requests.
	controlBufferBytes = 256 << 10
)

// conn is an established connection to a node. It is closed when any of its streams fails.
type conn struct {
	link          *clusterLink
	transport     transport.Conn
	address       string
	welcome       *lockstepv1.Welcome
	requestStream *frameStream

	// ctx is canceled when the connection is closed.
	ctx    context.Context
	cancel context.CancelCauseFunc
	// betterConnCh receives this connection's replacement. Each connection has its own, so that a late
	// search cannot replace the successor.
	betterConnCh chan *conn

	// lastTriedAddr is the node that the link has last left or found unsuitable. The next search dials
	// it last. Once the connection is attached, only the running search may access it.
	lastTriedAddr string

	// Guarded by clusterLink.mu.
	pendingCalls map[uint64]*rpcCall
	lastWireID   uint64
	lastFrameAt  time.Time
	// unresponsiveSince is when a sweep first found requests pending on an unresponsive node.
	unresponsiveSince time.Time
	// hasResponded is set once the node has sent any response after its Welcome.
	hasResponded bool
	// isLeader is set once the node has acknowledged heartbeats as leader. It closes the heartbeat stream
	// if it steps down.
	isLeader        bool
	heartbeats      *heartbeatStream
	failureDetector failureDetector
	heartbeatWakeCh chan struct{}
	// readLoopDoneCh is closed when readLoop has returned.
	readLoopDoneCh chan struct{}

	// awaitsWatchProgress is set while a watch confirmation is pending.
	awaitsWatchProgress atomic.Bool
	closeOnce           sync.Once
}

// frameStream is a stream with many writers and one reader.
type frameStream struct {
	stream transport.Stream
	reader *transport.FrameReader
	writer *transport.FrameWriter
	// detachFromConn, if set, stops the connection from closing the stream, and so from keeping it in memory.
	detachFromConn func() bool
}

// openFrameStream opens a stream and sends a Hello. The caller must read the Welcome.
func openFrameStream(
	ctx context.Context, raw transport.Conn, purpose transport.StreamPurpose, hello *lockstepv1.Hello, bufferBytes int,
) (*frameStream, error) {
	stream, err := raw.OpenStream(ctx, purpose)
	if err != nil {
		return nil, err
	}
	c := &frameStream{
		stream: stream,
		reader: transport.NewFrameReader(stream, transport.MaxFrameSize),
		writer: transport.NewFrameWriter(stream, bufferBytes),
	}
	if err := c.writer.TryEnqueueMessage(hello); err != nil {
		c.close(err)
		return nil, err
	}
	return c, nil
}

// openStream opens an additional stream that is closed with the connection.
func (c *conn) openStream(purpose transport.StreamPurpose) (*frameStream, error) {
	client := c.link.cluster
	ctx, cancel := client.withTimeout(c.ctx, client.cfg.DialTimeout)
	defer cancel()
	ch, err := openFrameStream(ctx, c.transport, purpose, client.newHello(), controlBufferBytes)
	if err == nil {
		ch.detachFromConn = context.AfterFunc(c.ctx, func() { ch.reset(context.Cause(c.ctx)) })
	}
	return ch, err
}

func (s *frameStream) close(cause error) {
	if s.detachFromConn != nil {
		s.detachFromConn()
	}
	s.reset(cause)
}

func (s *frameStream) reset(cause error) {
	s.writer.Fail(cause)
	s.stream.Reset()
}

// readWelcome reads the Welcome, the first frame of every stream.
func (s *frameStream) readWelcome() (*lockstepv1.Welcome, error) {
	w := new(lockstepv1.Welcome)
	if err := transport.ReadMessage(s.reader, w); err != nil {
		return nil, err
	}
	if w.GetVersion() != ProtocolVersion && w.GetProblem() == nil {
		return nil, &Error{
			Err: ErrInvalid, Reason: ReasonIncompatibleVersion,
			Detail: fmt.Sprintf("node %s uses protocol version %d, but this client uses %d", w.GetNode(), w.GetVersion(), ProtocolVersion),
		}
	}
	return w, nil
}

// openConn dials a node and returns when its Welcome has arrived. Time spent in the dial queue
// does not count toward the dial timeout.
func (l *clusterLink) openConn(ctx context.Context, address string) (*conn, error) {
	return l.cluster.dialLimiter().runDial(ctx, l.cluster.clock(), address, func() (*conn, error) {
		return l.dial(ctx, address, false /* ignoreEpoch */)
	})
}

// openWithRetry dials one specific node, and retries while that node is busy. It also retries if the node
// rejects the client's epoch, because the client has then adopted the node's.
func (l *clusterLink) openWithRetry(ctx context.Context, address string, ignoreEpoch bool) (*conn, error) {
	ctx, cancel := l.cluster.withTimeout(ctx, l.cluster.cfg.DialTimeout)
	defer cancel()
	for n := 1; ; n++ {
		c, err := l.dial(ctx, address, ignoreEpoch)
		problem, isProblem := errors.AsType[*problemError](err)
		canRetry := errors.Is(err, transport.ErrBusy) || isProblem && problem.code == lockstepv1.Code_CODE_WRONG_EPOCH
		if !canRetry || !l.cluster.backOff(ctx, n) {
			return c, err
		}
	}
}

// dial connects to a node and performs the handshake. If ignoreEpoch is set, the client does not send
// its epoch and does not adopt the node's epoch.
func (l *clusterLink) dial(ctx context.Context, address string, ignoreEpoch bool) (*conn, error) {
	dialing, cancel := l.cluster.withTimeout(ctx, l.cluster.cfg.DialTimeout)
	defer cancel()
	raw, err := l.cluster.deps.Network.Dial(dialing, address)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", address, classifyDialError(address, err))
	}
	c := &conn{
		link: l, transport: raw, address: address, pendingCalls: make(map[uint64]*rpcCall),
		betterConnCh: make(chan *conn), heartbeatWakeCh: make(chan struct{}, 1),
	}
	c.ctx, c.cancel = context.WithCancelCause(l.ctx)
	if err := c.handshake(ctx, ignoreEpoch); err != nil {
		c.close(err)
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	return c, nil
}

// classifyDialError classifies a dial failure, marking certificate rejections as permanent. For hostnames, it
// keeps the original error, which includes DNS details.
func classifyDialError(address string, err error) error {
	if errors.Is(err, transport.ErrNotTLS) {
		return transport.ErrNotTLS
	}
	if _, parseErr := netip.ParseAddrPort(address); parseErr == nil &&
		(errors.Is(err, context.DeadlineExceeded) || errors.Is(err, transport.ErrUnreachable)) {
		return &noResponseError{address, err}
	}
	if errors.Is(err, transport.ErrRejected) {
		return &Error{Err: ErrNotPermitted, Detail: "mutual TLS authentication failed", Cause: err}
	}
	return err
}

// handshake exchanges Hello and Welcome. It has its own timeout, because discarding a connection
// right after a slow TLS handshake would make a busy node repeat the expensive part.
func (c *conn) handshake(ctx context.Context, ignoreEpoch bool) error {
	ctx, cancel := c.link.cluster.withTimeout(ctx, c.link.cluster.cfg.DialTimeout)
	defer cancel()
	hello := c.link.cluster.newHello()
	if ignoreEpoch {
		hello.Epoch, hello.ClusterId = 0, ""
	}
	// This also closes the connection to a peer that accepts it and then sends nothing.
	stop := context.AfterFunc(ctx, func() { c.transport.Close("handshake timed out") })
	defer stop()
	ops, err := openFrameStream(ctx, c.transport, transport.PurposeOps, hello, requestBufferBytes)
	if err != nil {
		return err
	}
	c.requestStream = ops
	sentAt := c.link.cluster.clock().Now()
	w, err := ops.readWelcome()
	if err != nil {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return err
	}
	c.welcome, c.failureDetector.roundTrip = w, c.link.cluster.clock().Since(sentAt)
	if !ignoreEpoch {
		return c.link.cluster.applyWelcome(w)
	}
	if p := w.GetProblem(); p != nil {
		_, err = classifyProblem(p)
	}
	return err
}

// sendAndReceive sends one request and reads the response. The connection must not be attached to a link,
// and is closed if ctx is done first.
func (c *conn) sendAndReceive(ctx context.Context, request *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	stop := context.AfterFunc(ctx, func() { c.close(context.Cause(ctx)) })
	defer stop()
	if err := c.requestStream.writer.TryEnqueueMessage(request); err != nil {
		return nil, err
	}
	response := new(lockstepv1.NodeFrame)
	return response, transport.ReadMessage(c.requestStream.reader, response)
}

func (c *conn) nodeID() string { return c.welcome.GetNode() }

func (c *conn) markAliveLocked() {
	c.lastFrameAt = c.link.cluster.clock().Now()
	c.failureDetector.recordFrame()
	c.unresponsiveSince = time.Time{}
	c.hasResponded = true
}

// close closes the connection and cancels its context, which notifies the link.
func (c *conn) close(cause error) {
	c.closeOnce.Do(func() {
		c.cancel(cause)
		if c.requestStream != nil {
			c.requestStream.close(cause)
		}
		c.transport.Close(cause.Error())
	})
}

// readLoop dispatches responses to their callers and events to their sessions.
func (c *conn) readLoop() {
	defer close(c.readLoopDoneCh)
	for c.ctx.Err() == nil {
		f := new(lockstepv1.NodeFrame)
		if err := transport.ReadMessage(c.requestStream.reader, f); err != nil {
			c.close(fmt.Errorf("connection to %s: %w", c.address, err))
			return
		}
		if f.GetRejection().GetFederated() { // the cluster may have joined a federation since the Welcome
			c.link.cluster.isFederated.Store(true)
		}
		c.link.updateThrottle(f)
		if c.link.deliverToSession(c, f) {
			continue
		}
		// An unknown ID belongs to a request that was dropped.
		if pending := c.link.popPendingCall(c, f.GetId()); pending != nil {
			c.link.dispatchResponse(pending, c, f)
		}
	}
}

// observerClockNow returns the current time on the observer's clock, or 0 if there is no observer. Call it just
// before reading the client's clocks.
func (c *Cluster) observerClockNow() time.Duration {
	if c.deps.Observer == nil {
		return 0
	}
	return c.deps.Observer.Now()
}

func (l *clusterLink) observeRequestLocked(c *rpcCall, n *conn) {
	o := l.cluster.deps.Observer
	if o == nil {
		return
	}
	if c.callID == 0 {
		c.callID = l.cluster.lastCallID.Add(1)
	}
	o.OnRequest(clientapi.RequestAttempt{CallID: c.callID, Attempt: c.sendCount + 1, Node: n.nodeID(), Frame: &c.frame})
}

func (l *clusterLink) observeResponse(c *rpcCall, n *conn, f *lockstepv1.NodeFrame) {
	if o := l.cluster.deps.Observer; o != nil {
		o.OnResponse(clientapi.RequestAttempt{CallID: c.callID, Attempt: c.sendCount, Node: n.nodeID(), Frame: &c.frame}, f)
	}
}

// observeKeepAliveAck reports an acknowledgment to the observer. sent is the send time on the observer's clock.
func (s *Session) observeKeepAliveAck(kind clientapi.KeepAliveKind, sent time.Duration, behind bool) {
	if o := s.cluster.deps.Observer; o != nil {
		o.OnKeepAliveAck(clientapi.KeepAliveAck{
			Session: uint64(s.id), Kind: kind, SentAt: sent,
			TTL: s.validity.ttl, Grace: s.validity.grace, IsMissingEvents: behind,
		})
	}
}

func (s *Session) observeStateLocked() {
	if o := s.cluster.deps.Observer; o != nil {
		o.OnSessionChange(clientapi.SessionChange{
			Session: uint64(s.id), State: uint8(s.state), TTL: s.validity.ttl, Grace: s.validity.grace, Cause: s.endCause,
		})
	}
}
