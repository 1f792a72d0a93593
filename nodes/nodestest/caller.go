package nodestest

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/peers"
	"lockstep/transport"
)

// ErrStreamClosed is returned by calls that were pending when the stream ended.
var ErrStreamClosed = errors.New("nodestest: the stream has ended")

// Connect opens a client connection to a node.
func (c *Cluster) Connect(network transport.Network, node string) transport.Conn {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), awaitTimeout)
	defer cancel()
	conn, err := network.Dial(ctx, c.Address(node))
	require.NoError(c.t, err)
	return conn
}

// OpenStream opens a stream and sends a Hello. The first frame of the returned reader is the
// Welcome.
func OpenStream(tb testing.TB, conn transport.Conn, purpose transport.StreamPurpose) (transport.Stream, *transport.FrameReader) {
	tb.Helper()
	stream, err := conn.OpenStream(context.Background(), purpose)
	require.NoError(tb, err)
	hello := &lockstepv1.Hello{Kind: lockstepv1.Hello_KIND_CLIENT, Version: peers.ProtocolVersion}
	frame, err := transport.AppendMessage(nil, hello)
	require.NoError(tb, err)
	_, err = stream.Write(frame)
	require.NoError(tb, err)
	return stream, transport.NewFrameReader(stream, transport.MaxFrameSize)
}

// RawClient is a raw protocol client for an ops stream. It does not retry or track sessions and grants.
type RawClient struct {
	t      testing.TB
	Stream transport.Stream
	// writeLock serializes Send. A mutex would keep synctest time from advancing while a write is blocked
	// on flow control.
	writeLock chan struct{}

	mu            sync.Mutex
	lastRequestID uint64
	pendingByID   map[uint64]chan *lockstepv1.NodeFrame
	pushedEvents  []*lockstepv1.SessionEvents
	closed        bool
	done          chan struct{}
}

// NewRawClient opens an ops stream.
func NewRawClient(tb testing.TB, conn transport.Conn) *RawClient {
	tb.Helper()
	return newRawClient(tb, conn, transport.PurposeOps)
}

func newRawClient(tb testing.TB, conn transport.Conn, purpose transport.StreamPurpose) *RawClient {
	tb.Helper()
	stream, frames := OpenStream(tb, conn, purpose)
	c := &RawClient{t: tb, Stream: stream, pendingByID: make(map[uint64]chan *lockstepv1.NodeFrame), done: make(chan struct{})}
	c.writeLock = make(chan struct{}, 1)
	welcome := new(lockstepv1.Welcome)
	require.NoError(tb, transport.ReadMessage(frames, welcome))
	require.Nil(tb, welcome.GetProblem())
	go c.readLoop(frames)
	return c
}

// Done returns a channel that is closed when the stream has ended.
func (c *RawClient) Done() <-chan struct{} { return c.done }

func (c *RawClient) readLoop(frames *transport.FrameReader) {
	defer c.failPendingCalls()
	for {
		f := new(lockstepv1.NodeFrame)
		if transport.ReadMessage(frames, f) != nil {
			return
		}
		c.mu.Lock()
		if f.GetId() == 0 && f.GetSessionEvents() != nil {
			c.pushedEvents = append(c.pushedEvents, f.GetSessionEvents())
		}
		response := c.pendingByID[f.GetId()]
		delete(c.pendingByID, f.GetId())
		c.mu.Unlock()
		if response != nil {
			response <- f
		}
	}
}

func (c *RawClient) failPendingCalls() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed = true
	for _, response := range c.pendingByID {
		close(response)
	}
	clear(c.pendingByID)
	close(c.done)
}

// Send sends a request and returns the channel on which the response will arrive. If the stream
// ends first, the channel is closed without a response.
func (c *RawClient) Send(body *lockstepv1.ClientFrame) (<-chan *lockstepv1.NodeFrame, error) {
	c.writeLock <- struct{}{}
	defer func() { <-c.writeLock }()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return nil, ErrStreamClosed
	}
	c.lastRequestID++
	f := proto.CloneOf(body)
	f.Id = c.lastRequestID
	response := make(chan *lockstepv1.NodeFrame, 1)
	c.pendingByID[f.Id] = response
	frame, err := transport.AppendMessage(nil, f)
	if err != nil {
		return nil, err
	}
	c.mu.Unlock()
	_, err = c.Stream.Write(frame)
	c.mu.Lock()
	if err != nil {
		delete(c.pendingByID, f.Id)
		return nil, fmt.Errorf("%w: %w", ErrStreamClosed, err)
	}
	return response, nil
}

// Call sends a request and waits for the response. It returns ErrStreamClosed if the stream ends
// first.
func (c *RawClient) Call(body *lockstepv1.ClientFrame) (*lockstepv1.NodeFrame, error) {
	response, err := c.Send(body)
	if err != nil {
		return nil, err
	}
	f, ok := <-response
	if !ok {
		return nil, ErrStreamClosed
	}
	return f, nil
}

// MustCall is like Call, but fails the test if the stream ends.
func (c *RawClient) MustCall(body *lockstepv1.ClientFrame) *lockstepv1.NodeFrame {
	c.t.Helper()
	f, err := c.Call(body)
	require.NoError(c.t, err)
	return f
}

// TakePushedEvents returns and removes the events that the node has pushed so far.
func (c *RawClient) TakePushedEvents() []*lockstepv1.SessionEvents {
	c.mu.Lock()
	defer c.mu.Unlock()
	pushed := c.pushedEvents
	c.pushedEvents = nil
	return pushed
}
