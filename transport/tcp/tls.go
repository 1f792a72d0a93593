package tcp

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"sync/atomic"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/certs"
)

// Protocol is the application protocol that TLS negotiates (ALPN). Its version changes only when the frames change.
const Protocol = "lockstep-tcp/1"

const (
	// admitted is the status byte that the server sends after the handshake if it accepts the client.
	// Any other value is an authn.Code and is followed by the reason for the rejection.
	admitted = 0
	// alertOverloaded is the TLS internal_error alert. As with QUIC, the server sends it when there are
	// too many handshakes.
	alertOverloaded tls.AlertError = 80 //nolint:errname // a protocol constant
	// maxHandshake limits how many bytes an unverified client can send. Without it, crypto/tls would
	// buffer up to 256 KiB of certificates.
	maxHandshake = 32 << 10
	// recordOverhead is the per-record overhead in TLS 1.3: the header, content type and authentication tag.
	recordOverhead = 5 + 1 + 16
)

// overloadedRecord is alertOverloaded encoded as a TLS record (RFC 8446, sections 5.1 and 6).
var overloadedRecord = []byte{21, 3, 3, 0, 2, 2, byte(alertOverloaded)}

// TLS returns a Security that uses mutual TLS 1.3.
//
// In TLS 1.3, the client finishes its handshake before the server has verified the client certificate. The
// server therefore sends a status byte afterward, so that a rejection does not look like a lost connection.
func TLS(auth *authn.Authenticator) Security { return mutualTLS{auth, new(atomic.Pointer[serving])} }

type mutualTLS struct {
	auth *authn.Authenticator
	last *atomic.Pointer[serving]
}

// serving caches the server configuration for a set of credentials. Sharing it saves memory, since
// each connection retains its configuration.
type serving struct {
	own *certs.Credentials
	cfg *tls.Config
}

func (m mutualTLS) serverConfig() *tls.Config {
	own, last := m.auth.Credentials(), m.last.Load()
	if last == nil || last.own != own {
		last = &serving{own, m.withHTTP(fullRecords(own.UnverifiedServerTLS(Protocol)), own)}
		m.last.Store(last)
	}
	return last.cfg
}

// withHTTP makes cfg switch to another configuration for dialers that speak HTTP.
func (m mutualTLS) withHTTP(cfg *tls.Config, own *certs.Credentials) *tls.Config {
	forHTTP := gatewayConfig(cfg, "h2", "http/1.1", "http/1.0")
	forHTTP.ClientCAs = own.Roots() // keeps browsers from offering unrelated certificates
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if m.auth.HasGateway() && speaksHTTP(hello) {
			return forHTTP, nil
		}
		return nil, nil
	}
	return cfg
}

// Client implements Security.
func (m mutualTLS) Client(_ context.Context, socket net.Conn) (Secured, error) {
	own := m.auth.Credentials()
	conn := tls.Client(socket, fullRecords(own.ClientTLS(Protocol)))
	if err := handshake(conn); err != nil {
		return Secured{}, handshakeError(own, err)
	}
	var verdict [1]byte
	if _, err := io.ReadFull(conn, verdict[:]); err != nil {
		return Secured{}, handshakeError(own, err)
	}
	if verdict[0] != admitted {
		reason, _ := io.ReadAll(io.LimitReader(conn, transport.MaxCloseReason)) // best effort; the code is enough
		return Secured{}, authn.Declined(own, authn.Code(verdict[0]), string(reason))
	}
	peer, err := authn.Dialed(own, socket.RemoteAddr(), conn.ConnectionState().PeerCertificates)
	if err != nil {
		return Secured{}, authn.Rejected(err)
	}
	return Secured{ReadWriter: conn, Peer: peer.Peer, Established: func(c transport.Conn) { m.auth.Track(c, peer) }}, nil
}

