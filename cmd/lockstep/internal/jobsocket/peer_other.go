//go:build !linux

package jobsocket

import "net"

// peerPID returns the PID that the peer claimed. These platforms have no PID namespaces, so no
// translation is needed.
func peerPID(_ net.Conn, claimed int) int { return claimed }
