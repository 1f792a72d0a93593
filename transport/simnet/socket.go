package simnet

import (
	"bytes"
	"errors"
	"io"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/internal/testprobe"
)

// maxUnsent limits the bytes queued for a bandwidth-limited link. It matches the TCP_NOTSENT_LOWAT
// value in transport/tcp.
const maxUnsent = 32 << 10

// conn is the simulated middlebox state for a connection.
type conn struct {
	number    uint64
	lastUsed  time.Duration
	forgotten bool
}

// socket is one end of a connection, and a net.Conn without write deadlines. Its fields are guarded by net.mu.
type socket struct {
	net    *Net
	conn   *conn
	local  endpoint
	remote *socket
	out    *link

	changed             sync.Cond
	dialed, established bool
	// ended and peerEnded record which sides have sent a FIN.
	ended, peerEnded bool
	// err is set when the socket is closed. If vanished is also set, lost packets are no longer retransmitted.
	err      error
	vanished bool

	// deadline is the read deadline, if any. alarm wakes readers when it passes.
	deadline time.Time
	alarm    clockwork.Timer

	unread bytes.Buffer
	// first and last delimit the list of in-flight segments. waiting is the first one still queued for bandwidth.
	first, waiting, last *segment
	// owed is the number of bytes the peer has not read, and unsent is the number queued for bandwidth.
	// full is set while Write is blocked.
	owed, unsent int
	full         bool
}

// Read implements net.Conn. Like Linux, it returns buffered data before reporting an error.
func (s *socket) Read(p []byte) (int, error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	for {
		s.local.host.run()
		switch {
		case !s.deadline.IsZero() && s.net.deps.Mono.Until(s.deadline) <= 0:
			return 0, os.ErrDeadlineExceeded
		case s.unread.Len() > 0:
			n, _ := s.unread.Read(p)
			s.remote.owed -= n
			s.remote.wakeWriter()
			return n, nil
		case s.err != nil:
			return 0, s.err
		case s.peerEnded:
			return 0, io.EOF
		}
		s.changed.Wait()
	}
}

// SetReadDeadline implements net.Conn, using the network's clock.
func (s *socket) SetReadDeadline(t time.Time) error {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	if s.alarm != nil {
		s.alarm.Stop()
	}
	s.deadline, s.alarm = t, nil
	if clock := s.net.deps.Mono; !t.IsZero() {
		s.alarm = clock.AfterFunc(clock.Until(t), func() {
			s.net.mu.Lock()
			defer s.net.mu.Unlock()
			s.changed.Broadcast()
		})
	}
	return nil
}

func (s *socket) Write(p []byte) (written int, err error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	for {
		s.local.host.run()
		n, err := s.write(p[written:])
		written += n
		if err != nil || written == len(p) {
			return written, err
		}
		testprobe.Reached(testprobe.SimnetSocketBufferFull)
		s.full = true
		s.changed.Wait()
	}
}

// TryWrite writes as much as possible without blocking.
func (s *socket) TryWrite(p []byte) (int, error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	return s.write(p)
}

func (s *socket) write(p []byte) (written int, err error) {
	for written < len(p) {
		if !s.sends() {
			return written, syscall.EPIPE
		}
		n := min(len(p)-written, s.net.cfg.SocketBuffer-s.owed, maxUnsent-s.unsent)
		if s.out.quality.Bandwidth > 0 {
			n = min(n, narrowSegment)
		}
		if n == 0 || s.local.host.paused {
			break
		}
		s.owed += n
		s.send(segmentData, p[written:written+n])
		written += n
	}
	return written, nil
}

func (s *socket) sends() bool { return s.err == nil && !s.ended }

func (s *socket) wakeWriter() {
	if s.full {
		s.full = false
		s.changed.Broadcast()
	}
}

// CloseWrite sends a FIN.
func (s *socket) CloseWrite() error {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	s.closeWrite()
	return nil
}

func (s *socket) closeWrite() {
	if s.sends() {
		s.ended = true
		s.send(segmentFin, nil)
	}
}

// Close closes the socket. It sends a reset if there is unread data, and a FIN otherwise.
func (s *socket) Close() error {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	s.close()
	return nil
}

func (s *socket) close() {
	if s.err == nil && s.unread.Len() > 0 {
		s.abort()
	}
	s.closeWrite()
	s.unread.Reset()
	s.end(net.ErrClosed)
}

// abort drops the connection, and sends a reset.
func (s *socket) abort() {
	s.closeSilently(net.ErrClosed)
	s.send(segmentReset, nil)
}

// breakOff resets both sides at once, as a firewall does.
func (s *socket) breakOff() {
	s.closeSilently(syscall.ECONNRESET)
	s.remote.closeSilently(syscall.ECONNRESET)
}

// closeSilently closes the socket without notifying the peer.
func (s *socket) closeSilently(err error) {
	s.vanished = true
	s.end(err)
}

func (s *socket) end(err error) {
	if s.err == nil {
		s.err = err
		s.changed.Broadcast()
		s.net.sockets = slices.DeleteFunc(s.net.sockets, func(other *socket) bool { return other == s })
	}
}

func (s *socket) LocalAddr() net.Addr              { return s.local }
func (s *socket) RemoteAddr() net.Addr             { return s.remote.local }
func (s *socket) SetDeadline(time.Time) error      { return errors.ErrUnsupported }
func (s *socket) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }
