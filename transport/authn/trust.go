package authn

import (
	"crypto/x509"
	"log/slog"
	"slices"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/transport"
	"lockstep/transport/certs"
)

// DistrustedConns returns the connections whose peer certificates were issued by a CA that is no longer
// trusted. The caller must close them. Affected gateway and admin connections are closed directly.
func (auth *Authenticator) DistrustedConns() []transport.Conn {
	creds := auth.deps.Credentials()
	distrusted := func(c *VerifiedPeer) bool {
		chain, err := x509.ParseCertificates(slices.Concat(c.rawChain...))
		return err != nil || !creds.TrustsChain(chain)
	}
	auth.mu.Lock()
	for conn, peer := range auth.peersByTLSConn {
		if distrusted(peer) {
			go conn.Close() // closing a TLS connection may block
		}
	}
	auth.mu.Unlock()
	return auth.filterConns(distrusted)
}

// OutdatedConns returns the outgoing connections that were established before this process switched to a
// certificate from a different CA.
func (auth *Authenticator) OutdatedConns() []transport.Conn {
	creds := auth.deps.Credentials()
	return auth.filterConns(func(c *VerifiedPeer) bool { return c.isOutgoing && c.dialerIssuerID != creds.IssuerID })
}

func (auth *Authenticator) filterConns(matches func(*VerifiedPeer) bool) []transport.Conn {
	auth.mu.Lock()
	defer auth.mu.Unlock()
	var found []transport.Conn
	for conn, c := range auth.peersByConn {
		if conn.Context().Err() == nil && matches(c) { // skip closed connections that TrackConn has not removed yet
			found = append(found, conn)
		}
	}
	return found
}

// ClientCountsByCA returns the number of connected clients per issuing CA ID.
func (auth *Authenticator) ClientCountsByCA() map[string]int {
	auth.mu.Lock()
	defer auth.mu.Unlock()
	count := map[string]int{}
	for _, c := range auth.peersByConn {
		if !c.isOutgoing && c.Node == "" {
			count[c.dialerIssuerID]++
		}
	}
	for _, c := range auth.peersByTLSConn {
		count[c.dialerIssuerID]++
	}
	return count
}

const (
	// certWarningInterval is the interval between repeated warnings about the same peer.
	certWarningInterval = 24 * time.Hour
	// maxCertWarnings is the maximum number of warnings per interval.
	maxCertWarnings = 1000
	// expiryWarningPeriod is how far in advance to warn about an expiring peer certificate.
	expiryWarningPeriod = 30 * 24 * time.Hour
)

// outdatedCertLogger logs peers whose certificates are about to expire or were issued by a CA being rotated out.
// This helps operators find clients that only connect occasionally, such as nightly jobs.
type outdatedCertLogger struct {
	logger *slog.Logger
	clock  clockwork.Clock

	mu                sync.Mutex
	loggedWarnings    map[string]struct{}
	intervalStartedAt time.Time
}

// logWarnings warns about a peer's certificate. formerCA is the issuing CA's ID if that CA is being
// rotated out, and "" otherwise.
func (o *outdatedCertLogger) logWarnings(peer transport.Peer, formerCA string, cert *x509.Certificate) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := o.clock.Now()
	if o.loggedWarnings == nil || now.Sub(o.intervalStartedAt) >= certWarningInterval {
		o.loggedWarnings, o.intervalStartedAt = map[string]struct{}{}, now
	}
	warnOnce := func(message, key string, value any) {
		id := key + peer.Principal
		if _, already := o.loggedWarnings[id]; already || len(o.loggedWarnings) >= maxCertWarnings {
			return
		}
		o.loggedWarnings[id] = struct{}{}
		o.logger.Warn(message, "peer", peer.Principal, "address", peer.Address, key, value)
	}
	if formerCA != "" {
		warnOnce("peer is still using a certificate from the former CA; renew it before dropping that CA", "ca", formerCA)
	}
	if expires := cert.NotAfter; expires.Sub(now) < certs.ExpiryWarningPeriod(cert, expiryWarningPeriod) {
		warnOnce("peer certificate expires soon and should be renewed", "expires", expires.UTC().Format(time.DateTime))
	}
}
