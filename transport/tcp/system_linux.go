package tcp

import (
	"io"
	"net"
	"os"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"
)

// rawSocket is a socket that supports TryWrite. It allows one reader and one writer at a time.
type rawSocket struct {
	*net.TCPConn
	rawConn             syscall.RawConn
	readCall, writeCall rawSyscall
}

func tuneSocket(conn *net.TCPConn) net.Conn {
	raw, err := conn.SyscallConn()
	if err != nil {
		return conn
	}
	// Best effort: without this option the kernel buffers more, which can delay heartbeats on slow links.
	_ = raw.Control(func(fd uintptr) {
		_ = unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_NOTSENT_LOWAT, maxKernelUnsentBytes)
	})
	t := &rawSocket{TCPConn: conn, rawConn: raw}
	t.readCall.rawConnFunc = func(fd uintptr) bool { return t.readCall.invoke(unix.SYS_RECVFROM, fd, 0) }
	t.writeCall.rawConnFunc = func(fd uintptr) bool {
		flags := uintptr(unix.MSG_NOSIGNAL)
		if len(t.writeCall.buffer) >= congestedPayload {
			// Linux only checks that limit before it starts a new buffer, and would otherwise fill this one to 64 KiB.
			flags |= unix.MSG_EOR
		}
		t.writeCall.invoke(unix.SYS_SENDTO, fd, flags)
		return true
	}
	return t
}

func (s *rawSocket) Read(p []byte) (int, error) {
	s.readCall.buffer = p
	n, err := s.readCall.takeResult("read", s.rawConn.Read(s.readCall.rawConnFunc))
	if n == 0 && err == nil && len(p) > 0 {
		err = io.EOF
	}
	return n, err
}

// TryWrite writes as much as possible without blocking.
func (s *rawSocket) TryWrite(p []byte) (int, error) {
	s.writeCall.buffer = p
	return s.writeCall.takeResult("write", s.rawConn.Write(s.writeCall.rawConnFunc))
}

func (s *rawSocket) hasPeerClosed() (closed bool) {
	_ = s.rawConn.Control(func(fd uintptr) {
		n, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0 /* timeout */)
		closed = n > 0
	})
	return closed
}

// rawSyscall is a raw, non-blocking socket system call that bypasses the Go scheduler. A regular call would
// wake sysmon for every message to an idle process, and hand off the P during long sends.
type rawSyscall struct {
	// rawConnFunc is cached to avoid allocating a function value per call.
	rawConnFunc func(fd uintptr) bool
	buffer      []byte
	byteCount   uintptr
	errno       syscall.Errno
}

// invoke makes the system call, retrying on EINTR. It returns false if the call would block.
func (s *rawSyscall) invoke(trap, fd, flags uintptr) bool {
	for s.errno = unix.EINTR; s.errno == unix.EINTR; {
		s.byteCount, _, s.errno = unix.RawSyscall6(trap, fd, uintptr(unsafe.Pointer(unsafe.SliceData(s.buffer))),
			uintptr(len(s.buffer)), flags, 0, 0)
	}
	return s.errno != unix.EAGAIN
}

func (s *rawSyscall) takeResult(name string, err error) (int, error) {
	s.buffer = nil
	switch {
	case err != nil || s.errno == unix.EAGAIN:
		return 0, err
	case s.errno != 0:
		return 0, os.NewSyscallError(name, s.errno)
	}
	return int(s.byteCount), nil
}
