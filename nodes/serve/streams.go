package serve

import (
	"context"
	"errors"
	"io"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/peers"
	"lockstep/transport"
)

// overflowDrainTimeout is how long a client has to read the queued responses after its send buffer
// overflows. Even if it only reads some of them, it has fewer requests to retry.
const overflowDrainTimeout = 5 * time.Second

type streamSink struct {
	*transport.FrameWriter
	stream transport.Stream
	clock  clockwork.Clock
	// ctx is canceled when the node stops reading the stream.
	ctx context.Context
	// drainDoneCh is nil until the stream overflows. It is closed when drain finishes.
	drainDoneCh atomic.Pointer[chan struct{}]
}

func (s *streamSink) disconnect(cause error) {
	if errors.Is(cause, errSendBufferFull) {
		s.Shutdown()
		if done := make(chan struct{}); s.drainDoneCh.CompareAndSwap(nil, &done) {
			go s.drain(done)
		}
		return
	}
	s.Fail(cause)
	s.stream.Reset()
}

// drain flushes the queued frames and then closes the stream. If they were dropped, the client would
// retry all of its requests and overflow the next stream too.
func (s *streamSink) drain(done chan<- struct{}) {
	defer close(done)
	ctx, cancel := clockwork.WithTimeout(s.ctx, s.clock, overflowDrainTimeout)
	defer cancel()
	if s.Close(ctx) == nil && s.stream.CloseWrite() == nil {
		<-ctx.Done() // a reset would discard data in flight
	}
	s.disconnect(errSlowReader)
}

// serveStream creates a Caller for an ops or heartbeat stream, and passes the stream's requests to it.
func (s *Server) serveStream(ctx context.Context, in *peers.InboundStream) {
	bytes, reads := maxUnsentBytes, maxPendingReads
	if in.Stream.Purpose() == transport.PurposeHeartbeat {
		bytes, reads = heartbeatSendBufferBytes, maxPendingHeartbeatBatches
	}
	conn := s.refConnForStream(ctx, in)
	ctx, cancel := context.WithCancel(ctx)
	writer := in.WriterPool.NewWriter(deadlineWriter{in.Stream, s.clocks.Mono}, bytes, newResponseBytesTracker(in.UsageAccount))
	out := &streamSink{FrameWriter: writer, stream: in.Stream, clock: s.clocks.Mono, ctx: ctx}
	c := s.newCaller(conn, out)
	c.streamPurpose, c.pendingReadSem = in.Stream.Purpose(), make(chan struct{}, reads)
	_, isWebSocket := in.Conn.(gatewayConn)
	var memberWatch *memberListWatch
	if !conn.isRelayed && (isWebSocket || c.streamPurpose == transport.PurposeHeartbeat) {
		memberWatch = s.watchMemberList(out, in.WelcomeMembers)
	}
	if s.requestMeter != nil && !c.conn.isRelayed && c.streamPurpose == transport.PurposeOps {
		c.meteredSink = &meteredSink{frameSink: out, server: s, protocol: ProtocolNative}
		if isWebSocket {
			c.meteredSink.protocol = ProtocolWebSocket
		}
		c.frameSink = c.meteredSink
	}
	in.ServeNextFrame = func() bool {
		var err error
		switch drained := out.drainDoneCh.Load(); {
		case drained == nil:
			err = c.readAndSubmit(ctx, in.FrameReader)
		case conn.isRelayed: // unread data would block the connection between the nodes
			_, err = in.FrameReader.Read()
		default: // there is no space for more responses
			<-*drained
			err = errSlowReader
		}
		if err != nil {
			c.meteredSink.recordAbandoned(OutcomeCancelled)
			c.releaseResources()
			if memberWatch != nil {
				memberWatch.stopWatching()
			}
			out.closeAfterReadError(ctx, err)
			cancel() // drops this stream's commands that are still queued
		}
		return err == nil
	}
}

func (s *streamSink) closeAfterReadError(ctx context.Context, err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, transport.ErrMalformed) || errors.Is(err, transport.ErrFrameTooLarge) ||
		errors.As(err, new(*fairshare.LimitError)) {
		// The client has finished, or has sent a malformed frame. Deliver the remaining replies
		// before the stream ends.
		_ = s.Close(ctx) // the stream ends either way
		_ = s.stream.CloseWrite()
		return
	}
	s.disconnect(err)
}

func (s *Server) refConnForStream(ctx context.Context, in *peers.InboundStream) *clientConn {
	if h := in.Hello; h.GetKind() == lockstepv1.Hello_KIND_RELAY {
		client := transport.Peer{
			Principal: h.GetRelayedPrincipal(), Address: h.GetRelayedAddress(),
			Credential: h.GetRelayedSerial(), IssuedAt: time.Unix(h.GetRelayedIssuedS(), 0),
		}
		return s.clientConns.refConn(connKey{relayNode: h.GetFromNode(), connID: h.GetRelayedConnection(), principal: client.Principal},
			client, in.UsageAccount)
	}
	if g, ok := in.Conn.(gatewayConn); ok {
		return s.clientConns.refConn(g.key, in.Peer, in.UsageAccount)
	}
	c := s.clientConns.refConn(connKey{directConn: in.Conn, principal: in.Peer.Principal}, in.Peer, in.UsageAccount)
	c.cleanupOnce.Do(func() { context.AfterFunc(ctx, func() { s.clientConns.removeIfUnused(c) }) })
	return c
}

func (c *Caller) readAndSubmit(ctx context.Context, frames *transport.FrameReader) error {
	payload, err := frames.Read()
	if errors.Is(err, transport.ErrFrameTooLarge) {
		c.sendProblem(0, invalidRequestProblem("a frame is too large: %v", err))
	}
	if full, ok := errors.AsType[*fairshare.LimitError](err); ok {
		c.sendProblem(0, resourceExhaustedProblem(full))
		c.pendingThrottleDelay = memoryLimitPause
		c.pauseIfOverLimit(ctx)
	}
	if err != nil {
		return err
	}
	if ctx.Err() != nil { // a closed connection cannot be throttled, so drop its buffered requests
		return context.Cause(ctx)
	}
	request := new(lockstepv1.ClientFrame)
	if err := transport.DecodeRequest(payload, request); err != nil {
		c.sendProblem(0, invalidRequestProblem("invalid request: %v", err))
		return err
	}
	c.submit(ctx, request, payload)
	return nil
}
