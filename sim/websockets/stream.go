package websockets

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/coder/websocket"
	"github.com/jonboulle/clockwork"
	"google.golang.org/protobuf/proto"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/transport"
)

// maxBatchBytes is the protobuf size at which a message is full. It keeps the JSON below the node's limit.
const maxBatchBytes = 32 << 10

// heartbeatResponseTimeout is the longest that the Java, Python and TypeScript clients wait on a heartbeat socket.
// The Go client has no such timeout, because its native streams share a connection and fail together.
const heartbeatResponseTimeout = 3 * time.Second

// stream translates a native stream to a WebSocket. The first Read connects, so the client measures
// the whole upgrade as its round trip.
type stream struct {
	conn    *conn
	purpose transport.StreamPurpose
	ctx     context.Context
	cancel  context.CancelCauseFunc

	// hello is set before helloCh is closed, and socket before welcomedCh is closed.
	hello               *lockstepv1.Hello
	socket              *websocket.Conn
	helloCh, welcomedCh chan struct{}

	// Only Write uses unsent, and only Read uses unread and hasConnected.
	unsent, unread bytes.Buffer
	hasConnected   bool

	// responseTimer is nil unless a heartbeat socket is waiting for a message.
	mu            sync.Mutex
	responseTimer clockwork.Timer
}

func newStream(c *conn, purpose transport.StreamPurpose) *stream {
	s := &stream{conn: c, purpose: purpose, helloCh: make(chan struct{}), welcomedCh: make(chan struct{})}
	s.ctx, s.cancel = context.WithCancelCause(c.ctx)
	return s
}

// Write sends the whole frames that it has been given so far. It keeps the Hello to check the Welcome against it.
func (s *stream) Write(p []byte) (int, error) {
	s.unsent.Write(p)
	for {
		batch := s.nextBatch()
		if len(batch) == 0 {
			return len(p), nil
		}
		s.startResponseTimer()
		if err := s.await(s.welcomedCh); err != nil {
			return 0, err
		}
		if err := s.socket.Write(context.Background(), websocket.MessageText, encodeMessage(batch)); err != nil {
			return 0, s.fail(err)
		}
	}
}

func (s *stream) startResponseTimer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.purpose == transport.PurposeHeartbeat && s.responseTimer == nil {
		s.responseTimer = s.conn.network.Clock.AfterFunc(heartbeatResponseTimeout, s.Reset)
	}
}

func (s *stream) stopResponseTimer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.responseTimer != nil {
		s.responseTimer.Stop()
		s.responseTimer = nil
	}
}

func (s *stream) nextBatch() (batch []proto.Message) {
	for batchBytes := 0; batchBytes < maxBatchBytes && s.unsent.Len() >= transport.FrameHeaderSize; {
		size := transport.FrameHeaderSize + int(binary.BigEndian.Uint32(s.unsent.Bytes()))
		if size > s.unsent.Len() {
			break
		}
		payload := s.unsent.Next(size)[transport.FrameHeaderSize:]
		if s.hello == nil {
			s.hello = new(lockstepv1.Hello)
			check(proto.Unmarshal(payload, s.hello))
			close(s.helloCh)
			continue
		}
		request := newRequest(s.purpose)
		check(proto.Unmarshal(payload, request))
		batch = append(batch, s.conn.binder.translateRequest(s.purpose, request)...)
		batchBytes += size
	}
	return batch
}

func (s *stream) Read(p []byte) (int, error) {
	if !s.hasConnected {
		s.hasConnected = true
		welcome, err := s.connect()
		if err != nil {
			return 0, s.fail(err)
		}
		s.unread.Write(must(transport.AppendMessage(nil, welcome)))
		if welcome.GetProblem() == nil {
			close(s.welcomedCh)
		} else {
			s.Reset()
		}
	}
	for s.unread.Len() == 0 {
		if s.ctx.Err() != nil {
			return 0, context.Cause(s.ctx)
		}
		_, message, err := s.socket.Read(context.Background())
		if err != nil {
			return 0, s.fail(err)
		}
		s.stopResponseTimer()
		for _, response := range decodeMessage(message, func() proto.Message { return newResponse(s.purpose) }) {
			if s.conn.binder.filterResponse(s.purpose, response) {
				s.unread.Write(must(transport.AppendMessage(nil, response)))
			}
		}
	}
	return s.unread.Read(p)
}

