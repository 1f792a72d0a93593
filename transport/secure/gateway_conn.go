package secure

import (
	"crypto/x509"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/transport"
	"lockstep/transport/certs"
	"lockstep/transport/internal/fair"
)

const (
	// authTimeout is how long a GatewayConn may stay unauthenticated.
	authTimeout = 10 * time.Second
	// maxUnauthenticated is how many such GatewayConns without a certificate one host may have while no other host has any.
	maxUnauthenticated = 2 * maxHandshakes
	// maxPlain is the same for GatewayConns without TLS, which cost as little as handshakes that wait.
	maxPlain = maxWaiting / int64(WeightTCP)
)

// GatewayConn is a connection for a gateway, such as HTTP or Redis. Its peer may log in with a password instead of
// a certificate. Until MarkAuthenticated, it counts against a limit for its host, and is closed after ten seconds. Its methods may
// be called from any goroutine.
type GatewayConn struct {
	net.Conn
	auth *Authenticator
	// certified is nil if refused is not.
	certified *Verified
	refused   error
	authTimer clockwork.Timer
	reported  atomic.Bool
	// tally counts the GatewayConn for its host while it is unauthenticated. The Authenticator's mu guards it.
	tally *fair.Tally[netip.Prefix]
	host  netip.Prefix

	mu sync.Mutex
	// incoming is nil without TLS.
	incoming              *Incoming
	authenticated, closed bool
}

// SetGateway lets transports accept GatewayConns. serve must close each one.
func (auth *Authenticator) SetGateway(serve func(*GatewayConn)) { auth.gateway.Store(&serve) }

// HasGateway reports whether SetGateway was called.
func (auth *Authenticator) HasGateway() bool { return auth.gateway.Load() != nil }

// ServeGateway passes what AcceptTLS returns to the gateway.
func (auth *Authenticator) ServeGateway(a *Incoming, conn net.Conn, shown []*x509.Certificate) {
	if c := auth.AcceptTLS(a, conn, shown); c != nil {
		(*auth.gateway.Load())(c)
	}
}

// AcceptTLS returns the GatewayConn of a connection after its TLS handshake. The peer has proven that it has the key of the
// certificate that it has shown, if any. The GatewayConn ends the Incoming. If the host is at its limit, AcceptTLS closes the connection
// and returns nil.
func (auth *Authenticator) AcceptTLS(a *Incoming, conn net.Conn, shown []*x509.Certificate) *GatewayConn {
	c := &GatewayConn{Conn: conn, auth: auth, incoming: a, refused: certs.ErrNoCertificate, tally: &auth.unauthenticated, host: a.host}
	if len(shown) > 0 {
		c.certified, c.refused = auth.Admit(a, conn.RemoteAddr(), shown)
	}
	return auth.startAuthTimer(c, maxUnauthenticated)
}

// AcceptPlain is like AcceptTLS for a connection without TLS. It has cost no handshake, so a host may open any number in a second, unless
// they are refused.
func (auth *Authenticator) AcceptPlain(conn net.Conn) *GatewayConn {
	c := &GatewayConn{Conn: conn, auth: auth, refused: certs.ErrNoCertificate, tally: &auth.plain, host: HostOf(conn.RemoteAddr())}
	return auth.startAuthTimer(c, maxPlain)
}

func (auth *Authenticator) startAuthTimer(c *GatewayConn, limit int64) *GatewayConn {
	c.authTimer = auth.deps.Clock.AfterFunc(authTimeout, func() { _ = c.Conn.Close() })
	auth.mu.Lock()
	fits := c.certified != nil || c.tally.Fits(c.host, 1, limit)
	if c.certified != nil {
		auth.gatewayConns[c] = struct{}{}
	} else {
		c.tally.Add(c.host, 1)
	}
	auth.mu.Unlock()
	if !fits {
		_ = c.Close()
		return nil
	}
	return c
}

// stopAuthTimer reports whether the connection counted as unauthenticated until now. The caller holds mu.
func (c *GatewayConn) stopAuthTimer() bool {
	c.authTimer.Stop()
	if c.certified != nil || c.authenticated || c.closed {
		return false
	}
	if c.incoming == nil && c.reported.Load() { // no handshakes bound the rate of these refusals
		c.auth.deps.Clock.AfterFunc(handshakeWindow, c.uncount)
	} else {
		c.uncount()
	}
	return true
}

func (c *GatewayConn) uncount() {
	c.auth.mu.Lock()
	defer c.auth.mu.Unlock()
	c.tally.Add(c.host, -1)
}

// CertificatePeer returns the identity in the peer's certificate, or an error of package certs.
func (c *GatewayConn) CertificatePeer() (transport.Peer, error) {
	if c.refused != nil {
		return transport.Peer{}, c.refused
	}
	return c.certified.Peer, nil
}

// MarkAuthenticated records that the peer was admitted as a client.
func (c *GatewayConn) MarkAuthenticated() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.stopAuthTimer() && c.incoming != nil {
		c.incoming.accept("" /* node */)
	}
	c.authenticated = true
}

// Report tells the log and Deps.Refused that the peer was refused. Its host does not become suspect: it may be a proxy for many callers.
func (c *GatewayConn) Report(why error) {
	c.reported.Store(true)
	c.auth.logRefusal(c.RemoteAddr(), why)
}

// Close implements net.Conn.
func (c *GatewayConn) Close() error {
	c.mu.Lock()
	c.stopAuthTimer()
	if !c.closed && c.incoming != nil {
		c.incoming.End()
	}
	c.closed = true
	c.mu.Unlock()
	c.auth.mu.Lock()
	delete(c.auth.gatewayConns, c)
	c.auth.mu.Unlock()
	return c.Conn.Close()
}
