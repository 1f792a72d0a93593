package peers

import (
	"context"
	"sync"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/fairshare"
	"lockstep/transport"
)

// StreamHandler serves an accepted stream on its own goroutine. ctx is canceled when the connection or the
// Manager closes. Unless it sets ServeNextFrame, the handler must call CloseWrite or Reset before
// returning. It must also drain or reset streams from other nodes; the Manager drains client streams.
type StreamHandler func(ctx context.Context, in *InboundStream)

// InboundStream is an accepted stream. The Manager has already checked its Hello and sent the Welcome.
type InboundStream struct {
	Conn   transport.Conn
	Stream transport.Stream
	// FrameReader reads the frames after the Hello.
	FrameReader *transport.FrameReader
	// Hello is cleared before ServeNextFrame is called, to save memory on idle streams.
	Hello *lockstepv1.Hello
	// WelcomeMembers is the member list that was sent in the Welcome. It is cleared with Hello.
	WelcomeMembers []*lockstepv1.Member
	// Peer identifies the other end, according to its certificate.
	Peer transport.Peer
	// UsageAccount tracks the client's resource usage, including for relayed requests. It is nil for internal
	// streams between nodes.
	UsageAccount *fairshare.Account
	// WriterPool is the pool to use for the stream's FrameWriter.
	WriterPool *transport.WorkerPool
	// ServeNextFrame lets a handler return while its stream is still open. If it is set, the Manager calls it
	// repeatedly until it returns false, and each call reads one frame. On transports that support
	// parking, an idle stream then needs no goroutine.
	ServeNextFrame func() (more bool)
}

// runFrameLoop calls ServeNextFrame until it returns false, and then calls onDone. If the stream
// becomes idle, it may return early to free its goroutine. The loop then resumes on the pool when more
// data arrives.
func (in *InboundStream) runFrameLoop(pool *transport.WorkerPool, onDone func()) {
	var run func()
	resume := func() { pool.Go(run) }
	run = func() {
		for more := in.ServeNextFrame != nil; more; more = in.ServeNextFrame() {
			if in.FrameReader.Park(resume) {
				return
			}
		}
		onDone()
	}
	run()
}

// OutboundStream is a stream to another node. The caller may write to Stream immediately. It must read
// with Read, which consumes the Welcome first.
type OutboundStream struct {
	Stream transport.Stream
	// Node is the node at the other end.
	Node string

	link        *peerLink
	conn        transport.Conn
	frameReader *transport.FrameReader
	welcomeOnce sync.Once
	welcome     *lockstepv1.Welcome
	welcomeErr  error
}

// IsConnAlive reports whether the stream's connection is still open.
func (o *OutboundStream) IsConnAlive() bool { return o.conn.Context().Err() == nil }

// ConnClosedCh returns a channel that is closed when the underlying connection closes.
func (o *OutboundStream) ConnClosedCh() <-chan struct{} { return o.conn.Context().Done() }

// Welcome reads the other node's Welcome. Later calls return the same result. If the stream was
// rejected, it returns a *RejectedError. It must not run concurrently with Read.
func (o *OutboundStream) Welcome() (*lockstepv1.Welcome, error) {
	o.welcomeOnce.Do(o.readWelcome)
	return o.welcome, o.welcomeErr
}

// Read returns the payload of the next frame after the Welcome. The payload is valid until the next
// call. It can return any error from Welcome or transport.FrameReader.Read.
func (o *OutboundStream) Read() ([]byte, error) {
	if _, err := o.Welcome(); err != nil {
		return nil, err
	}
	return o.frameReader.Read()
}

func (o *OutboundStream) readWelcome() {
	welcome := new(lockstepv1.Welcome)
	if err := transport.ReadMessage(o.frameReader, welcome); err != nil {
		o.welcomeErr = err
		return
	}
	o.welcome = welcome
	if welcome.GetProblem() != nil {
		o.welcomeErr = &RejectedError{Node: o.Node, Problem: welcome.GetProblem()}
	}
}
