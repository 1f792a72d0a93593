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
	// opsQueue is the size of the request write buffer in bytes.
	opsQueue = 4 << 20
	// smallQueue is the write buffer size for heartbeats and watch requests.
	smallQueue = 256 << 10
)

// conn is an established connection to a node. It is closed when any of its streams fails.
type conn struct {
	link    *link
	raw     transport.Conn
	address string
	welcome *lockstepv1.Welcome
	ops     *channel

	// ctx is canceled when the connection is closed.
	ctx    context.Context
	cancel context.CancelCauseFunc

	// Guarded by link.mu.
	pending map[uint64]*call
	lastID  uint64
	// heard is when the last frame arrived.
	heard time.Time
	// owedSince is when a sweep first found requests pending on an unresponsive node.
	owedSince time.Time
	// useful is set once the node has sent any response after its Welcome.
	useful bool
	// direct is set once the node has acknowledged heartbeats as leader. It closes the heartbeat stream
	// if it steps down.
	direct   bool
	beats    *heartbeatStream
	detector failureDetector
	// kick wakes the heartbeat loop early.
	kick chan struct{}
	// read is closed when readOps has returned.
	read chan struct{}

	// confirming is set while a watch confirmation is pending.
	confirming atomic.Bool
	closeOnce  sync.Once
}

// channel is a stream with many writers and one reader.
type channel struct {
	stream transport.Stream
	frames *transport.FrameReader
	out    *transport.FrameWriter
}

// openChannel opens a stream and sends a Hello. The caller must read the Welcome.
func openChannel(
	ctx context.Context, raw transport.Conn, purpose transport.Purpose, hello *lockstepv1.Hello, queue int,
) (*channel, error) {
	stream, err := raw.OpenStream(ctx, purpose)
	if err != nil {
		return nil, err
	}
	c := &channel{
		stream: stream,
		frames: transport.NewFrameReader(stream, transport.MaxFrame),
		out:    transport.NewFrameWriter(stream, queue),
	}
	if err := c.out.TryEnqueueMessage(hello); err != nil {
		c.close(err)
		return nil, err
	}
	return c, nil
}

// open opens an additional stream that is closed with the connection.
func (c *conn) open(purpose transport.Purpose) (*channel, error) {
	client := c.link.cluster
	ctx, cancel := client.withTimeout(c.ctx, client.cfg.DialTimeout)
	defer cancel()
	ch, err := openChannel(ctx, c.raw, purpose, client.hello(), smallQueue)
	if err == nil {
		context.AfterFunc(c.ctx, func() { ch.close(context.Cause(c.ctx)) })
	}
	return ch, err
}

func (c *channel) close(why error) {
	c.out.Fail(why)
	c.stream.Reset()
}

