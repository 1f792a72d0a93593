//go:build !linux

package tcp

import "net"

// tune leaves the socket as it is. A goroutine then writes to it.
func tune(conn *net.TCPConn) net.Conn { return conn }
