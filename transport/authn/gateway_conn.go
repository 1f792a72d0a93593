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
	// AuthTimeout is how long a GatewayConn may stay unauthenticated. It is extended for a ExtendableTimeoutConn.
	AuthTimeout = 10 * time.Second
	// maxPendingTLSConns is the maximum number of TLS gateway connections that have not authenticated yet.
	// At the limit, each new connection evicts an existing one.
	maxPendingTLSConns = 4 * maxHandshakesPerHost
	// maxPendingPlainConns is the maximum number of unauthenticated plaintext connections. It is
	// higher than the TLS limit because these connections are cheaper.
	maxPendingPlainConns = 4096
)

// EvictableConn is a connection that its transport may evict until PreventEviction is called.
type EvictableConn interface{ PreventEviction() }

// GatewayConn is a connection to a gateway, such as HTTP or Redis, whose client may authenticate with
// a password instead of a certificate. Until MarkAuthenticated is called, the connection can be
// evicted and is subject to AuthTimeout. It is safe for concurrent use.
type GatewayConn struct {
	net.Conn
	auth *Authenticator
	// certPeer is set if the client presented a valid certificate. Otherwise certErr is set.
	certPeer  *VerifiedPeer
	certErr   error
	authTimer *SlowClientTimer
	closedCh  chan struct{}
	// pendingConns holds the connection until it authenticates. It is guarded by Authenticator.mu.
	pendingConns *ratelimit.PendingConnSet[netip.Prefix]
	host         netip.Prefix

	mu sync.Mutex
	// handshake is nil for plaintext connections.
	handshake             *Handshake
	authenticated, closed bool
	// stopCertTracking is nil if there is no valid certificate.
	stopCertTracking func()
}

// SetGatewayHandler registers the handler for incoming gateway connections. The handler must close each connection.
func (auth *Authenticator) SetGatewayHandler(serve func(*GatewayConn)) {
	auth.gatewayHandler.Store(&serve)
}

// HasGateway reports whether SetGatewayHandler was called.
func (auth *Authenticator) HasGateway() bool { return auth.gatewayHandler.Load() != nil }

// ServeGateway calls AcceptTLS and passes the result to the gateway.
func (auth *Authenticator) ServeGateway(a *Handshake, conn net.Conn, chain []*x509.Certificate) {
	(*auth.gatewayHandler.Load())(auth.AcceptTLS(a, conn, chain))
}

// AcceptTLS wraps a connection that has completed its TLS handshake. chain is the client's certificate
// chain, if any. Closing the GatewayConn calls a.End.
func (auth *Authenticator) AcceptTLS(a *Handshake, conn net.Conn, chain []*x509.Certificate) *GatewayConn {
	c := &GatewayConn{Conn: conn, auth: auth, handshake: a, certErr: certs.ErrNoCertificate, pendingConns: &auth.pendingTLSConns, host: a.host}
	if len(chain) > 0 {
		c.certPeer, c.certErr = auth.AdmitPeer(a, conn.RemoteAddr(), chain)
	}
	return auth.startAuthTimer(c, maxPendingTLSConns)
}

// AcceptPlain is like AcceptTLS for plaintext connections, which are not subject to the handshake rate limit.
func (auth *Authenticator) AcceptPlain(conn net.Conn) *GatewayConn {
	c := &GatewayConn{
		Conn: conn, auth: auth, certErr: certs.ErrNoCertificate, pendingConns: &auth.pendingPlainConns, host: HostKey(conn.RemoteAddr()),
	}
	return auth.startAuthTimer(c, maxPendingPlainConns)
}

func (auth *Authenticator) startAuthTimer(c *GatewayConn, capacity int) *GatewayConn {
	c.closedCh = make(chan struct{})
	slow, _ := c.Conn.(ExtendableTimeoutConn)
	c.authTimer = StartSlowClientTimer(auth.deps.Clock, slow, AuthTimeout, func() { _ = c.Conn.Close() })
	if c.certPeer != nil {
		c.mu.Lock() // the certificate may expire before trackVerifiedTLSConn returns
		defer c.mu.Unlock()
		c.stopCertTracking = auth.trackVerifiedTLSConn(c, c.certPeer)
		return c
	}
	auth.mu.Lock()
	defer auth.mu.Unlock()
	if evicted := c.pendingConns.Add(c, c.host, capacity); evicted != nil {
		go evicted.Close() //nolint:errcheck // closing a TLS connection may block
	}
	return c
}

// stopAuthTimer cancels the authentication timeout and reports whether the connection was still
// unauthenticated. The caller must hold mu.
func (c *GatewayConn) stopAuthTimer() bool {
	c.authTimer.Stop()
	if c.certPeer != nil || c.authenticated || c.closed {
		return false
	}
	c.auth.mu.Lock()
	defer c.auth.mu.Unlock()
	c.pendingConns.Remove(c)
	return true
}

// CertificatePeer returns the identity in the peer's certificate, or a certs error if it is missing or invalid.
func (c *GatewayConn) CertificatePeer() (transport.Peer, error) {
	if c.certErr != nil {
		return transport.Peer{}, c.certErr
	}
	return c.certPeer.Peer, nil
}

// MarkAuthenticated records that the peer was admitted as a client.
func (c *GatewayConn) MarkAuthenticated() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopAuthTimer() && c.handshake != nil {
		c.handshake.markSucceeded()
	}
	if k, ok := c.Conn.(EvictableConn); ok {
		k.PreventEviction()
	}
	c.authenticated = true
}

// ReportRejection logs a rejection and calls Deps.OnRejected.
func (c *GatewayConn) ReportRejection(cause error) {
	c.auth.logRejection(c.RemoteAddr(), cause)
}

// Read implements net.Conn. It returns no data once the client certificate has expired, because a
// client can delay Close by not reading the TLS alert.
func (c *GatewayConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if c.certPeer != nil && c.certPeer.timeUntilExpiry() < 0 {
		return 0, io.EOF
	}
	return n, err
}

// Close implements net.Conn.
func (c *GatewayConn) Close() error {
	c.mu.Lock()
	c.stopAuthTimer()
	if !c.closed {
		close(c.closedCh)
	}
	if !c.closed && c.handshake != nil {
		c.handshake.End()
	}
	c.closed = true
	if c.stopCertTracking != nil {
		c.stopCertTracking()
	}
	c.mu.Unlock()
	return c.Conn.Close()
}
