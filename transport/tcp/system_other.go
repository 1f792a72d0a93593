//go:build !linux

package tcp

import "net"

// tuneSocket does nothing on this platform. The connection has no TryWrite method, so all writes go through
// a background goroutine.
func tuneSocket(conn *net.TCPConn) net.Conn { return conn }
