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

// Identity stands in for a host's certificate.
type Identity struct {
	// Principal is the name in the certificate. It must not be empty.
	Principal string
	// Node is the node ID, or "" if the host is not a cluster node.
	Node string
	// Untrusted simulates a certificate from an unknown CA. Connections to and from the host are rejected.
	Untrusted bool
	// CertSerial and IssuedAt come from the certificate. They may be zero.
	CertSerial string
	IssuedAt   time.Time
}

// NodeIdentity returns the identity of a cluster node.
func NodeIdentity(id string) Identity { return Identity{Principal: "node/" + id, Node: id} }

// ClientIdentity returns the identity of a client.
func ClientIdentity(principal string) Identity { return Identity{Principal: principal} }

// UntrustedIdentity returns an identity issued by an unknown CA.
func UntrustedIdentity(principal string) Identity {
	return Identity{Principal: principal, Untrusted: true}
}

// socketAddr is a socket address, along with the host's identity at the time the socket was opened.
type socketAddr struct {
	host     *Host
	port     string
	identity Identity
}

func (a socketAddr) Network() string { return "tcp" }
func (a socketAddr) String() string  { return a.host.address + ":" + a.port }

// RemoteIdentity returns the identity that the other host had when it opened a simulated socket.
func RemoteIdentity(socket net.Conn) Identity { return socket.RemoteAddr().(socketAddr).identity }

// fakeTLS is a fake for TLS. It reads identities from the socket addresses, with no cryptography or
// round trips.
type fakeTLS struct{}

// FakeTLS returns the fake tcp.Handshaker that Host.Network uses. It can be passed to Host.NewTransport.
func FakeTLS() tcp.Handshaker { return fakeTLS{} }

// Client implements tcp.Handshaker.
func (t fakeTLS) Client(ctx context.Context, socket net.Conn) (tcp.HandshakeResult, error) {
	return t.Server(ctx, socket)
}

// Server implements tcp.Handshaker.
func (fakeTLS) Server(_ context.Context, socket net.Conn) (tcp.HandshakeResult, error) {
	here, there := socket.LocalAddr().(socketAddr), socket.RemoteAddr().(socketAddr)
	for _, identity := range []Identity{here.identity, there.identity} {
		if identity.Untrusted {
			return tcp.HandshakeResult{}, authn.NewLocalRejection(fmt.Errorf("%s has a certificate from an unknown authority", identity.Principal))
		}
	}
	identity, address := there.identity, strings.TrimSuffix(there.String(), ":"+dialSourcePort)
	return tcp.HandshakeResult{ReadWriter: socket, Peer: transport.Peer{
		Principal: identity.Principal, Node: identity.Node, Address: address, Credential: identity.CertSerial, IssuedAt: identity.IssuedAt,
	}}, nil
}
