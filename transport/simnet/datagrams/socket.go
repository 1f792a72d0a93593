package datagrams

import (
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/jonboulle/clockwork"
)

type receivedPacket struct {
	srcAddr *net.UDPAddr
	data    []byte
}

// socket is a net.PacketConn for one port. Only one goroutine may read at a time. Its fields are
// guarded by host.net.mu.
type socket struct {
	host      *Host
	port      uint16
	localAddr *net.UDPAddr

	// recvQueue[readIndex:] holds the unread packets.
	recvQueue   []receivedPacket
	readIndex   int
	queuedBytes int
	freeBuffers [][]byte
	closed      bool
	// readableCh is signaled to wake a blocked reader.
	readableCh   chan struct{}
	readDeadline time.Time
	readTimer    clockwork.Timer
}

var _ net.PacketConn = (*socket)(nil)

func newSocket(h *Host, port uint16) *socket {
	return &socket{
		host: h, port: port, readableCh: make(chan struct{}, 1),
		localAddr: &net.UDPAddr{IP: h.ip.AsSlice(), Port: int(port)},
	}
}

// ReadFrom implements net.PacketConn. It blocks while the host is paused.
func (s *socket) ReadFrom(p []byte) (int, net.Addr, error) {
	n := s.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for {
		switch {
		case s.closed:
			return 0, nil, s.newOpError("read", net.ErrClosed)
		case s.host.paused:
		case !s.readDeadline.IsZero() && !n.deps.Clock.Now().Before(s.readDeadline):
			return 0, nil, s.newOpError("read", os.ErrDeadlineExceeded)
		case s.readIndex < len(s.recvQueue):
			size, from := s.popPacket(p)
			return size, from, nil
		}
		n.mu.Unlock()
		<-s.readableCh
		n.mu.Lock()
	}
}

func (s *socket) popPacket(p []byte) (int, net.Addr) {
	d := s.recvQueue[s.readIndex]
	s.recvQueue[s.readIndex] = receivedPacket{}
	s.readIndex++
	if s.readIndex == len(s.recvQueue) {
		s.recvQueue, s.readIndex = s.recvQueue[:0], 0
	}
	s.queuedBytes -= len(d.data)
	size := copy(p, d.data)
	if len(s.freeBuffers) < maxFreePackets {
		s.freeBuffers = append(s.freeBuffers, d.data[:0])
	}
	return size, d.srcAddr
}

// enqueuePacket adds a packet to the receive buffer. It returns false if the buffer is full.
func (s *socket) enqueuePacket(data []byte, from *net.UDPAddr) bool {
	if s.queuedBytes+len(data) > s.host.net.cfg.SocketBuffer {
		return false
	}
	var buf []byte
	if last := len(s.freeBuffers) - 1; last >= 0 {
		buf, s.freeBuffers = s.freeBuffers[last], s.freeBuffers[:last]
	}
	s.recvQueue = append(s.recvQueue, receivedPacket{from, append(buf, data...)})
	s.queuedBytes += len(data)
	s.wakeReader()
	return true
}

// WriteTo implements net.PacketConn. It waits while the host is paused. It does not report packets
// that are lost or dropped.
func (s *socket) WriteTo(p []byte, to net.Addr) (int, error) {
	address, ok := to.(*net.UDPAddr)
	if !ok {
		return 0, s.newOpError("write", fmt.Errorf("%v is not a UDP address", to))
	}
	n := s.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	for s.host.paused && !s.closed {
		s.host.resumedCond.Wait()
	}
	if s.closed {
		return 0, s.newOpError("write", net.ErrClosed)
	}
	if there, known := n.hostsByIP[address.AddrPort().Addr().Unmap()]; known {
		n.getOrCreateLink(s.host.name, there.name).send(s.localAddr, uint16(address.Port), p)
	}
	return len(p), nil
}

// Close implements net.PacketConn.
func (s *socket) Close() error {
	s.host.net.mu.Lock()
	defer s.host.net.mu.Unlock()
	if s.closed {
		return s.newOpError("close", net.ErrClosed)
	}
	s.closeLocked()
	return nil
}

func (s *socket) closeLocked() {
	s.closed = true
	s.recvQueue = nil
	s.freeBuffers = nil
	delete(s.host.socketsByPort, s.port)
	if s.readTimer != nil {
		s.readTimer.Stop()
	}
	s.host.resumedCond.Broadcast()
	s.wakeReader()
}

// LocalAddr implements net.PacketConn.
func (s *socket) LocalAddr() net.Addr { return s.localAddr }

// SetDeadline implements net.PacketConn. It has no effect on writes, which never wait for the
// network.
func (s *socket) SetDeadline(t time.Time) error { return s.SetReadDeadline(t) }

// SetWriteDeadline implements net.PacketConn. It does nothing, because writes never wait for the
// network.
func (s *socket) SetWriteDeadline(time.Time) error { return nil }

// SetReadDeadline implements net.PacketConn.
func (s *socket) SetReadDeadline(t time.Time) error {
	n := s.host.net
	n.mu.Lock()
	defer n.mu.Unlock()
	s.readDeadline = t
	if s.readTimer != nil {
		s.readTimer.Stop()
	}
	if left := t.Sub(n.deps.Clock.Now()); !t.IsZero() && left > 0 {
		s.readTimer = n.deps.Clock.AfterFunc(left, s.wakeReader)
	}
	s.wakeReader()
	return nil
}

// SyscallConn implements syscall.Conn. quic-go only runs path MTU discovery on sockets that accept the
// "don't fragment" option, and never runs it under WebAssembly.
func (s *socket) SyscallConn() (syscall.RawConn, error) { return noopRawConn{}, nil }

// noopRawConn reports success for every socket option.
type noopRawConn struct{ syscall.RawConn }

func (noopRawConn) Control(func(fd uintptr)) error { return nil }

func (s *socket) wakeReader() {
	select {
	case s.readableCh <- struct{}{}:
	default:
	}
}

func (s *socket) newOpError(operation string, err error) error {
	return &net.OpError{Op: operation, Net: "udp", Source: s.localAddr, Err: err}
}
