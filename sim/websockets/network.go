package websockets

import (
	"context"
	"errors"
	"net"

	"github.com/jonboulle/clockwork"

	"lockstep/transport"
)

// Network is a transport.Network for the Go client that carries each stream on its own WebSocket. It uses
// the sockets in the same way as the Java, Python and TypeScript clients.
type Network struct {
	// Lifetime is done when the process is gone. It closes the connections that a crash left open.
	Lifetime context.Context
	// Clock measures response timeouts.
	Clock clockwork.Clock
	// CertSerial identifies the process's certificate.
	CertSerial string
	// DialSocket connects to the HTTP gateway of the node at address.
	DialSocket func(ctx context.Context, address string) (net.Conn, error)
	// PeerAt returns the identity of the node at address.
	PeerAt func(address string) transport.Peer
	// OnConn is called with each new connection.
	OnConn func(transport.Conn)
}

var _ transport.Network = (*Network)(nil)

// Listen implements transport.Network.
func (*Network) Listen(string) (transport.Listener, error) { return nil, errors.ErrUnsupported }

// Dial implements transport.Network. It sends nothing, because each stream dials its own socket.
func (n *Network) Dial(_ context.Context, address string) (transport.Conn, error) {
	c := &conn{network: n, address: address, binder: newSessionBinder()}
	c.ctx, c.cancel = context.WithCancelCause(n.Lifetime)
	n.OnConn(c)
	return c, nil
}

// conn is a group of sockets to one node. To the node, each of them is a separate connection.
type conn struct {
	network *Network
	address string
	ctx     context.Context
	cancel  context.CancelCauseFunc
	binder  *sessionBinder
}

func (c *conn) OpenStream(_ context.Context, purpose transport.StreamPurpose) (transport.Stream, error) {
	if purpose == transport.PurposeBulk {
		return nil, errors.ErrUnsupported
	}
	return newStream(c, purpose), nil
}

func (*conn) AcceptStream(context.Context) (transport.Stream, error) {
	return nil, errors.ErrUnsupported
}

func (c *conn) Peer() transport.Peer     { return c.network.PeerAt(c.address) }
func (c *conn) Context() context.Context { return c.ctx }

func (c *conn) Close(reason string) error {
	c.cancel(&transport.CloseError{Reason: reason})
	return nil
}
