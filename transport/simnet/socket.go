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

// maxUnsentBytes limits the bytes queued for a bandwidth-limited link. It matches the TCP_NOTSENT_LOWAT
// value in transport/tcp.
const maxUnsentBytes = 8 << 10

// maxSegmentSize is the maximum size of a segment on a link without a bandwidth limit.
const maxSegmentSize = 32 << 10

// middleboxEntry is the simulated middlebox state for a connection.
type middleboxEntry struct {
	connID     uint64
	lastUsedAt time.Duration
	isExpired  bool
}

// socket is one end of a connection, and a net.Conn without write deadlines. Its fields are guarded by net.mu.
type socket struct {
	net            *Net
	middleboxEntry *middleboxEntry
	localAddr      socketAddr
	peer           *socket
	outLink        *link

	changedCond           sync.Cond
	isDialer, established bool
	finSent, finReceived  bool
	// err is set when the socket is closed. If closedSilently is set, lost packets are no longer
	// retransmitted.
	err            error
	closedSilently bool

	// readTimer wakes readers when readDeadline, if any, passes.
	readDeadline time.Time
	readTimer    clockwork.Timer

	recvBuf bytes.Buffer
	// inFlightHead and inFlightTail delimit a list. firstQueuedSegment is the first segment that is still
	// waiting for bandwidth.
	inFlightHead, firstQueuedSegment, inFlightTail *segment
	// peerUnreadBytes includes unsentBytes, which are still queued for bandwidth.
	peerUnreadBytes, unsentBytes int
	isWriteBlocked               bool
}

// Read implements net.Conn. Like Linux, it returns buffered data before reporting an error.
func (s *socket) Read(p []byte) (int, error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	for {
		s.localAddr.host.waitWhilePaused()
		switch {
		case !s.readDeadline.IsZero() && s.net.deps.Clock.Until(s.readDeadline) <= 0:
			return 0, os.ErrDeadlineExceeded
		case s.recvBuf.Len() > 0:
			n, _ := s.recvBuf.Read(p)
			s.peer.peerUnreadBytes -= n
			s.peer.wakeWriter()
			return n, nil
		case s.err != nil:
			return 0, s.err
		case s.finReceived:
			return 0, io.EOF
		}
		s.changedCond.Wait()
	}
}

// SetReadDeadline implements net.Conn, using the network's clock.
func (s *socket) SetReadDeadline(t time.Time) error {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	if s.readTimer != nil {
		s.readTimer.Stop()
	}
	s.readDeadline, s.readTimer = t, nil
	if clock := s.net.deps.Clock; !t.IsZero() {
		s.readTimer = clock.AfterFunc(clock.Until(t), func() {
			s.net.mu.Lock()
			defer s.net.mu.Unlock()
			s.changedCond.Broadcast()
		})
	}
	return nil
}

func (s *socket) Write(p []byte) (written int, err error) {
	s.net.mu.Lock()
	defer s.net.mu.Unlock()
	for {
		s.localAddr.host.waitWhilePaused()
		n, err := s.write(p[written:])
		written += n
		if err != nil || written == len(p) {
			return written, err
		}
		testprobe.Reached(testprobe.SimnetSocketBufferFull)
		s.isWriteBlocked = true
		s.probeWindow()
		if s.canSend() { // without latency, the reset has already arrived
			s.changedCond.Wait()
		}
	}
}

// probeWindow sends an empty segment if a writer is waiting for a peer that no longer exists, so that the peer's host
// resets the connection. Real TCP sends such probes periodically (RFC 9293, section 3.8.6.1).
func (s *socket) probeWindow() {
	if s.isWriteBlocked && s.canSend() && s.inFlightHead == nil && s.peer.err != nil && !s.peer.localAddr.host.down {
		s.send(segmentData, nil)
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
		if !s.canSend() {
			return written, syscall.EPIPE
		}
		n := min(len(p)-written, s.net.cfg.SocketBuffer-s.peerUnreadBytes, maxSegmentSize)
		if s.outLink.quality.Bandwidth > 0 {
			n = min(n, maxThrottledSegmentSize)
			// Avoid silly window syndrome (RFC 9293, section 3.8.6.2). Filling every small opening in the
			// window would split the segments until their headers use most of the bandwidth.
			if n < min(len(p)-written, s.net.cfg.SocketBuffer/2, maxThrottledSegmentSize) {
				break
			}
		}
		if n == 0 || s.unsentBytes >= maxUnsentBytes || s.localAddr.host.paused {
			break
		}
		s.peerUnreadBytes += n
		s.send(segmentData, p[written:written+n])
		written += n
	}
	return written, nil
}

func (s *socket) canSend() bool { return s.err == nil && !s.finSent }

func (s *socket) wakeWriter() {
	if s.isWriteBlocked {
		s.isWriteBlocked = false
		s.changedCond.Broadcast()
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
	if s.canSend() {
		s.finSent = true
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
	if s.err == nil && s.recvBuf.Len() > 0 {
		s.abort()
	}
	s.closeWrite()
	s.recvBuf.Reset()
	s.closeWithError(net.ErrClosed)
}

// abort drops the connection, and sends a reset.
func (s *socket) abort() {
	s.closeSilently(net.ErrClosed)
	s.send(segmentReset, nil)
}

// resetBothEnds resets both sides at once, as a firewall does.
func (s *socket) resetBothEnds() {
	s.closeSilently(syscall.ECONNRESET)
	s.peer.closeSilently(syscall.ECONNRESET)
}

func (s *socket) closeSilently(err error) {
	s.closedSilently = true
	s.closeWithError(err)
}

func (s *socket) closeWithError(err error) {
	if s.err == nil {
		s.err = err
		s.changedCond.Broadcast()
		s.net.sockets = slices.DeleteFunc(s.net.sockets, func(other *socket) bool { return other == s })
	}
}

func (s *socket) LocalAddr() net.Addr              { return s.localAddr }
func (s *socket) RemoteAddr() net.Addr             { return s.peer.localAddr }
func (s *socket) SetDeadline(time.Time) error      { return errors.ErrUnsupported }
func (s *socket) SetWriteDeadline(time.Time) error { return errors.ErrUnsupported }
