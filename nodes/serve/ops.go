package serve

import (
	"context"
	"errors"
	"io"
	"time"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/peers"
	"lockstep/nodes/share"
	"lockstep/transport"
)

// streamSink is the sink of a stream.
type streamSink struct {
	*transport.FrameWriter
	stream transport.Stream
}

func (o streamSink) end(why error) {
	o.Fail(why)
	o.stream.Reset()
}

// serveStream creates a Caller for an ops or heartbeat stream, and passes the stream's requests to it.
func (s *Server) serveStream(ctx context.Context, in *peers.Inbound) {
	bytes, reads := maxUnsentBytes, maxReads
	if in.Stream.Purpose() == transport.PurposeHeartbeat {
		bytes, reads = heartbeatBytes, maxHeartbeatBatches
	}
	out := streamSink{in.Writers.NewWriter(deadlineWriter{in.Stream, s.clocks.Mono}, bytes, unread(in.Account)), in.Stream}
	c := s.newCaller(s.enter(ctx, in), out)
	c.purpose, c.reads = in.Stream.Purpose(), make(chan struct{}, reads)
	if s.meter != nil && !c.conn.relay && c.purpose == transport.PurposeOps {
		c.metered = &meteredSink{sink: out, server: s}
		c.out = c.metered
	}
	ctx, gone := context.WithCancel(ctx)
	in.Next = func() bool {
		err := c.handleNext(ctx, in.Frames)
		if err != nil {
			c.metered.abandon(OutcomeCancelled)
			c.leave()
			out.finish(ctx, err)
			gone() // drops this stream's commands that are still queued
		}
		return err == nil
	}
}

// finish ends a stream after a read error.
func (o streamSink) finish(ctx context.Context, err error) {
	if errors.Is(err, io.EOF) || errors.Is(err, transport.ErrMalformed) || errors.Is(err, transport.ErrFrameTooLarge) ||
		errors.As(err, new(*share.FullError)) {
		// The client has finished, or has sent a malformed frame. Deliver the remaining replies
		// before the stream ends.
		_ = o.Close(ctx) // the stream ends either way
		_ = o.stream.CloseWrite()
		return
	}
	o.end(err)
}

// enter returns the client connection that a stream belongs to.
func (s *Server) enter(ctx context.Context, in *peers.Inbound) *conn {
	if h := in.Hello; h.GetKind() == lockstepv1.Hello_KIND_RELAY {
		client := transport.Peer{
			Principal: h.GetRelayedPrincipal(), Address: h.GetRelayedAddress(),
			Serial: h.GetRelayedSerial(), Issued: time.Unix(h.GetRelayedIssuedS(), 0),
		}
		return s.conns.enter(connKey{node: h.GetFromNode(), number: h.GetRelayedConnection(), principal: client.Principal}, client, in.Account)
	}
	c := s.conns.enter(connKey{conn: in.Conn, principal: in.Peer.Principal}, in.Peer, in.Account)
	c.watched.Do(func() { context.AfterFunc(ctx, func() { s.conns.forget(c) }) })
	return c
}

func (c *Caller) handleNext(ctx context.Context, frames *transport.FrameReader) error {
	payload, err := frames.Read()
	if errors.Is(err, transport.ErrFrameTooLarge) {
		c.problem(0, invalid("a frame is too large: %v", err))
	}
	if full, is := errors.AsType[*share.FullError](err); is {
		c.problem(0, exhausted(full))
		c.pause = pauseWithoutMemory
		c.backOff(ctx)
	}
	if err != nil {
		return err
	}
	request := new(lockstepv1.ClientFrame)
	if err := transport.DecodeRequest(payload, request); err != nil {
		c.problem(0, invalid("invalid request: %v", err))
		return err
	}
	c.submit(ctx, request, payload)
	return nil
}