// connect opens the socket, and returns the Welcome that the node would have sent in response to the Hello.
func (s *stream) connect() (*lockstepv1.Welcome, error) {
	if err := s.await(s.helloCh); err != nil {
		return nil, err
	}
	raw, err := s.conn.network.DialSocket(s.ctx, s.conn.address)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", transport.ErrUnreachable, err)
	}
	context.AfterFunc(s.ctx, func() { _ = raw.Close() })
	path := requestsPath
	if s.purpose == transport.PurposeWatch {
		path = watchesPath
	}
	httpTransport := &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return raw, nil }}
	socket, response, err := websocket.Dial(s.ctx, "ws://node"+path, &websocket.DialOptions{
		HTTPClient: &http.Client{Transport: httpTransport}, HTTPHeader: http.Header{serialHeader: {s.conn.network.CertSerial}},
	})
	switch {
	case err == nil:
	case response == nil:
		return nil, err
	case response.StatusCode == http.StatusUnauthorized:
		return &lockstepv1.Welcome{Problem: &lockstepv1.Problem{Code: lockstepv1.Code_CODE_NOT_PERMITTED, Detail: err.Error()}}, nil
	default:
		return nil, fmt.Errorf("%w: %w", transport.ErrBusy, err)
	}
	// Otherwise the library's finalizer would close it, at a time that depends on the garbage collector.
	context.AfterFunc(s.ctx, func() { _ = socket.CloseNow() })
	socket.SetReadLimit(-1)
	s.socket = socket

	_, message, err := socket.Read(context.Background())
	if err != nil {
		return nil, err
	}
	frames := decodeMessage(message, func() proto.Message { return new(lockstepv1.Welcome) })
	if len(frames) != 1 {
		check(fmt.Errorf("the first message must hold only the Welcome: %s", message))
	}
	welcome := frames[0].(*lockstepv1.Welcome)
	if welcome.GetProblem() == nil {
		welcome.Problem = checkWelcome(s.hello, welcome)
	}
	return welcome, nil
}

// checkWelcome makes the checks that a node makes on a native client's Hello.
func checkWelcome(hello *lockstepv1.Hello, w *lockstepv1.Welcome) *lockstepv1.Problem {
	differ := func(a, b string) bool { return a != "" && b != "" && a != b }
	switch {
	case differ(hello.GetCluster(), w.GetCluster()):
		return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_WRONG_CLUSTER, Detail: "the node has another cluster name"}
	case hello.GetEpoch() != 0 && hello.GetEpoch() != w.GetEpoch():
		return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_WRONG_EPOCH, Detail: "the node is in another epoch"}
	case differ(hello.GetClusterId(), w.GetClusterId()):
		return &lockstepv1.Problem{Code: lockstepv1.Code_CODE_WRONG_CLUSTER, Detail: "the node has another cluster ID"}
	}
	return nil
}

func (s *stream) await(ch <-chan struct{}) error {
	select {
	case <-ch:
		return nil
	case <-s.ctx.Done():
		return context.Cause(s.ctx)
	}
}

// fail resets the stream because of err, and returns the stream's first error.
func (s *stream) fail(err error) error {
	switch websocket.CloseStatus(err) { //nolint:exhaustive // the other statuses do not blame the client
	case websocket.StatusInvalidFramePayloadData, websocket.StatusMessageTooBig, websocket.StatusProtocolError:
		check(fmt.Errorf("the node rejected a valid message: %w", err))
	}
	s.cancel(fmt.Errorf("%w: %w", transport.ErrStreamReset, err))
	return context.Cause(s.ctx)
}

func (s *stream) Reset()                           { s.cancel(transport.ErrStreamReset) }
func (s *stream) Purpose() transport.StreamPurpose { return s.purpose }

// The client uses these only for backups.
func (*stream) CloseWrite() error                { return errors.ErrUnsupported }
func (*stream) SetReadDeadline(time.Time) error  { return errors.ErrUnsupported }
func (*stream) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }
