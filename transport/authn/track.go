package authn

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/transport"
)

// expiryCheckInterval is how often certificate expiry is rechecked, since timers do not account for
// wall-clock steps or system suspend.
const expiryCheckInterval = 10 * time.Second

// TrackConn closes a connection when the peer's certificate chain expires. It also registers the
// connection for DistrustedConns, OutdatedConns and ClientCountsByCA.
func (auth *Authenticator) TrackConn(conn transport.Conn, peer *VerifiedPeer) {
	if peer.Node != "" {
		auth.handshakeLimiter.recordNodeHost(peer.Node, peer.Address)
	}
	auth.mu.Lock()
	defer auth.mu.Unlock()
	auth.peersByConn[conn] = peer
	stop := auth.disconnectOnExpiry(peer, func() { _ = conn.Close("certificate expired: " + peer.Principal + " must renew it") })
	context.AfterFunc(conn.Context(), func() {
		stop()
		auth.mu.Lock()
		defer auth.mu.Unlock()
		delete(auth.peersByConn, conn)
	})
}

// TrackTLSConn is like TrackConn for a server that does its own handshakes. It closes the connection
// immediately if the client certificate is invalid. The caller must call untrack when the connection ends.
func (auth *Authenticator) TrackTLSConn(conn *tls.Conn) (untrack func()) {
	if chain := conn.ConnectionState().PeerCertificates; len(chain) > 0 {
		if peer, err := auth.verifyIncomingPeer(conn.RemoteAddr(), chain); err == nil {
			return auth.trackVerifiedTLSConn(conn.NetConn(), peer)
		}
		_ = conn.NetConn().Close()
	}
	return func() {}
}

func (auth *Authenticator) trackVerifiedTLSConn(conn net.Conn, peer *VerifiedPeer) (untrack func()) {
	auth.mu.Lock()
	defer auth.mu.Unlock()
	auth.peersByTLSConn[conn] = peer
	stop := auth.disconnectOnExpiry(peer, func() { _ = conn.Close() })
	return func() {
		stop()
		auth.mu.Lock()
		defer auth.mu.Unlock()
		delete(auth.peersByTLSConn, conn)
	}
}

// disconnectOnExpiry calls disconnect in its own goroutine when the peer's chain expires, unless
// stop is called first.
func (auth *Authenticator) disconnectOnExpiry(peer *VerifiedPeer, disconnect func()) (stop func()) {
	var mu sync.Mutex
	var timer clockwork.Timer // nil after stop
	mu.Lock()
	defer mu.Unlock()
	timer = auth.deps.Clock.AfterFunc(min(peer.timeUntilExpiry(), expiryCheckInterval), func() {
		mu.Lock()
		defer mu.Unlock()
		switch left := peer.timeUntilExpiry(); {
		case timer == nil:
		case left > 0:
			timer.Reset(min(left, expiryCheckInterval))
		default:
			go disconnect()
			auth.deps.Logger.Info("closing connection: peer certificate has expired", "peer", peer.Principal, "address", peer.Address)
		}
	})
	return func() {
		mu.Lock()
		defer mu.Unlock()
		if timer != nil {
			timer.Stop()
			timer = nil
		}
	}
}
