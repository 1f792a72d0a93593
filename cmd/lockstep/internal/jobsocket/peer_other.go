//go:build !linux

package jobsocket

import "net"

// peer returns the process at the other end. These systems have no PID namespaces, so the ID that it has sent is used.
func peer(_ net.Conn, claimed int) int { return claimed }
