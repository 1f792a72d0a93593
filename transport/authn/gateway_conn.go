package authn

import (
	"crypto/x509"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"lockstep/internal/ratelimit"
	"lockstep/transport"
	"lockstep/transport/certs"
)

const (
	// AuthTimeout is how long a GatewayConn may stay unauthenticated. It is extended for a SlowConn.
	AuthTimeout = 10 * time.Second
	// maxUnauthenticated is the maximum number of TLS gateway connections that have not authenticated yet.
	// At the limit, each new connection evicts an existing one.
	maxUnauthenticated = 4 * maxHandshakes
	// maxPlain is the maximum number of unauthenticated plaintext connections. It is higher than the TLS
	// limit because these connections are cheaper.
	maxPlain = 4096
)

// Keeper is a connection that its transport may evict until Keep is called.
type Keeper interface{ Keep() }

// GatewayConn is a connection to a gateway, such as HTTP or Redis, whose client may authenticate with
// a password instead of a certificate. Until MarkAuthenticated is called, the connection can be
// evicted and is subject to AuthTimeout. It is safe for concurrent use.
type GatewayConn struct {
	net.Conn
	auth *Authenticator
	// certified is set if the client presented a valid certificate. Otherwise rejected holds the
	// certificate error.
	certified *Verified
	rejected  error
	authTimer *ClientTimer
	// done is closed by Close.
	done chan struct{}
	// lobby holds the connection until it authenticates. It is guarded by Authenticator.mu.
	lobby *ratelimit.Lobby[netip.Prefix]
	host  netip.Prefix

	mu sync.Mutex
	// incoming tracks the TLS handshake. It is nil for plaintext connections.
	incoming              *Incoming
	authenticated, closed bool
	// untrack stops monitoring the client certificate. It is nil if there is no valid certificate.
	untrack func()
}

// SetGateway registers the handler for incoming gateway connections. The handler must close each connection.
func (auth *Authenticator) SetGateway(serve func(*GatewayConn)) { auth.gateway.Store(&serve) }

// HasGateway reports whether SetGateway was called.
func (auth *Authenticator) HasGateway() bool { return auth.gateway.Load() != nil }

// ServeGateway calls AcceptTLS and passes the result to the gateway.
func (auth *Authenticator) ServeGateway(a *Incoming, conn net.Conn, shown []*x509.Certificate) {
	(*auth.gateway.Load())(auth.AcceptTLS(a, conn, shown))
}

// AcceptTLS wraps a connection that has completed its TLS handshake. shown is the client's certificate
// chain, if any. Closing the GatewayConn calls a.End.
func (auth *Authenticator) AcceptTLS(a *Incoming, conn net.Conn, shown []*x509.Certificate) *GatewayConn {
	c := &GatewayConn{Conn: conn, auth: auth, incoming: a, rejected: certs.ErrNoCertificate, lobby: &auth.unauthenticated, host: a.host}
	if len(shown) > 0 {
		c.certified, c.rejected = auth.Admit(a, conn.RemoteAddr(), shown)
	}
	return auth.startAuthTimer(c, maxUnauthenticated)
}

// AcceptPlain is like AcceptTLS for plaintext connections, which are not subject to the handshake rate limit.
func (auth *Authenticator) AcceptPlain(conn net.Conn) *GatewayConn {
	c := &GatewayConn{Conn: conn, auth: auth, rejected: certs.ErrNoCertificate, lobby: &auth.plain, host: HostOf(conn.RemoteAddr())}
	return auth.startAuthTimer(c, maxPlain)
}

func (auth *Authenticator) startAuthTimer(c *GatewayConn, capacity int) *GatewayConn {
	c.done = make(chan struct{})
	slow, _ := c.Conn.(SlowConn)
	c.authTimer = StartClientTimer(auth.deps.Clock, slow, AuthTimeout, func() { _ = c.Conn.Close() })
	if c.certified != nil {
		c.mu.Lock() // the certificate may expire before trackTLS returns
		defer c.mu.Unlock()
		c.untrack = auth.trackTLS(c, c.certified)
		return c
	}
	auth.mu.Lock()
	defer auth.mu.Unlock()
	if evicted := c.lobby.Enter(c, c.host, capacity); evicted != nil {
		go evicted.Close() //nolint:errcheck // closing a TLS connection may block
	}
	return c
}

// stopAuthTimer cancels the authentication timeout and reports whether the connection was still
// unauthenticated. The caller must hold mu.
func (c *GatewayConn) stopAuthTimer() bool {
	c.authTimer.Stop()
	if c.certified != nil || c.authenticated || c.closed {
		return false
	}
	c.auth.mu.Lock()
	defer c.auth.mu.Unlock()
	c.lobby.Leave(c)
	return true
}

// CertificatePeer returns the identity in the peer's certificate, or a certs error if it is missing or invalid.
func (c *GatewayConn) CertificatePeer() (transport.Peer, error) {
	if c.rejected != nil {
		return transport.Peer{}, c.rejected
	}
	return c.certified.Peer, nil
}

// MarkAuthenticated records that the peer was admitted as a client.
func (c *GatewayConn) MarkAuthenticated() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopAuthTimer() && c.incoming != nil {
		c.incoming.accept()
	}
	if k, is := c.Conn.(Keeper); is {
		k.Keep()
	}
	c.authenticated = true
}

// Report logs a rejection and calls Deps.Rejected.
func (c *GatewayConn) Report(why error) {
	c.auth.logRejection(c.RemoteAddr(), why)
}

// Read implements net.Conn. It returns no data once the client certificate has expired, because a
// client can delay Close by not reading the TLS alert.
func (c *GatewayConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.certified != nil && c.certified.validFor() < 0 {
		return 0, io.EOF
	}
	return n, err
}

// Close implements net.Conn.
func (c *GatewayConn) Close() error {
	c.mu.Lock()
	c.stopAuthTimer()
	if !c.closed {
		close(c.done)
	}
	if !c.closed && c.incoming != nil {
		c.incoming.End()
	}
	c.closed = true
	if c.untrack != nil {
		c.untrack()
	}
	c.mu.Unlock()
	return c.Conn.Close()
}
