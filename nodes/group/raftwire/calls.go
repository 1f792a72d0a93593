package raftwire

import (
	"context"
	"fmt"
	"sync"
	"time"

	"lockstep/nodes/peers"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// streamClass separates requests of different urgency into different streams.
type streamClass uint8

const (
	streamClassAppend    streamClass = 1
	streamClassHeartbeat streamClass = 2
	streamClassControl   streamClass = 3
)

type rpcSpec struct {
	node    string
	class   streamClass
	timeout time.Duration
}

type streamPoolKey struct {
	node  string
	class streamClass
}

// streamPool caches idle streams. Each call has exclusive use of its stream. If a call fails, the
// stream is reset so that a delayed request cannot reach Raft and a delayed response cannot be read
// by the next call.
type streamPool struct {
	transport *Transport

	mu          sync.Mutex
	closed      bool
	idleStreams map[streamPoolKey][]*rpcStream
	busyStreams map[*rpcStream]struct{}
}

type rpcStream struct {
	outbound *peers.OutboundStream
	frameBuf []byte
}

// call sends a request and decodes the response into response, on the caller's goroutine.
func (p *streamPool) call(c rpcSpec, encode func(dst []byte) []byte, response any) error {
	s, err := p.acquire(c)
	if err != nil {
		return err
	}
	if err := p.roundTrip(s, c, encode, response); err != nil {
		p.discard(s)
		return fmt.Errorf("raftwire: call to %s: %w", c.node, err)
	}
	p.release(s, c)
	return nil
}

func (p *streamPool) roundTrip(s *rpcStream, c rpcSpec, encode func([]byte) []byte, response any) error {
	deadline := p.transport.deadlineAfter(c.timeout)
	s.frameBuf = endFrame(encode(beginFrame(s.frameBuf[:0])))
	if c.class != streamClassAppend {
		s.frameBuf = prependPadding(s.frameBuf)
	}
	stopStallTimer := func() {}
	if c.class == streamClassControl {
		// Without a leader, the failure detector sends no probes that would notice blocked UDP.
		stopStallTimer = s.outbound.StartStallTimer()
		defer stopStallTimer()
	}
	if err := writeFrame(s.outbound.Stream, s.frameBuf, deadline); err != nil {
		return err
	}
	reply, err := readFrame(s.outbound, deadline)
	stopStallTimer() // any frame proves that the transport works, even if the vote is slow
	for err == nil && c.class == streamClassControl && isVoteInProgressFrame(reply) {
		p.transport.dispatcher.electionTimer.extendForPendingVote()
		reply, err = readFrame(s.outbound, p.transport.deadlineAfter(c.timeout))
	}
	if err == nil && peers.IsPaddingFrame(reply) {
		reply, err = s.outbound.Read()
	}
	if err != nil {
		return err
	}
	return p.transport.decodeResponse(reply, c.node, response)
}

func prependPadding(frame []byte) []byte {
	return append(transport.AppendFrame(nil, peers.PaddingFrame()), frame...)
}

func writeFrame(stream transport.Stream, frame []byte, deadline time.Time) error {
	if len(frame)-transport.FrameHeaderSize > transport.MaxFrameSize {
		return transport.ErrFrameTooLarge
	}
	if err := stream.SetWriteDeadline(deadline); err != nil {
		return err
	}
	_, err := stream.Write(frame)
	return err
}

func readFrame(out *peers.OutboundStream, deadline time.Time) ([]byte, error) {
	if err := out.Stream.SetReadDeadline(deadline); err != nil {
		return nil, err
	}
	return out.Read()
}

func (p *streamPool) acquire(c rpcSpec) (*rpcStream, error) {
	if s, err := p.acquireIdle(c); s != nil || err != nil {
		return s, err
	}
	out, err := p.transport.openStream(c.node, transport.PurposeRaft, c.timeout)
	if err != nil {
		return nil, err
	}
	s := &rpcStream{outbound: out}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		out.Stream.Reset()
		return nil, ErrStopped
	}
	p.busyStreams[s] = struct{}{}
	return s, nil
}

func (p *streamPool) acquireIdle(c rpcSpec) (*rpcStream, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, ErrStopped
	}
	key := streamPoolKey{c.node, c.class}
	for idle := p.idleStreams[key]; len(idle) > 0; {
		s := idle[len(idle)-1]
		idle = idle[:len(idle)-1]
		p.idleStreams[key] = idle
		if s.outbound.IsConnAlive() {
			p.busyStreams[s] = struct{}{}
			return s, nil
		}
	}
	return nil, nil
}

func (p *streamPool) release(s *rpcStream, c rpcSpec) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.busyStreams, s)
	key := streamPoolKey{c.node, c.class}
	if p.closed || len(p.idleStreams[key]) >= maxIdleStreams {
		s.outbound.Stream.Reset()
		return
	}
	p.idleStreams[key] = append(p.idleStreams[key], s)
}

func (p *streamPool) discard(s *rpcStream) {
	s.outbound.Stream.Reset()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.busyStreams, s)
}

func (p *streamPool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, idle := range p.idleStreams {
		for _, s := range idle {
			s.outbound.Stream.Reset()
		}
	}
	p.idleStreams = nil
	for s := range p.busyStreams {
		s.outbound.Stream.Reset()
	}
}

func (t *Transport) contextWithTimeout(d time.Duration) (context.Context, context.CancelFunc) {
	return clocks.WithTimeout(t.ctx, t.clock, d, responseTimeoutError(d))
}

type responseTimeoutError time.Duration

func (e responseTimeoutError) Error() string {
	return fmt.Sprintf("no response within %v", time.Duration(e))
}
