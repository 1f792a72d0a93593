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
	"lockstep/transport/clocks"
)

// beginsTLS is the first byte that a client of TLS sends (RFC 8446, section 5.1).
const beginsTLS = 22

// The reasons that PortDeps.Rejection gets.
var (
	// ErrPlain says that a peer does not use TLS although it must.
	ErrPlain = errors.New("this port requires TLS")
	// ErrOutside says that a peer is in none of the networks of PortConfig.From.
	ErrOutside = errors.New("this port does not accept connections from this address")
)

// PortConfig configures a port that serves only another protocol. The client must speak first in that protocol.
type PortConfig struct {
	// Plain also admits peers without TLS.
	Plain bool
	// TLS12 also admits peers with TLS 1.2.
	TLS12 bool
	// Anonymous says that peers need no credentials. With Plain, their first byte may then take any time, and only
	// MaxSockets bounds their number.
	Anonymous bool
	// From has the networks whose hosts may connect. If it is empty, all may.
	From []netip.Prefix
	// Proxies, MaxSockets and HandshakeTimeout are as in Config.
	Proxies          Proxies
	MaxSockets       int
	HandshakeTimeout time.Duration
}

// PortDeps are the dependencies of such a port.
type PortDeps struct {
	Auth  *authn.Authenticator
	Clock clockwork.Clock
	// Serve takes each connection over, and must close it.
	Serve func(*authn.GatewayConn)
	// Rejection returns what the port sends to a peer without TLS that it rejects.
	Rejection func(why error) string
	// Full is as in Deps.
	Full func()
	// AddCapacitySource, if not nil, receives a function that measures the usage of MaxSockets.
	AddCapacitySource func(measure func(capacity.Report))
}

type port struct {
	PortConfig
	PortDeps
}

// ServePort accepts gateway connections until the listener is closed. Then it closes the connections that it has not passed to Serve yet.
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
		if p.handshake(ctx, blocking{s}) != nil {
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

// firstByte waits until the client speaks.
func (p *port) firstByte(s *socket) (byte, error) {
	timer := p.Clock.AfterFunc(authn.AuthTimeout, func() { _ = s.Close() })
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

// reject reads on until the peer closes, or the GatewayConn's time is up. Unread bytes would cause a reset, which discards the response.
func (p *port) reject(ctx context.Context, v *authn.GatewayConn, s *socket, why error) {
	defer v.Close()
	v.Report(why)
	v.Throttle(ctx, authn.CostRejection)
	_, _ = io.WriteString(v, p.Rejection(why))
	s.closeWrite()
	_, _ = io.CopyN(io.Discard, v, maxHandshake)
}

// handshake passes the connection to Serve if TLS succeeds.
func (p *port) handshake(ctx context.Context, socket net.Conn) error {
	ctx, cancel := clocks.WithTimeout(ctx, p.Clock, p.HandshakeTimeout, authn.ErrNoResponse)
	defer cancel()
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
		cfg.CipherSuites = []uint16{ // forward secrecy and authenticated encryption, as in TLS 1.3
			tls.TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256, tls.TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
			tls.TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384, tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384,
			tls.TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256, tls.TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256,
		}
	}
	return cfg
}
