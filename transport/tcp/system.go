package tcp

import (
	"context"
	"net"
	"net/netip"

	"lockstep/transport/happyeyeballs"
)

// System opens TCP sockets of the machine.
type System struct {
	// From is the address from which Dial connects. If it is zero or unspecified, the kernel chooses.
	From netip.Addr
}

var _ Sockets = System{}

// noKeepAlives disables the kernel's keep-alives. A connection has its own.
const noKeepAlives = -1

// Listen implements Sockets. An address is HOST:PORT. HOST is a host of this machine or empty.
func (System) Listen(address string) (net.Listener, error) {
	if _, _, err := happyeyeballs.Split(address); err != nil {
		return nil, err
	}
	cfg := net.ListenConfig{KeepAlive: noKeepAlives}
	cfg.SetMultipathTCP(false) // no client asks for it, and it ignores some options of sockets
	l, err := cfg.Listen(context.Background(), "tcp", address)
	if err != nil {
		return nil, err
	}
	return tuning{l}, nil
}

// Dial implements Sockets.
func (s System) Dial(ctx context.Context, address string) (net.Conn, error) {
	dialer := net.Dialer{KeepAlive: noKeepAlives}
	if s.From.IsValid() && !s.From.IsUnspecified() {
		dialer.LocalAddr = net.TCPAddrFromAddrPort(netip.AddrPortFrom(s.From, 0))
	}
	conn, err := dialer.DialContext(ctx, "tcp", address)
	if err != nil {
		return nil, err
	}
	return tune(conn.(*net.TCPConn)), nil
}

// tuning tunes the sockets that it accepts.
type tuning struct{ net.Listener }

func (l tuning) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	return tune(conn.(*net.TCPConn)), nil
}
