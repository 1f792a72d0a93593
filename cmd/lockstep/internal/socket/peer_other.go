//go:build !linux

package socket

import "net"

// peer returns the process at the other end. These systems have no PID namespaces, so it is what the process says itself.
func peer(_ net.Conn, said int) int { return said }
