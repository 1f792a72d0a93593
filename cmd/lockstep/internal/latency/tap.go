package latency

import (
	"context"
	"sync/atomic"
	"time"

	"lockstep/transport"
)

// tap is a network that records when requests are written and answers are read.
type tap struct {
	transport.Network

	// wrote is the start of the first write since it was set to 0, and read the end of the last read, in nanoseconds since 1970.
	wrote, read atomic.Int64
}

var _ transport.Network = (*tap)(nil)

// Dial implements transport.Network.
func (t *tap) Dial(ctx context.Context, address string) (transport.Conn, error) {
	c, err := t.Network.Dial(ctx, address)
	if err != nil {
		return nil, err
	}
	return tappedConn{c, t}, nil
}

type tappedConn struct {
	transport.Conn
	tap *tap
}

// OpenStream implements transport.Conn. It taps only the stream of requests and answers.
func (c tappedConn) OpenStream(ctx context.Context, purpose transport.Purpose) (transport.Stream, error) {
	s, err := c.Conn.OpenStream(ctx, purpose)
	if err != nil || purpose != transport.PurposeOps {
		return s, err
	}
	return tappedStream{s, c.tap}, nil
}

type tappedStream struct {
	transport.Stream
	tap *tap
}

// Write implements transport.Stream.
func (s tappedStream) Write(p []byte) (int, error) {
	s.tap.wrote.CompareAndSwap(0, time.Now().UnixNano())
	return s.Stream.Write(p)
}

// Read implements transport.Stream.
func (s tappedStream) Read(p []byte) (int, error) {
	n, err := s.Stream.Read(p)
	s.tap.read.Store(time.Now().UnixNano())
	return n, err
}
