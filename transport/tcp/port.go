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

// tlsHandshakeFirstByte is the first byte of a TLS handshake (RFC 8446, section 5.1).
const tlsHandshakeFirstByte = 22

// Errors passed to PortDeps.FormatRejection.
var (
	// ErrTLSRequired means that a plaintext client connected to a TLS-only port.
	ErrTLSRequired = errors.New("this port requires TLS")
	// ErrAddressNotAllowed means that the client's address is not in PortConfig.AllowedNetworks.
	ErrAddressNotAllowed = errors.New("this port does not accept connections from your address")
)

// PortConfig configures a dedicated port for another protocol, such as Redis. The protocol must start
// with a message from the client.
type PortConfig struct {
	AllowPlaintext bool
	AllowTLS12     bool
	// AllowAnonymous allows clients without credentials. With AllowPlaintext, there is no timeout for
	// the first byte, and connections are only limited by MaxSockets.
	AllowAnonymous bool
	// AllowedNetworks lists the networks that may connect. An empty list allows all.
	AllowedNetworks []netip.Prefix
	// Proxies, MaxSockets and HandshakeTimeout have the same meaning as in Config.
	Proxies          TrustedProxies
	MaxSockets       int
	HandshakeTimeout time.Duration
}

// PortDeps are the dependencies of ServePort.
type PortDeps struct {
	Auth  *authn.Authenticator
	Clock clockwork.Clock
	// Serve takes ownership of each connection and must close it.
	Serve func(*authn.GatewayConn)
	// FormatRejection formats the error that is sent to a rejected plaintext client.
	FormatRejection func(cause error) string
	// OnSocketLimit, if not nil, is called when a socket is rejected or evicted because of MaxSockets.
	OnSocketLimit func()
	// AddCapacitySource, if not nil, receives a function that measures the usage of MaxSockets.
	AddCapacitySource func(measure func(capacity.UsageReport))
}

type gatewayPort struct {
	PortConfig
	PortDeps
}

// ServePort accepts gateway connections until the listener is closed. It then closes any connections
// that have not been passed to Serve.
func ServePort(listener net.Listener, cfg PortConfig, deps PortDeps) {
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	p, limiter := &gatewayPort{cfg, deps}, &socketLimiter{maxSockets: cfg.MaxSockets, onLimit: deps.OnSocketLimit}
	if deps.AddCapacitySource != nil {
		deps.AddCapacitySource(func(r capacity.UsageReport) { limiter.measureCapacity(r, capacity.RedisSockets) })
	}
	for raw := range acceptedConns(ctx, listener, deps.Clock) {
		go p.admitSocket(ctx, limiter.registerSocket(raw))
	}
}

func (p *gatewayPort) admitSocket(ctx context.Context, s *socket) {
	defer context.AfterFunc(ctx, func() { _ = s.Close() })()
	enableKeepAlive(s)
	first, err := p.peekFirstByte(s)
	if err != nil {
		_ = s.Close()
		return
	}
	if first == tlsHandshakeFirstByte && p.isAddressAllowed(s) {
		if p.handshake(ctx, s) != nil {
			_ = s.Close()
		}
		return
	}
	switch v := p.Auth.AcceptPlain(blockingSocket{s}); {
	case !p.isAddressAllowed(s):
		p.reject(ctx, v, s, ErrAddressNotAllowed)
	case p.AllowPlaintext:
		if p.AllowAnonymous {
			v.MarkAuthenticated()
		}
		p.Serve(v)
	default:
		p.reject(ctx, v, s, ErrTLSRequired)
	}
}

func (p *gatewayPort) peekFirstByte(s *socket) (byte, error) {
	timer := authn.StartSlowClientTimer(p.Clock, s, authn.AuthTimeout, func() { _ = s.Close() })
	defer timer.Stop()
	if err := s.readProxyHeader(p.Proxies, p.Auth.ReportRejection); err != nil {
		return 0, err
	}
	if p.AllowPlaintext && p.AllowAnonymous && p.isAddressAllowed(s) {
		timer.Stop()
		s.PreventEviction()
	}
	return s.peek()
}

func (p *gatewayPort) isAddressAllowed(s *socket) bool {
	return len(p.AllowedNetworks) == 0 || networksContain(p.AllowedNetworks, s.RemoteAddr())
}

// reject sends an error and then drains the connection until it closes or times out. Closing with
// unread data would trigger a TCP reset, which could discard the error.
func (p *gatewayPort) reject(ctx context.Context, v *authn.GatewayConn, s *socket, cause error) {
	defer v.Close()
	v.ReportRejection(cause)
	v.Throttle(ctx, authn.CostRejection)
	_, _ = io.WriteString(v, p.FormatRejection(cause))
	s.closeWrite()
	_, _ = io.CopyN(io.Discard, v, maxHandshakeBytes)
}

// handshake runs the TLS handshake and passes the connection to Serve if it succeeds.
func (p *gatewayPort) handshake(ctx context.Context, s *socket) error {
	ctx, cancel := withClientTimeout(ctx, p.Clock, s, p.HandshakeTimeout)
	defer cancel()
	socket := blockingSocket{s}
	handshake, err := awaitHandshakeAdmission(ctx, p.Auth, socket)
	if err != nil {
		return err
	}
	limited := &readLimitedSocket{Conn: socket, remainingBytes: maxHandshakeBytes}
	conn := tls.Server(limited, p.tlsConfig())
	if err := conn.HandshakeContext(ctx); err != nil {
		handshake.End()
		return err
	}
	p.Serve(p.Auth.AcceptTLS(handshake, newGatewayTLSConn(conn, limited), conn.ConnectionState().PeerCertificates))
	return nil
}

func (p *gatewayPort) tlsConfig() *tls.Config {
	cfg := gatewayTLSConfig(withFullSizeRecords(p.Auth.Credentials().UnverifiedServerTLS("")))
	if p.AllowTLS12 {
		cfg.MinVersion = tls.VersionTLS12
		cfg.CipherSuites = []uint16{ // require forward secrecy and authenticated encryption, as TLS 1.3 does
			tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		}
	}
	return cfg
}
