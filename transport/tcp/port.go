package tcp

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/netip"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/api/capacity"
	"lockstep/transport/authn"
)

// beginsTLS is the first byte of a TLS handshake (RFC 8446, section 5.1).
const beginsTLS = 22

// Errors passed to PortDeps.Rejection.
var (
	// ErrPlain means that a plaintext client connected to a TLS-only port.
	ErrPlain = errors.New("this port requires TLS")
	// ErrOutside means that the client's address is not in PortConfig.From.
	ErrOutside = errors.New("this port does not accept connections from your address")
)

// PortConfig configures a dedicated port for another protocol, such as Redis. The protocol must start
// with a message from the client.
type PortConfig struct {
	// Plain allows plaintext connections.
	Plain bool
	// TLS12 allows TLS 1.2.
	TLS12 bool
	// Anonymous allows clients without credentials. If Plain is also set, there is no timeout for the
	// first byte, and connections are only limited by MaxSockets.
	Anonymous bool
	// From lists the networks that may connect. An empty list allows all.
	From []netip.Prefix
	// Proxies, MaxSockets and HandshakeTimeout have the same meaning as in Config.
	Proxies          Proxies
	MaxSockets       int
	HandshakeTimeout time.Duration
}

// PortDeps are the dependencies of ServePort.
type PortDeps struct {
	Auth  *authn.Authenticator
	Clock clockwork.Clock
	// Serve takes ownership of each connection and must close it.
	Serve func(*authn.GatewayConn)
	// Rejection formats the error that is sent to a rejected plaintext client.
	Rejection func(why error) string
	// Full, if not nil, is called when a socket is rejected or evicted because of MaxSockets.
	Full func()
	// AddCapacitySource, if not nil, receives a function that measures the usage of MaxSockets.
	AddCapacitySource func(measure func(capacity.Report))
}

type port struct {
	PortConfig
	PortDeps
}

// ServePort accepts gateway connections until the listener is closed. It then closes any connections
// that have not been passed to Serve.
func ServePort(listener net.Listener, cfg PortConfig, deps PortDeps) {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	p, open := &port{cfg, deps}, &accepted{limit: cfg.MaxSockets, full: deps.Full}
	if deps.AddCapacitySource != nil {
		deps.AddCapacitySource(func(r capacity.Report) { open.measure(r, capacity.RedisSockets) })
	}
	for raw := range arriving(ctx, listener, deps.Clock) {
		go p.admit(ctx, open.socket(raw))
	}
}

func (p *port) admit(ctx context.Context, s *socket) {
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	keepAlive(s)
	first, err := p.firstByte(s)
	if err != nil {
		_ = s.Close()
		return
	}
	if first == beginsTLS && p.inside(s) {
		if p.handshake(ctx, s) != nil {
			_ = s.Close()
		}
		return
	}
	switch v := p.Auth.AcceptPlain(blocking{s}); {
	case !p.inside(s):
		p.reject(ctx, v, s, ErrOutside)
	case p.Plain:
		if p.Anonymous {
			v.MarkAuthenticated()
		}
		p.Serve(v)
	default:
		p.reject(ctx, v, s, ErrPlain)
	}
}

// firstByte waits for the client's first byte without consuming it.
func (p *port) firstByte(s *socket) (byte, error) {
	timer := authn.StartClientTimer(p.Clock, s, authn.AuthTimeout, func() { _ = s.Close() })
	defer timer.Stop()
	if err := s.readProxyHeader(p.Proxies, p.Auth.Report); err != nil {
		return 0, err
	}
	if p.Plain && p.Anonymous && p.inside(s) {
		timer.Stop()
		s.Keep()
	}
	return s.peek()
}

func (p *port) inside(s *socket) bool { return len(p.From) == 0 || within(p.From, s.RemoteAddr()) }

// reject sends an error and then drains the connection until it closes or times out. Closing with
// unread data would trigger a TCP reset, which could discard the error.
func (p *port) reject(ctx context.Context, v *authn.GatewayConn, s *socket, why error) {
	defer v.Close()
	v.Report(why)
	v.Throttle(ctx, authn.CostRejection)
	_, _ = io.WriteString(v, p.Rejection(why))
	s.closeWrite()
	_, _ = io.CopyN(io.Discard, v, maxHandshake)
}

// handshake runs the TLS handshake and passes the connection to Serve if it succeeds.
func (p *port) handshake(ctx context.Context, s *socket) error {
	ctx, cancel := withClientTimeout(ctx, p.Clock, s, p.HandshakeTimeout)
	defer cancel()
	socket := blocking{s}
	incoming, err := arrive(ctx, p.Auth, socket)
	if err != nil {
		return err
	}
	limited := &limitedConn{Conn: socket, left: maxHandshake}
	conn := tls.Server(limited, p.tlsConfig())
	if err := conn.HandshakeContext(ctx); err != nil {
		incoming.End()
		return err
	}
	p.Serve(p.Auth.AcceptTLS(incoming, gatewayConn(conn, limited), conn.ConnectionState().PeerCertificates))
	return nil
}

func (p *port) tlsConfig() *tls.Config {
	cfg := gatewayConfig(fullRecords(p.Auth.Credentials().UnverifiedServerTLS("")))
	if p.TLS12 {
		cfg.MinVersion = tls.VersionTLS12
		cfg.CipherSuites = []uint16{ // require forward secrecy and authenticated encryption, as TLS 1.3 does
			tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		}
	}
	return cfg
}
