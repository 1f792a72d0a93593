package jobsocket

import (
	"net"

	"golang.org/x/sys/unix"
)

// peerPID returns the peer's PID in our PID namespace, which may differ from the PID that the peer claimed.
func peerPID(conn net.Conn, claimed int) int {
	unixConn, ok := conn.(*net.UnixConn)
	if !ok {
		return claimed
	}
	raw, err := unixConn.SyscallConn()
	if err != nil {
		return 0
	}
	pid := 0
	_ = raw.Control(func(fd uintptr) { // if it fails, pid stays 0
		if cred, err := unix.GetsockoptUcred(int(fd), unix.SOL_SOCKET, unix.SO_PEERCRED); err == nil {
			pid = int(cred.Pid)
		}
	})
	return pid
}
