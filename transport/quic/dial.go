package quic

import (
	"cmp"
	"context"
	"fmt"
	"net"
	"net/netip"

	quicgo "github.com/quic-go/quic-go"

	"lockstep/transport"
	"lockstep/transport/certs"
)

// greeting is the byte that the accepting side sends once it has verified the dialer.
const greeting = 1

// Dial implements transport.Network. If the host is a name, it resolves the name, and connects to the
// address that answers first.
func (n *Network) Dial(ctx context.Context, address string) (transport.Conn, error) {
	host, port, err := splitAddress(address)
	if err != nil {
		return nil, err
	}
	if host == "" || port == 0 {
		return nil, fmt.Errorf("%w: %q names nobody", transport.ErrAddress, address)
	}
	if ctx.Err() != nil {
		return nil, fmt.Errorf("transport: dial %s: %w", address, context.Cause(ctx))
	}
	from, err := n.dialSocket()
	if err != nil {
		return nil, err
	}
	var c *conn
	if ip, notIP := netip.ParseAddr(host); notIP == nil {
		c, err = n.dialOne(ctx, from, address, netip.AddrPortFrom(ip, port))
	} else {
		c, err = (&race{network: n, from: from, address: address, port: port}).run(ctx, host)
	}
	if err != nil {
		return nil, err
	}
	return c, nil
}

// dialOne connects to one of the addresses of the host that the caller dials.
func (n *Network) dialOne(ctx context.Context, from *socket, address string, to netip.AddrPort) (*conn, error) {
	own := n.deps.Credentials()
	c, err := n.handshake(ctx, from, to, own)
	if err == nil {
		return c, nil
	}
	if direct := to.String(); direct != address {
		address += " (" + to.Addr().String() + ")"
	}
	return nil, dialError(ctx, address, own, err)
}

func (n *Network) handshake(ctx context.Context, from *socket, to netip.AddrPort, own *certs.Credentials) (*conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, n.cfg.HandshakeTimeout, errHandshakeTimeout)
	defer cancel()
	quicConn, err := from.quic.Dial(ctx, net.UDPAddrFromAddrPort(to), own.ClientTLS(Protocol), n.cfg.quic())
	if err != nil {
		return nil, err
	}
	if err := awaitGreeting(ctx, quicConn); err != nil {
		_ = quicConn.CloseWithError(codeClosed, "dial given up")
		return nil, err
	}
	c, err := n.newConn(quicConn, true /* dialed */, own.Issuer)
	if err != nil {
		_ = quicConn.CloseWithError(codeRefused, err.Error())
		return nil, err
	}
	return c, nil
}

func awaitGreeting(ctx context.Context, quicConn *quicgo.Conn) error {
	stream, err := quicConn.AcceptUniStream(ctx)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	stop := context.AfterFunc(ctx, func() { stream.CancelRead(codeReset) })
	defer stop()
	var got [1]byte
	if n, err := stream.Read(got[:]); n == 0 {
		return cmp.Or(context.Cause(ctx), err)
	}
	if got[0] != greeting {
		return fmt.Errorf("greeted with %d instead of %d", got[0], greeting)
	}
	return nil
}
