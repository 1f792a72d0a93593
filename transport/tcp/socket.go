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
	// heard is set whenever data is received, and cleared by each idle check.
	heard atomic.Bool
	// table tracks incoming sockets and is nil for outgoing ones. table.mu guards host, known and
	// arrivedInFlood.
	table                 *accepted
	host                  netip.Prefix
	known, arrivedInFlood bool
	// proxied is the client address from the PROXY header, if any.
	proxied net.Addr
	// unread holds peeked data, which Read returns first.
	unread []byte

	mu sync.Mutex
	// queued holds the data waiting to be written in the background. unwritten is its length plus the
	// size of the write in progress, and never exceeds limit.
	queued           []byte
	unwritten, limit int
	// drained, if not nil, is called after each background write, without mu held.
	drained func()
	// finish, if not nil, is called once all queued data has been written.
	finish func()
}

func newSocket(conn net.Conn) *socket { return &socket{Conn: conn, limit: clientBacklog} }

func (s *socket) Read(p []byte) (int, error) {
	if len(s.unread) > 0 {
		n := copy(p, s.unread)
		s.unread = s.unread[n:]
		return n, nil
	}
	n, err := s.Conn.Read(p)
	if n > 0 {
		s.heard.Store(true)
	}
	return n, err
}

// peek waits for the next byte, and leaves it for Read.
func (s *socket) peek() (byte, error) {
	if len(s.unread) == 0 {
		next := make([]byte, 1)
		if _, err := io.ReadFull(s, next); err != nil {
			return 0, err
		}
		s.unread = next
	}
	return s.unread[0], nil
}

func (s *socket) RemoteAddr() net.Addr {
	if s.proxied != nil {
		return s.proxied
	}
	return s.Conn.RemoteAddr()
}

// Keep implements authn.Keeper.
func (s *socket) Keep() { s.table.keep(s, false /* isNode */) }

// HasSpareCapacity implements authn.SlowConn.
func (s *socket) HasSpareCapacity() bool { return s.table.hasSpareCapacity(s) }

// Write only fails if the queue is full. Network errors are reported by Read instead, so that the
// peer's close reason is seen first.
func (s *socket) Write(p []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	rest := p
	if eager, is := s.Conn.(interface{ TryWrite([]byte) (int, error) }); is && s.unwritten == 0 {
		n, _ := eager.TryWrite(p)
		rest = p[n:]
	}
	switch {
	case len(rest) == 0:
		return len(p), nil
	case s.unwritten+len(rest) > s.limit:
		return 0, errNotReading
	case s.unwritten == 0:
		go s.drain()
	}
	s.queued, s.unwritten = append(s.queued, rest...), s.unwritten+len(rest)
	return len(p), nil
}

func (s *socket) Close() error {
	if s.table != nil {
		defer s.table.release(s)
	}
	return s.Conn.Close()
}

func (s *socket) peerClosed() bool { return abandoned(s.Conn) }

// abandoned reports whether the peer has closed conn, if that can be determined without reading.
func abandoned(conn net.Conn) bool {
	knowing, can := conn.(interface{ peerClosed() bool })
	return can && knowing.peerClosed()
}

func (s *socket) drain() {
	for more := true; more; {
		s.mu.Lock()
		taken := s.queued
		s.queued = nil
		s.mu.Unlock()
		if _, err := s.Conn.Write(taken); err != nil {
			return // leave unwritten nonzero so that no later data is sent
		}
		s.mu.Lock()
		s.unwritten -= len(taken)
		more = s.unwritten > 0
		if !more && s.finish != nil {
			s.finish()
		}
		drained := s.drained
		s.mu.Unlock()
		if drained != nil {
			drained()
		}
	}
}

// attach sets the write queue limit and the drain callback after the peer has authenticated.
func (s *socket) attach(limit int, drained func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.limit, s.drained = limit, drained
}

// backlog returns the number of bytes not yet written to the kernel.
func (s *socket) backlog() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.unwritten
}

// closeWrite sends a FIN once all queued data is written. Unlike Close, it cannot trigger a TCP reset,
// which would discard in-flight data.
func (s *socket) closeWrite() {
	half, can := s.Conn.(interface{ CloseWrite() error })
	if !can {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.finish = func() { _ = half.CloseWrite() }
	if s.unwritten == 0 {
		s.finish()
	}
}
