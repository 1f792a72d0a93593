package quic

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jonboulle/clockwork"
	quicgo "github.com/quic-go/quic-go"

	"lockstep/transport"
	"lockstep/transport/authn"
)

// conn is a connection to a verified peer.
type conn struct {
	quicConn *quicgo.Conn
	peer     transport.Peer
	ctx      context.Context
	cancel   context.CancelCauseFunc
	// incomingStreams delivers streams whose purpose byte has been read. acceptQueueSlots is a semaphore
	// limiting how many are pending.
	incomingStreams  chan *stream
	acceptQueueSlots chan struct{}
	backlogLimiter   *streamBacklogLimiter
}

var _ transport.Conn = (*conn)(nil)

func (n *Network) newConn(quicConn *quicgo.Conn, peer *authn.VerifiedPeer) (*conn, error) {
	c := &conn{
		quicConn: quicConn, incomingStreams: make(chan *stream), acceptQueueSlots: make(chan struct{}, maxUnacceptedStreams),
		backlogLimiter: &n.backlogLimiter, peer: peer.Peer,
	}
	c.peer.Transport = transport.QUIC
	c.ctx, c.cancel = context.WithCancelCause(context.Background())
	if !n.trackConn(c) {
		return nil, fmt.Errorf("%w: network", transport.ErrClosed)
	}
	context.AfterFunc(quicConn.Context(), func() {
		c.cancel(translateConnError(context.Cause(quicConn.Context())))
		n.untrackConn(c)
	})
	n.deps.Auth.TrackConn(c, peer)
	go c.acceptLoop()
	return c, nil
}

// OpenStream implements transport.Conn.
func (c *conn) OpenStream(ctx context.Context, purpose transport.StreamPurpose) (transport.Stream, error) {
	quicStream, err := c.quicConn.OpenStreamSync(ctx)
	if err != nil {
		return nil, c.translateError(ctx, err)
	}
	return &stream{quicStream: quicStream, purpose: purpose, isPurposeUnsent: true}, nil
}

// AcceptStream implements transport.Conn.
func (c *conn) AcceptStream(ctx context.Context) (transport.Stream, error) {
	if c.ctx.Err() != nil {
		return nil, context.Cause(c.ctx)
	}
	select {
	case s := <-c.incomingStreams:
		return s, nil
	case <-c.ctx.Done():
		return nil, context.Cause(c.ctx)
	case <-ctx.Done():
		return nil, context.Cause(ctx)
	}
}

// Peer implements transport.Conn.
func (c *conn) Peer() transport.Peer { return c.peer }

// Context implements transport.Conn.
func (c *conn) Context() context.Context { return c.ctx }

// Close implements transport.Conn.
func (c *conn) Close(reason string) error {
	reason = transport.TruncateCloseReason(reason)
	if c.quicConn.Context().Err() == nil {
		c.cancel(&transport.CloseError{Reason: reason})
	}
	return c.quicConn.CloseWithError(codeClosed, reason)
}

// acceptLoop reads each incoming stream's purpose byte on a separate goroutine, so that packet loss on one
// stream does not block the others.
func (c *conn) acceptLoop() {
	for {
		quicStream, err := c.quicConn.AcceptStream(context.Background())
		if err != nil {
			return
		}
		if c.peer.Node == "" && !c.acquireAcceptSlot() {
			return
		}
		go c.readPurposeAndEnqueue(quicStream)
	}
}

// acquireAcceptSlot waits for a slot in the accept queue. It returns false if the connection is closed.
func (c *conn) acquireAcceptSlot() bool {
	select {
	case c.acceptQueueSlots <- struct{}{}:
		return true
	default:
	}
	if !c.backlogLimiter.tryAdd(c.peer.Principal, 1) {
		_ = c.Close("too many streams are waiting to be accepted")
		return false
	}
	defer c.backlogLimiter.tryAdd(c.peer.Principal, -1)
	select {
	case c.acceptQueueSlots <- struct{}{}:
		return true
	case <-c.ctx.Done():
		return false
	}
}

func (c *conn) readPurposeAndEnqueue(quicStream *quicgo.Stream) {
	if c.peer.Node == "" {
		defer func() { <-c.acceptQueueSlots }()
	}
	var purpose [1]byte
	_ = quicStream.SetReadDeadline(clockwork.NewRealClock().Now().Add(purposeReadTimeout)) // cannot fail on an open stream
	if n, _ := quicStream.Read(purpose[:]); n == 0 {
		// The stream was reset, or its first byte never arrived.
		quicStream.CancelRead(codeStreamReset)
		quicStream.CancelWrite(codeStreamReset)
		return
	}
	_ = quicStream.SetReadDeadline(time.Time{})
	select {
	case c.incomingStreams <- &stream{quicStream: quicStream, purpose: transport.StreamPurpose(purpose[0])}:
	case <-c.ctx.Done():
	}
}

const purposeReadTimeout = 10 * time.Second

// translateError translates a failed call's error, preferring the context's cause or the
// connection's close reason.
func (c *conn) translateError(ctx context.Context, err error) error {
	if ctx.Err() != nil && errors.Is(err, context.Cause(ctx)) {
		return context.Cause(ctx)
	}
	if c.ctx.Err() != nil {
		return context.Cause(c.ctx)
	}
	return translateConnError(err)
}
