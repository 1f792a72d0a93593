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

// ALPNProtocol is the application protocol that TLS negotiates (ALPN). Its version changes only
// when the frames change.
const ALPNProtocol = "lockstep-tcp/1"

const (
	// handshakeStatusAccepted is the status byte that the server sends after the handshake if it accepts the client.
	// Any other value is an authn.RejectionCode and is followed by the reason for the rejection.
	handshakeStatusAccepted = 0
	// tlsAlertOverloaded is the TLS internal_error alert. As with QUIC, the server sends it when there are
	// too many handshakes.
	tlsAlertOverloaded tls.AlertError = 80 //nolint:errname // a protocol constant
	// maxHandshakeBytes limits how many bytes an unverified client can send. Without it, crypto/tls would
	// buffer up to 256 KiB of certificates.
	maxHandshakeBytes = 32 << 10
	// tlsRecordOverhead is the per-record overhead in TLS 1.3: the header, content type and authentication tag.
	tlsRecordOverhead = 5 + 1 + 16
)

// overloadedAlertRecord is tlsAlertOverloaded encoded as a TLS record (RFC 8446, sections 5.1 and 6).
var overloadedAlertRecord = []byte{21, 3, 3, 0, 2, 2, byte(tlsAlertOverloaded)}

// NewTLSHandshaker returns a Handshaker that uses mutual TLS 1.3.
//
// In TLS 1.3, the client finishes its handshake before the server has verified the client certificate. The
// server therefore sends a status byte afterward, so that a rejection does not look like a lost connection.
func NewTLSHandshaker(auth *authn.Authenticator) Handshaker {
	return mutualTLS{auth, new(atomic.Pointer[cachedServerTLSConfig])}
}

type mutualTLS struct {
	auth        *authn.Authenticator
	configCache *atomic.Pointer[cachedServerTLSConfig]
}

// cachedServerTLSConfig caches the server configuration for a set of credentials. Sharing it saves memory, since
// each connection retains its configuration.
type cachedServerTLSConfig struct {
	creds *certs.Credentials
	cfg   *tls.Config
}

func (m mutualTLS) serverConfig() *tls.Config {
	creds, last := m.auth.Credentials(), m.configCache.Load()
	if last == nil || last.creds != creds {
		last = &cachedServerTLSConfig{creds, m.withHTTPFallback(withFullSizeRecords(creds.UnverifiedServerTLS(ALPNProtocol)), creds)}
		m.configCache.Store(last)
	}
	return last.cfg
}

// withHTTPFallback makes cfg switch to another configuration for dialers that speak HTTP.
func (m mutualTLS) withHTTPFallback(cfg *tls.Config, creds *certs.Credentials) *tls.Config {
	forHTTP := gatewayTLSConfig(cfg, "h2", "http/1.1", "http/1.0")
	forHTTP.ClientCAs = creds.Roots() // keeps browsers from offering unrelated certificates
	cfg.GetConfigForClient = func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
		if m.auth.HasGateway() && isHTTPClient(hello) {
			return forHTTP, nil
		}
		return nil, nil
	}
	return cfg
}

// Client implements Handshaker.
func (m mutualTLS) Client(_ context.Context, socket net.Conn) (HandshakeResult, error) {
	creds := m.auth.Credentials()
	conn := tls.Client(socket, withFullSizeRecords(creds.ClientTLS(ALPNProtocol)))
	if err := handshakeWithALPN(conn); err != nil {
		return HandshakeResult{}, classifyHandshakeError(creds, err)
	}
	var status [1]byte
	if _, err := io.ReadFull(conn, status[:]); err != nil {
		return HandshakeResult{}, classifyHandshakeError(creds, err)
	}
	if status[0] != handshakeStatusAccepted {
		reason, _ := io.ReadAll(io.LimitReader(conn, transport.MaxCloseReasonSize)) // best effort; the code is enough
		return HandshakeResult{}, authn.DecodeRejection(creds, authn.RejectionCode(status[0]), string(reason))
	}
	peer, err := authn.VerifyServer(creds, socket.RemoteAddr(), conn.ConnectionState().PeerCertificates)
	if err != nil {
		return HandshakeResult{}, authn.NewLocalRejection(err)
	}
	return HandshakeResult{ReadWriter: conn, Peer: peer.Peer, OnEstablished: func(c transport.Conn) { m.auth.TrackConn(c, peer) }}, nil
}

