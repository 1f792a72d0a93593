package tcp

import (
	"bytes"

	"lockstep/transport"
)

var _, _ transport.Parker = (*conn)(nil), (*stream)(nil)

// parkCallback is nil unless a Park is pending. It is guarded by conn.mu.
type parkCallback func()

func (p *parkCallback) fire() {
	if ready := *p; ready != nil {
		*p = nil
		ready()
	}
}

// Park implements transport.Parker.
func (c *conn) Park(ready func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err != nil || len(c.acceptQueue) > 0 {
		return false
	}
	c.parkCallback = ready
	return true
}

// Park implements transport.Parker.
func (s *stream) Park(ready func()) bool {
	s.conn.mu.Lock()
	defer s.conn.mu.Unlock()
	if s.isReleased || s.endReceived || s.resetErr != nil || s.recvBuf.Len() > 0 {
		return false
	}
	s.shrinkBuffer()
	s.parkCallback = ready
	return true
}

func (s *stream) wakeReader() {
	s.readCond.Signal()
	s.parkCallback.fire()
}

// shrinkBuffer releases the receive buffer if it is larger than maxRetainedBuffer. The buffer must be empty.
func (s *stream) shrinkBuffer() {
	if s.recvBuf.Cap() > maxRetainedBuffer {
		s.recvBuf = bytes.Buffer{}
	}
}