// readWelcome reads the Welcome, the first frame of every stream.
func (c *channel) readWelcome() (*lockstepv1.Welcome, error) {
	w := new(lockstepv1.Welcome)
	if err := transport.ReadMessage(c.frames, w); err != nil {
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
func (l *link) openConn(ctx context.Context, address string) (*conn, error) {
	return l.cluster.deps.dials.do(ctx, l.cluster.mono(), address, func() (*conn, error) {
		return l.dial(ctx, address, false /* ignoreEpoch */)
	})
}

// openWithRetry dials one specific node, and retries while that node is busy.
func (l *link) openWithRetry(ctx context.Context, address string, ignoreEpoch bool) (*conn, error) {
	ctx, cancel := l.cluster.withTimeout(ctx, l.cluster.cfg.DialTimeout)
	defer cancel()
	for n := 1; ; n++ {
		c, err := l.dial(ctx, address, ignoreEpoch)
		if !errors.Is(err, transport.ErrBusy) || !l.cluster.pause(ctx, n) {
			return c, err
		}
	}
}

// dial connects to a node and performs the handshake. If ignoreEpoch is set, the client does not send
// its epoch and does not adopt the node's epoch.
func (l *link) dial(ctx context.Context, address string, ignoreEpoch bool) (*conn, error) {
	dialing, cancel := l.cluster.withTimeout(ctx, l.cluster.cfg.DialTimeout)
	defer cancel()
	raw, err := l.cluster.deps.Network.Dial(dialing, address)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", address, dialError(address, err))
	}
	c := &conn{link: l, raw: raw, address: address, pending: make(map[uint64]*call), kick: make(chan struct{}, 1)}
	c.ctx, c.cancel = context.WithCancelCause(l.ctx)
	if err := c.handshake(ctx, ignoreEpoch); err != nil {
		c.close(err)
		return nil, fmt.Errorf("%s: %w", address, err)
	}
	return c, nil
}

// dialError classifies a dial failure, marking certificate rejections as permanent. For hostnames, it
// keeps the original error, which includes DNS details.
func dialError(address string, err error) error {
	if errors.Is(err, transport.ErrNotTLS) {
		return transport.ErrNotTLS
	}
	if _, is := netip.ParseAddrPort(address); is == nil &&
		(errors.Is(err, context.DeadlineExceeded) || errors.Is(err, transport.ErrUnreachable)) {
		return &silentError{address, err}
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
	hello := c.link.cluster.hello()
	if ignoreEpoch {
		hello.Epoch, hello.ClusterId = 0, ""
	}
	// This also closes the connection to a peer that accepts it and then sends nothing.
	stop := context.AfterFunc(ctx, func() { c.raw.Close("handshake timed out") })
	defer stop()
	ops, err := openChannel(ctx, c.raw, transport.PurposeOps, hello, opsQueue)
	if err != nil {
		return err
	}
	c.ops = ops
	asked := c.link.cluster.mono().Now()
	w, err := ops.readWelcome()
	if err != nil {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		return err
	}
	c.welcome, c.detector.roundTrip = w, c.link.cluster.mono().Since(asked)
	if !ignoreEpoch {
		return c.link.cluster.noteWelcome(w)
	}
	if p := w.GetProblem(); p != nil {
		_, err = classify(p)
	}
	return err
}

// exchange sends one request and reads the response. The connection must not be attached to a link,
// and is closed if ctx is done first.
func (c *conn) exchange(ctx context.Context, request *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	stop := context.AfterFunc(ctx, func() { c.close(context.Cause(ctx)) })
	defer stop()
	if err := c.ops.out.TryEnqueueMessage(request); err != nil {
		return nil, err
	}
	response := new(lockstepv1.NodeFrame)
	return response, transport.ReadMessage(c.ops.frames, response)
}

// node returns the ID of the node at the other end.
func (c *conn) node() string { return c.welcome.GetNode() }

// markAliveLocked records that the node is alive.
func (c *conn) markAliveLocked() {
	c.heard = c.link.cluster.mono().Now()
	c.detector.heard()
	c.owedSince = time.Time{}
	c.useful = true
}

// close closes the connection and cancels its context, which notifies the link.
func (c *conn) close(why error) {
	c.closeOnce.Do(func() {
		c.cancel(why)
		if c.ops != nil {
			c.ops.close(why)
		}
		c.raw.Close(why.Error())
	})
}

// readOps dispatches responses to their callers and events to their sessions.
func (c *conn) readOps() {
	defer close(c.read)
	for c.ctx.Err() == nil {
		f := new(lockstepv1.NodeFrame)
		if err := transport.ReadMessage(c.ops.frames, f); err != nil {
			c.close(fmt.Errorf("connection to %s: %w", c.address, err))
			return
		}
		if f.GetRejection().GetFederated() { // the cluster may have joined a federation since the Welcome
			c.link.cluster.federated.Store(true)
		}
		if c.link.feed(c, f) {
			continue
		}
		// An unknown ID belongs to a request that was dropped.
		if asked := c.link.take(c, f.GetId()); asked != nil {
			c.link.dispatch(asked, c, f)
		}
	}
}

// stamp returns the current time on the observer's clock, or 0 if there is no observer. Call it just
// before reading the client's clocks.
func (c *Cluster) stamp() time.Duration {
	if c.deps.Observer == nil {
		return 0
	}
	return c.deps.Observer.Now()
}

// observeRequestLocked reports a request that is about to be sent on n.
func (l *link) observeRequestLocked(c *call, n *conn) {
	o := l.cluster.deps.Observer
	if o == nil {
		return
	}
	if c.name == 0 {
		c.name = l.cluster.lastCall.Add(1)
	}
	o.Request(clientapi.Sending{Call: c.name, Attempt: c.attempts + 1, Node: n.node(), Frame: &c.frame})
}

// observeResponse reports a response that arrived on n.
func (l *link) observeResponse(c *call, n *conn, f *lockstepv1.NodeFrame) {
	if o := l.cluster.deps.Observer; o != nil {
		o.Response(clientapi.Sending{Call: c.name, Attempt: c.attempts, Node: n.node(), Frame: &c.frame}, f)
	}
}

// observeAcknowledged reports an acknowledgment to the observer. sent is the send time on the observer's clock.
func (s *Session) observeAcknowledged(what clientapi.Acknowledged, sent time.Duration, behind bool) {
	if o := s.cluster.deps.Observer; o != nil {
		o.Acknowledged(clientapi.Acknowledgement{
			Session: uint64(s.id), What: what, Sent: sent,
			TTL: s.lifetime.ttl, Grace: s.lifetime.grace, Behind: behind,
		})
	}
}

// observeChangeLocked reports the session's state.
func (s *Session) observeChangeLocked() {
	if o := s.cluster.deps.Observer; o != nil {
		o.SessionChanged(clientapi.SessionChange{
			Session: uint64(s.id), State: uint8(s.state), TTL: s.lifetime.ttl, Grace: s.lifetime.grace, Cause: s.cause,
		})
	}
}
