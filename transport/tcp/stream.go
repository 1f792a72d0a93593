package tcp

import (
	"bytes"
	"io"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/transport"
)

// stream is one stream of a connection. Its fields are guarded by conn.mu.
type stream struct {
	conn    *conn
	id      uint32
	purpose transport.StreamPurpose
	// openFramePending is set until the open frame is sent.
	openFramePending, inSendQueue bool
	// endSent and endReceived record which sides have called CloseWrite. isReleased is set once the
	// stream is removed from the connection.
	endSent, endReceived, isReleased bool
	isPeerAwaitingCredit             bool
	resetErr                         error

	readCond, writeCond deadlineCond
	parkCallback        parkCallback
	// sendCredit is how many more bytes this side may send, and recvCredit is how many the peer may
	// send.
	sendCredit flowCredit
	recvCredit int
	// recvWindow is the receive window size. The peer's remaining credit plus the unread data never exceeds it.
	recvWindow int
	recvBuf    bytes.Buffer
	// directReadBuf is the free part of a blocked Read's buffer. Incoming data is written there
	// directly to avoid a copy.
	directReadBuf []byte
}

var _ transport.Stream = (*stream)(nil)

func (c *conn) newStream(id uint32, purpose transport.StreamPurpose) *stream {
	s := &stream{conn: c, id: id, purpose: purpose, sendCredit: flowCredit{
		remaining: c.peerInitialWindow,
	}, recvWindow: c.initialWindow(), recvCredit: c.initialWindow()}
	s.readCond.L, s.writeCond.L = &c.mu, &c.mu
	c.streams[id] = s
	return s
}

// Purpose implements transport.Stream.
func (s *stream) Purpose() transport.StreamPurpose { return s.purpose }

// Read implements transport.Stream.
func (s *stream) Read(p []byte) (n int, err error) {
	c, clock := s.conn, s.conn.network.deps.Clock
	c.mu.Lock()
	defer c.mu.Unlock()
	for n == 0 {
		switch {
		case s.endReceived && s.recvBuf.Len() == 0:
			return 0, io.EOF
		case s.resetErr != nil && !s.endReceived:
			s.release()
			return 0, s.resetErr
		case c.err != nil:
			return 0, c.err
		case s.readCond.isPastDeadline(clock):
			return 0, errReadDeadline
		case len(p) == 0:
			return 0, nil
		case s.recvBuf.Len() > 0:
			n, _ = s.recvBuf.Read(p)
		default:
			s.shrinkBuffer()
			s.directReadBuf = p
			s.readCond.wait(clock)
			n, s.directReadBuf = len(p)-len(s.directReadBuf), nil
		}
	}
	s.grantByteCredit()
	s.releaseIfFinished()
	return n, nil
}

// Write implements transport.Stream.
func (s *stream) Write(p []byte) (written int, err error) {
	for {
		n, err := s.writeFrame(p[written:])
		written += n
		if err != nil || written == len(p) {
			return written, err
		}
	}
}

// TryWrite implements transport.NonBlockingWriter.
func (s *stream) TryWrite(p []byte) bool {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	if s.isReleased || s.endSent || s.resetErr != nil || len(p) > min(s.sendCredit.remaining, maxPayload) ||
		len(c.sendQueue) > 0 || c.socket.writeBacklog() > 0 {
		return false
	}
	s.sendCredit.remaining -= len(p)
	s.sendFrame(frameData, p)
	return true
}

// writeFrame sends as much of p as the frame size and the send window allow.
func (s *stream) writeFrame(p []byte) (int, error) {
	c, clock := s.conn, s.conn.network.deps.Clock
	c.mu.Lock()
	defer c.mu.Unlock()
	defer c.leaveSendQueue(s)
	for {
		switch {
		case s.resetErr != nil:
			return 0, s.resetErr
		case c.err != nil:
			return 0, c.err
		case s.endSent:
			return 0, errWriteAfterClose
		case s.writeCond.isPastDeadline(clock):
			return 0, errWriteDeadline
		case len(p) == 0:
			return 0, nil
		case c.hasOrRequestCredit(&s.sendCredit, s.id) && c.maySendOrEnqueue(s):
			n := c.nextPayloadSize(min(len(p), s.sendCredit.remaining, maxPayload))
			s.sendCredit.remaining -= n
			s.sendFrame(frameData, p[:n])
			return n, c.err
		case c.err == nil: // the connection may have failed while requesting credit
			s.writeCond.wait(clock)
		}
	}
}

func (s *stream) sendFrame(k frameKind, payload []byte) {
	if s.openFramePending {
		s.openFramePending = false
		s.conn.bufferFrame(frameHeader{frameOpen, s.id, uint32(s.purpose)})
	}
	s.conn.sendFrame(frameHeader{k, s.id, uint32(len(payload))}, payload)
}

// CloseWrite implements transport.Stream.
func (s *stream) CloseWrite() error {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	switch {
	case s.endSent:
		return nil
	case s.resetErr != nil:
		return s.resetErr
	}
	s.endSent = true
	s.sendFrame(frameEnd, nil)
	s.releaseIfFinished()
	return s.conn.err
}

// Reset implements transport.Stream.
func (s *stream) Reset() {
	c := s.conn
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case s.isReleased || s.resetErr != nil:
	case s.openFramePending:
		c.openStreamCredit.remaining++
		c.changedCond.Broadcast()
	default:
		s.sendFrame(frameReset, nil)
	}
	if s.resetErr == nil && c.err == nil {
		s.resetErr = errResetLocally
	}
	s.endReceived, s.recvBuf = false, bytes.Buffer{}
	s.release()
}

func (s *stream) releaseIfFinished() {
	if s.endReceived && s.recvBuf.Len() == 0 && (s.endSent || s.resetErr != nil) {
		s.release()
	}
}

// release removes the stream, wakes blocked callers, and releases its window and stream slot.
func (s *stream) release() {
	if s.isReleased {
		return
	}
	c := s.conn
	s.isReleased = true
	delete(c.streams, s.id)
	s.wakeReader()
	s.writeCond.Signal()
	if grown := s.recvWindow - c.initialWindow(); grown > 0 && c.hasClientPeer() {
		c.network.windowLimiter.tryAdd(c.peer.Principal, -grown)
	}
	if !c.isLocalStreamID(s.id) {
		c.peerStreamCount--
		c.grantOpenStreamCredit()
	}
}

// SetReadDeadline implements transport.Stream.
func (s *stream) SetReadDeadline(t time.Time) error { return s.readCond.setDeadline(t) }

// SetWriteDeadline implements transport.Stream.
func (s *stream) SetWriteDeadline(t time.Time) error { return s.writeCond.setDeadline(t) }

// deadlineCond is a condition variable with a deadline. A timer only runs while a caller is blocked.
type deadlineCond struct {
	sync.Cond
	deadline time.Time
}

func (c *deadlineCond) setDeadline(t time.Time) error {
	c.L.Lock()
	defer c.L.Unlock()
	c.deadline = t
	c.Signal()
	return nil
}

func (c *deadlineCond) isPastDeadline(clock clockwork.Clock) bool {
	return !c.deadline.IsZero() && clock.Until(c.deadline) <= 0
}

func (c *deadlineCond) wait(clock clockwork.Clock) {
	if !c.deadline.IsZero() {
		defer clock.AfterFunc(clock.Until(c.deadline), func() { lockAndBroadcast(&c.Cond) }).Stop()
	}
	c.Wait()
}
