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
	classAppend    streamClass = 1
	classHeartbeat streamClass = 2
	classControl   streamClass = 3
)

// call describes the destination and the timeout of a request.
type call struct {
	node    string
	class   streamClass
	timeout time.Duration
}

// route is the key under which idle streams are pooled.
type route struct {
	node  string
	class streamClass
}

// pool caches idle streams. Each call has exclusive use of its stream. If a call fails, the stream is reset so
// that a delayed request cannot reach Raft and a delayed response cannot be read by the next call.
type pool struct {
	t *Transport

	mu     sync.Mutex
	closed bool
	idle   map[route][]*callStream
	busy   map[*callStream]struct{}
}

type callStream struct {
	out   *peers.Outbound
	frame []byte
}

// call sends a request and decodes the response into response, on the caller's goroutine.
func (p *pool) call(c call, encode func(dst []byte) []byte, response any) error {
	s, err := p.take(c)
	if err != nil {
		return err
	}
	if err := p.roundTrip(s, c, encode, response); err != nil {
		p.drop(s)
		return fmt.Errorf("raftwire: call to %s: %w", c.node, err)
	}
	p.put(s, c)
	return nil
}

func (p *pool) roundTrip(s *callStream, c call, encode func([]byte) []byte, response any) error {
	deadline := p.t.after(c.timeout)
	s.frame = endFrame(encode(beginFrame(s.frame[:0])))
	if c.class != classAppend {
		s.frame = pad(s.frame)
	}
	if err := write(s.out.Stream, s.frame, deadline); err != nil {
		return err
	}
	answer, err := read(s.out, deadline)
	for err == nil && c.class == classControl && isPendingVote(answer) {
		p.t.dispatcher.election.awaitPendingVote()
		answer, err = read(s.out, p.t.after(c.timeout))
	}
	if err == nil && peers.IsPadding(answer) {
		answer, err = s.out.Read()
	}
	if err != nil {
		return err
	}
	return p.t.decode(answer, c.node, response)
}

// pad prepends a peers.Padding frame.
func pad(frame []byte) []byte { return append(transport.AppendFrame(nil, peers.Padding()), frame...) }

func write(stream transport.Stream, frame []byte, deadline time.Time) error {
	if len(frame)-transport.FrameHeader > transport.MaxFrame {
		return transport.ErrFrameTooLarge
	}
	if err := stream.SetWriteDeadline(deadline); err != nil {
		return err
	}
	_, err := stream.Write(frame)
	return err
}

func read(out *peers.Outbound, deadline time.Time) ([]byte, error) {
	if err := out.Stream.SetReadDeadline(deadline); err != nil {
		return nil, err
	}
	return out.Read()
}

// take returns an idle stream, or opens a new one.
func (p *pool) take(c call) (*callStream, error) {
	if s, err := p.reuse(c); s != nil || err != nil {
		return s, err
	}
	out, err := p.t.open(c.node, transport.PurposeRaft, c.timeout)
	if err != nil {
		return nil, err
	}
	s := &callStream{out: out}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		out.Stream.Reset()
		return nil, ErrStopped
	}
	p.busy[s] = struct{}{}
	return s, nil
}

func (p *pool) reuse(c call) (*callStream, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		return nil, ErrStopped
	}
	at := route{c.node, c.class}
	for idle := p.idle[at]; len(idle) > 0; {
		s := idle[len(idle)-1]
		idle = idle[:len(idle)-1]
		p.idle[at] = idle
		if s.out.Alive() {
			p.busy[s] = struct{}{}
			return s, nil
		}
	}
	return nil, nil
}

func (p *pool) put(s *callStream, c call) {
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.busy, s)
	at := route{c.node, c.class}
	if p.closed || len(p.idle[at]) >= maxIdleStreams {
		s.out.Stream.Reset()
		return
	}
	p.idle[at] = append(p.idle[at], s)
}

func (p *pool) drop(s *callStream) {
	s.out.Stream.Reset()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.busy, s)
}

func (p *pool) close() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.closed = true
	for _, idle := range p.idle {
		for _, s := range idle {
			s.out.Stream.Reset()
		}
	}
	p.idle = nil
	for s := range p.busy {
		s.out.Stream.Reset()
	}
}

// within returns a context that is canceled after d or when the transport closes.
func (t *Transport) within(d time.Duration) (context.Context, context.CancelFunc) {
	return clocks.WithTimeout(t.life, t.clock, d, lateError(d))
}

// lateError reports that a peer did not respond within the given time.
type lateError time.Duration

func (e lateError) Error() string { return fmt.Sprintf("no response within %v", time.Duration(e)) }
