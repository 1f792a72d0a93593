package tcp

import (
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
)

// socket is a net.Conn whose Write never blocks. Data that the kernel cannot accept is queued and written by a
// background goroutine. This ensures that neither conn.mu nor the TLS lock is held during a network stall.
type socket struct {
	net.Conn
	// hasRecentRead is set whenever data is received, and cleared by each idle check.
	hasRecentRead atomic.Bool
	// socketLimiter is nil for outgoing sockets. Its mu guards host, isAuthenticated and acceptedDuringFlood.
	socketLimiter                        *socketLimiter
	host                                 netip.Prefix
	isAuthenticated, acceptedDuringFlood bool
	// proxiedAddr is the client address from the PROXY header, if any.
	proxiedAddr net.Addr
	// peekedData holds data that Read returns first.
	peekedData []byte

	mu sync.Mutex
	// writeQueue holds the data waiting to be written in the background. unwrittenBytes is its length
	// plus the size of the write in progress, and never exceeds maxUnwrittenBytes.
	writeQueue                        []byte
	unwrittenBytes, maxUnwrittenBytes int
	// bytesUntilUncongested is how much more data the kernel must accept at once before the socket no longer
	// counts as congested.
	bytesUntilUncongested int
	// onBackgroundWrite, if not nil, is called after each background write, without mu held.
	onBackgroundWrite func()
	// onFlushed, if not nil, is called once all queued data has been written.
	onFlushed func()
}

func newSocket(conn net.Conn) *socket {
	return &socket{Conn: conn, maxUnwrittenBytes: maxClientWriteBacklog}
}

func (s *socket) Read(p []byte) (int, error) {
	if len(s.peekedData) > 0 {
		n := copy(p, s.peekedData)
		s.peekedData = s.peekedData[n:]
		return n, nil
	}
	n, err := s.Conn.Read(p)
	if n > 0 {
		s.hasRecentRead.Store(true)
	}
	return n, err
}

// peek waits for the next byte, and leaves it for Read.
func (s *socket) peek() (byte, error) {
	if len(s.peekedData) == 0 {
		next := make([]byte, 1)
		if _, err := io.ReadFull(s, next); err != nil {
			return 0, err
		}
		s.peekedData = next
	}
	return s.peekedData[0], nil
}

func (s *socket) RemoteAddr() net.Addr {
	if s.proxiedAddr != nil {
		return s.proxiedAddr
	}
	return s.Conn.RemoteAddr()
}

// PreventEviction implements authn.EvictableConn.
func (s *socket) PreventEviction() { s.socketLimiter.markAuthenticated(s, false /* isNode */) }

// HasSpareCapacity implements authn.ExtendableTimeoutConn.
func (s *socket) HasSpareCapacity() bool { return s.socketLimiter.hasSpareCapacity(s) }

// Write only fails if the queue is full. Network errors are reported by Read instead, so that the
// peer's close reason is seen first.
func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	rest := p
	if tryWriter, ok := s.Conn.(interface{ TryWrite([]byte) (int, error) }); ok && s.unwrittenBytes == 0 {
		n, _ := tryWriter.TryWrite(p)
		rest = p[n:]
	}
	switch {
	case len(rest) == 0:
		s.bytesUntilUncongested = max(s.bytesUntilUncongested-len(p), 0)
		return len(p), nil
	case s.unwrittenBytes+len(rest) > s.maxUnwrittenBytes:
		return 0, errPeerNotReading
	case s.unwrittenBytes == 0:
		go s.drainWriteQueue()
	}
	s.writeQueue, s.unwrittenBytes = append(s.writeQueue, rest...), s.unwrittenBytes+len(rest)
	s.bytesUntilUncongested = congestionRecoveryBytes
	return len(p), nil
}

func (s *socket) Close() error {
	if s.socketLimiter != nil {
		defer s.socketLimiter.releaseSocket(s)
	}
	return s.Conn.Close()
}

func (s *socket) hasPeerClosed() bool { return isClosedByPeer(s.Conn) }

// isClosedByPeer reports whether the peer has closed conn, if that can be determined without reading.
func isClosedByPeer(conn net.Conn) bool {
	detector, ok := conn.(interface{ hasPeerClosed() bool })
	return ok && detector.hasPeerClosed()
}

func (s *socket) drainWriteQueue() {
	for more := true; more; {
		s.mu.Lock()
		batch := s.writeQueue
		s.writeQueue = nil
		s.mu.Unlock()
		if _, err := s.Conn.Write(batch); err != nil {
			return // leave unwrittenBytes nonzero so that no later data is sent
		}
		s.mu.Lock()
		s.unwrittenBytes -= len(batch)
		more = s.unwrittenBytes > 0
		if !more && s.onFlushed != nil {
			s.onFlushed()
		}
		onDrained := s.onBackgroundWrite
		s.mu.Unlock()
		if onDrained != nil {
			onDrained()
		}
	}
}

// configureWriteQueue sets the write queue limit and the drain callback after the peer has authenticated.
func (s *socket) configureWriteQueue(limit int, onDrained func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.maxUnwrittenBytes, s.onBackgroundWrite = limit, onDrained
}

// writeBacklog returns the number of bytes not yet written to the kernel.
func (s *socket) writeBacklog() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unwrittenBytes
}

// isCongested reports whether the socket has had a write backlog recently.
func (s *socket) isCongested() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.bytesUntilUncongested > 0
}

// closeWrite sends a FIN once all queued data is written. Unlike Close, it cannot trigger a TCP reset,
// which would discard in-flight data.
func (s *socket) closeWrite() {
	half, ok := s.Conn.(interface{ CloseWrite() error })
	if !ok {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.onFlushed = func() { _ = half.CloseWrite() }
	if s.unwrittenBytes == 0 {
		s.onFlushed()
	}
}
