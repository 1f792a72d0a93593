package quic

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"

	quicgo "github.com/quic-go/quic-go"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
	"lockstep/transport/happyeyeballs"
)

// greetingByte is the byte that the accepting side sends once it has verified the dialer.
const greetingByte = 1

// Dial implements transport.Network. If the host resolves to several addresses, it uses whichever
// connects first.
func (n *Network) Dial(ctx context.Context, address string) (transport.Conn, error) {
	return happyeyeballs.Dial(ctx, n.deps.Resolver, address, n.dialAddr)
}

// dialAddr connects to a single IP address. It implements happyeyeballs.DialFunc.
func (n *Network) dialAddr(ctx context.Context, to netip.AddrPort, label string) (transport.Conn, error) {
	from, err := n.socketForDial()
	if err != nil {
		return nil, err
	}
	creds := n.deps.Auth.Credentials()
	c, err := n.handshake(ctx, from, to, creds)
	switch {
	case err == nil:
		return c, nil
	case ctx.Err() != nil:
		return nil, fmt.Errorf("transport: dial %s: %w", label, context.Cause(ctx))
	case errors.Is(err, quicgo.ErrTransportClosed):
		return nil, fmt.Errorf("%w: network", transport.ErrClosed)
	}
	return nil, authn.WrapDialError(label, classifyDialError(creds, err))
}

func (n *Network) handshake(ctx context.Context, from *udpSocket, to netip.AddrPort, creds *certs.Credentials) (*conn, error) {
	ctx, cancel := context.WithTimeoutCause(ctx, n.cfg.HandshakeTimeout, authn.ErrNoResponse)
	defer cancel()
	quicConn, err := from.quicTransport.Dial(ctx, net.UDPAddrFromAddrPort(to), creds.ClientTLS(ALPNProtocol), n.cfg.toQUICConfig())
	if err != nil {
		return nil, err
	}
	if err := awaitGreeting(ctx, quicConn); err != nil {
		_ = quicConn.CloseWithError(codeClosed, "dial canceled")
		return nil, err
	}
	var c *conn
	peer, err := authn.VerifyServer(creds, quicConn.RemoteAddr(), quicConn.ConnectionState().TLS.PeerCertificates)
	if err == nil {
		c, err = n.newConn(quicConn, peer)
	}
	if err != nil {
		_ = quicConn.CloseWithError(codeRejected, err.Error())
		return nil, err
	}
	return c, nil
}

func awaitGreeting(ctx context.Context, quicConn *quicgo.Conn) error {
	stream, err := quicConn.AcceptUniStream(ctx)
	if err != nil {
		return cmp.Or(context.Cause(ctx), err)
	}
	stop := context.AfterFunc(ctx, func() { stream.CancelRead(codeStreamReset) })
	defer stop()
	var got [1]byte
	if n, err := stream.Read(got[:]); n == 0 {
		return cmp.Or(context.Cause(ctx), err)
	}
	if got[0] != greetingByte {
		return fmt.Errorf("invalid greeting byte %d, expected %d", got[0], greetingByte)
	}
	return nil
}