// Server implements Handshaker.
func (m mutualTLS) Server(ctx context.Context, socket net.Conn) (_ HandshakeResult, err error) {
	handshake, err := awaitHandshakeAdmission(ctx, m.auth, socket)
	if err != nil {
		return HandshakeResult{}, err
	}
	defer func() {
		if err != nil {
			handshake.End()
		}
	}()
	limited := &readLimitedSocket{Conn: socket, remainingBytes: maxHandshakeBytes}
	conn := tls.Server(limited, m.serverConfig())
	if err := handshakeWithALPN(conn); err != nil {
		if state := conn.ConnectionState(); state.HandshakeComplete && m.auth.HasGateway() {
			return HandshakeResult{ServeGateway: func() {
				m.auth.ServeGateway(handshake, newGatewayTLSConn(conn, limited), state.PeerCertificates)
			}}, nil
		}
		if m.auth.HasGateway() {
			rejectPlainHTTP(socket, err)
		}
		return HandshakeResult{}, err
	}
	peer, err := m.auth.AdmitPeer(handshake, socket.RemoteAddr(), conn.ConnectionState().PeerCertificates)
	if err != nil {
		code, reason := authn.EncodeRejection(err)
		_, _ = conn.Write(append([]byte{byte(code)}, reason...))
		return HandshakeResult{}, err
	}
	limited.remainingBytes = maxHandshakeBytes
	_, err = conn.Write([]byte{handshakeStatusAccepted})
	return HandshakeResult{ReadWriter: readLimitedTLSConn{conn, limited}, Peer: peer.Peer, OnEstablished: func(c transport.Conn) {
		m.auth.TrackConn(c, peer)
		context.AfterFunc(c.Context(), handshake.End)
	}}, err
}

// awaitHandshakeAdmission waits until the handshake limits admit the socket. The caller must call
// End on the result.
func awaitHandshakeAdmission(ctx context.Context, auth *authn.Authenticator, socket net.Conn) (*authn.Handshake, error) {
	if s, ok := socket.(interface{ peek() (byte, error) }); ok { // don't count health checks, which send no data
		if _, err := s.peek(); err != nil {
			return nil, err
		}
	}
	handshake, err := auth.BeginHandshake(context.Background(), socket.RemoteAddr(), true /* verified */, authn.WeightTCP)
	if err == nil {
		err = handshake.AwaitAdmission(ctx.Done())
		if err != nil {
			handshake.End()
		}
	}
	if err != nil {
		_, _ = socket.Write(overloadedAlertRecord)
		return nil, err
	}
	if isClosedByPeer(socket) { // don't waste a handshake on a client that has given up
		handshake.Withdraw()
		handshake.End()
		return nil, errPeerDisconnected
	}
	return handshake, nil
}

// withFullSizeRecords disables dynamic record sizing. TLS would otherwise split a frame into small records,
// each of which costs a system call.
func withFullSizeRecords(cfg *tls.Config) *tls.Config {
	cfg.DynamicRecordSizingDisabled = true
	return cfg
}

// handshakeWithALPN runs the TLS handshake and requires ALPN. crypto/tls rejects a mismatched protocol, but
// not a missing one.
func handshakeWithALPN(conn *tls.Conn) error {
	if err := conn.Handshake(); err != nil {
		return err
	}
	if conn.ConnectionState().NegotiatedProtocol != ALPNProtocol {
		return authn.NewLocalRejection(fmt.Errorf("the peer does not speak %s", ALPNProtocol))
	}
	return nil
}

// classifyHandshakeError classifies a client handshake error for authn.WrapDialError.
func classifyHandshakeError(creds *certs.Credentials, err error) error {
	if alert, ok := errors.AsType[*net.OpError](err); ok && alert.Op == "remote error" { // crypto/tls does not export this error type
		if alert.Err.Error() == tlsAlertOverloaded.Error() {
			return authn.ErrOverloaded
		}
		return authn.NewTLSAlertError(creds, alert.Err.Error())
	}
	if authn.IsCertificateError(err) {
		return authn.NewLocalRejection(err)
	}
	if errors.As(err, new(tls.RecordHeaderError)) {
		return transport.ErrNotTLS
	}
	return err
}

// readLimitedTLSConn wraps a TLS connection to limit how many bytes it can consume without producing application
// data. Each Read replenishes the budget, up to maxHandshakeBytes bytes (two records). The limit is needed
// because crypto/tls buffers post-handshake messages and responds to any number of key updates.
type readLimitedTLSConn struct {
	io.ReadWriter
	socket *readLimitedSocket
}

func (r readLimitedTLSConn) Read(b []byte) (int, error) {
	n, err := r.ReadWriter.Read(b)
	r.socket.remainingBytes = min(r.socket.remainingBytes+n+tlsRecordOverhead, maxHandshakeBytes)
	return n, err
}

// readLimitedSocket limits how many bytes TLS can read from a socket.
type readLimitedSocket struct {
	net.Conn
	remainingBytes int
}

func (c *readLimitedSocket) Read(b []byte) (int, error) {
	if c.remainingBytes == 0 {
		return 0, errors.New("the peer sent too many TLS handshake messages, or they are too large")
	}
	n, err := c.Conn.Read(b[:min(len(b), c.remainingBytes)])
	c.remainingBytes -= n
	return n, err
}