// Server implements Security.
func (m mutualTLS) Server(ctx context.Context, socket net.Conn) (_ Secured, err error) {
	incoming, err := arrive(ctx, m.auth, socket)
	if err != nil {
		return Secured{}, err
	}
	defer func() {
		if err != nil {
			incoming.End()
		}
	}()
	limited := &limitedConn{Conn: socket, left: maxHandshake}
	conn := tls.Server(limited, m.serverConfig())
	if err := handshake(conn); err != nil {
		if state := conn.ConnectionState(); state.HandshakeComplete && m.auth.HasGateway() {
			return Secured{ServeGateway: func() { m.auth.ServeGateway(incoming, gatewayConn(conn, limited), state.PeerCertificates) }}, nil
		}
		if m.auth.HasGateway() {
			pointToTLS(socket, err)
		}
		return Secured{}, err
	}
	peer, err := m.auth.Admit(incoming, socket.RemoteAddr(), conn.ConnectionState().PeerCertificates)
	if err != nil {
		code, reason := authn.Rejection(err)
		_, _ = conn.Write(append([]byte{byte(code)}, reason...))
		return Secured{}, err
	}
	limited.left = maxHandshake
	_, err = conn.Write([]byte{admitted})
	return Secured{ReadWriter: renewing{conn, limited}, Peer: peer.Peer, Established: func(c transport.Conn) {
		m.auth.Track(c, peer)
		context.AfterFunc(c.Context(), incoming.End)
	}}, err
}

// arrive waits until the handshake limits admit the socket. The caller must call End on the result.
func arrive(ctx context.Context, auth *authn.Authenticator, socket net.Conn) (*authn.Incoming, error) {
	if s, can := socket.(interface{ peek() (byte, error) }); can { // don't count health checks, which send no data
		if _, err := s.peek(); err != nil {
			return nil, err
		}
	}
	incoming, err := auth.BeginHandshake(context.Background(), socket.RemoteAddr(), true /* verified */, authn.WeightTCP)
	if err == nil {
		err = incoming.Proceed(ctx.Done())
		if err != nil {
			incoming.End()
		}
	}
	if err != nil {
		_, _ = socket.Write(overloadedRecord)
		return nil, err
	}
	if abandoned(socket) { // don't waste a handshake on a client that has given up
		incoming.Withdraw()
		incoming.End()
		return nil, errGone
	}
	return incoming, nil
}

// fullRecords disables dynamic record sizing. TLS would otherwise split a frame into small records,
// each of which costs a system call.
func fullRecords(cfg *tls.Config) *tls.Config {
	cfg.DynamicRecordSizingDisabled = true
	return cfg
}

// handshake runs the TLS handshake and requires ALPN. crypto/tls rejects a mismatched protocol, but
// not a missing one.
func handshake(conn *tls.Conn) error {
	if err := conn.Handshake(); err != nil {
		return err
	}
	if conn.ConnectionState().NegotiatedProtocol != Protocol {
		return authn.Rejected(fmt.Errorf("the peer does not speak %s", Protocol))
	}
	return nil
}

// handshakeError classifies a client handshake error for authn.At.
func handshakeError(own *certs.Credentials, err error) error {
	if alert, is := errors.AsType[*net.OpError](err); is && alert.Op == "remote error" { // crypto/tls does not export this error type
		if alert.Err.Error() == alertOverloaded.Error() {
			return authn.ErrOverloaded
		}
		return authn.Alerted(own, alert.Err.Error())
	}
	if authn.IsCertificateError(err) {
		return authn.Rejected(err)
	}
	if errors.As(err, new(tls.RecordHeaderError)) {
		return transport.ErrNotTLS
	}
	return err
}

// renewing wraps a TLS connection to limit how many bytes it can consume without producing application
// data. Each Read replenishes the budget, up to maxHandshake bytes (two records). The limit is needed
// because crypto/tls buffers post-handshake messages and responds to any number of key updates.
type renewing struct {
	io.ReadWriter
	below *limitedConn
}

func (r renewing) Read(b []byte) (int, error) {
	n, err := r.ReadWriter.Read(b)
	r.below.left = min(r.below.left+n+recordOverhead, maxHandshake)
	return n, err
}

// limitedConn limits how many bytes TLS can read from a socket.
type limitedConn struct {
	net.Conn
	left int
}

func (p *limitedConn) Read(b []byte) (int, error) {
	if p.left == 0 {
		return 0, errors.New("the peer sent too many TLS handshake messages, or they are too large")
	}
	n, err := p.Conn.Read(b[:min(len(b), p.left)])
	p.left -= n
	return n, err
}
