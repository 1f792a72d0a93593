package tcp

import (
	"context"
	"net"
	"net/netip"

	"lockstep/transport/happyeyeballs"
)

// SystemSockets implements SocketProvider using the operating system's TCP stack.
type SystemSockets struct {
	// LocalAddr is the address from which Dial connects. If it is zero or unspecified, the kernel chooses.
	LocalAddr netip.Addr
}

var _ SocketProvider = SystemSockets{}

// keepAliveDisabled disables TCP keepalives, since the protocol has its own pings.
const keepAliveDisabled = -1

// Listen implements SocketProvider. address is HOST:PORT, where HOST is a local address or empty.
func (SystemSockets) Listen(address string) (net.Listener, error) {
	if _, _, err := happyeyeballs.ParseHostPort(address); err != nil {
		return nil, err
	}
	cfg := net.ListenConfig{KeepAlive: keepAliveDisabled}
	cfg.SetMultipathTCP(false) // clients don't use MPTCP, and it ignores some socket options
	l, err := cfg.Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, err
	}
	return socketTuningListener{l}, nil
}

// Dial implements SocketProvider.
func (s SystemSockets) Dial(ctx context.Context, address string) (net.Conn, error) {
	dialer := net.Dialer{KeepAlive: keepAliveDisabled}
	if s.LocalAddr.IsValid() && !s.LocalAddr.IsUnspecified() {
		dialer.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(s.LocalAddr, 0))
	}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return tuneSocket(conn.(*net.TCPConn)), nil
}

// socketTuningListener calls tuneSocket on each accepted socket.
type socketTuningListener struct{ net.Listener }

func (l socketTuningListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return tuneSocket(conn.(*net.TCPConn)), nil
}
