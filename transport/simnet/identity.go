package simnet

import (
	"context"
	"fmt"
	"net"
	"strings"
	"time"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/tcp"
)

// Identity is the identity of a host, as in a certificate.
type Identity struct {
	// Principal is the name in the certificate. It must not be empty.
	Principal string
	// Node is the node ID, or "" if the host is not a cluster node.
	Node string
	// Untrusted means that another CA issued the certificate. This host and the others
	// reject each other.
	Untrusted bool
	// Serial and Issued come from the certificate. They may be zero.
	Serial string
	Issued time.Time
}

// AsNode returns the identity of a cluster node.
func AsNode(id string) Identity { return Identity{Principal: "node/" + id, Node: id} }

// AsClient returns the identity of a client.
func AsClient(principal string) Identity { return Identity{Principal: principal} }

// AsUntrusted returns an identity whose certificate another CA issued.
func AsUntrusted(principal string) Identity { return Identity{Principal: principal, Untrusted: true} }

// endpoint is the address of a socket. It also says who the host was when the socket was opened.
type endpoint struct {
	host *Host
	port string
	who  Identity
}

func (e endpoint) Network() string { return "tcp" }
func (e endpoint) String() string  { return e.host.address + ":" + e.port }

// trusting takes the place of TLS. It takes identities from the addresses of a socket, so it costs neither computation nor a round trip.
type trusting struct{}

// Trusting returns the security of Host.Network, for Host.Transport.
func Trusting() tcp.Security { return trusting{} }

// Client implements tcp.Security.
func (t trusting) Client(ctx context.Context, socket net.Conn) (tcp.Secured, error) {
	return t.Server(ctx, socket)
}

// Server implements tcp.Security.
func (trusting) Server(_ context.Context, socket net.Conn) (tcp.Secured, error) {
	here, there := socket.LocalAddr().(endpoint), socket.RemoteAddr().(endpoint)
	for _, who := range []Identity{here.who, there.who} {
		if who.Untrusted {
			return tcp.Secured{}, authn.Rejected(fmt.Errorf("%s has a certificate from an unknown authority", who.Principal))
		}
	}
	who, address := there.who, strings.TrimSuffix(there.String(), ":"+dialingPort)
	return tcp.Secured{ReadWriter: socket, Peer: transport.Peer{
		Principal: who.Principal, Node: who.Node, Address: address, Serial: who.Serial, Issued: who.Issued,
	}}, nil
}
