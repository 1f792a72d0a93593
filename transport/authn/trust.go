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

// Distrusted returns the connections to peers whose certificates no trusted CA has issued, because the
// credentials have changed since the connections began. The caller closes them. Distrusted closes gateway
// and admin connections itself.
func (auth *Authenticator) Distrusted() []transport.Conn {
	own := auth.deps.Credentials()
	distrusted := func(c *Verified) bool {
		shown, err := x509.ParseCertificates(slices.Concat(c.shown...))
		return err != nil || !own.Trusts(shown)
	}
	auth.mu.Lock()
	for conn, peer := range auth.tlsConns {
		if distrusted(peer) {
			go conn.Close() // TLS may wait for the peer
		}
	}
	auth.mu.Unlock()
	return auth.which(distrusted)
}

// Outdated returns the connections that this process has dialed with a certificate of another CA
// than the one that it has now.
func (auth *Authenticator) Outdated() []transport.Conn {
	own := auth.deps.Credentials()
	return auth.which(func(c *Verified) bool { return c.dialed && c.issuer != own.Issuer })
}

func (auth *Authenticator) which(wanted func(*Verified) bool) []transport.Conn {
	auth.mu.Lock()
	defer auth.mu.Unlock()
	var found []transport.Conn
	for conn, c := range auth.conns {
		if conn.Context().Err() == nil && wanted(c) { // Track forgets a connection a moment after its end
			found = append(found, conn)
		}
	}
	return found
}

// Clients returns how many clients are connected, by the ID of the CA that issued their certificates.
func (auth *Authenticator) Clients() map[string]int {
	auth.mu.Lock()
	defer auth.mu.Unlock()
	count := map[string]int{}
	for _, c := range auth.conns {
		if !c.dialed && c.Node == "" {
			count[c.issuer]++
		}
	}
	for _, c := range auth.tlsConns {
		count[c.issuer]++
	}
	return count
}

const (
	// outdatedLogPause is how long the log does not name a peer again.
	outdatedLogPause = 24 * time.Hour
	// maxOutdated is how many peers the log names in that time.
	maxOutdated = 1000
	// expiresSoon is how long before its certificate expires the log names a peer.
	expiresSoon = 30 * 24 * time.Hour
)

// outdated logs whose certificate has to be renewed, because it expires or its CA is being replaced. An operator
// needs the names in time, also those of clients that connect once a night.
type outdated struct {
	logger *slog.Logger
	clock  clockwork.Clock

	mu    sync.Mutex
	named map[string]struct{}
	since time.Time
}

// note names a peer. formerly is the ID of the CA that is being replaced and has issued its certificate, or "".
func (o *outdated) note(peer transport.Peer, formerly string, cert *x509.Certificate) {
	o.mu.Lock()
	defer o.mu.Unlock()
	now := o.clock.Now()
	if o.named == nil || now.Sub(o.since) >= outdatedLogPause {
		o.named, o.since = map[string]struct{}{}, now
	}
	say := func(what, key string, value any) {
		id := key + peer.Principal
		if _, already := o.named[id]; already || len(o.named) >= maxOutdated {
			return
		}
		o.named[id] = struct{}{}
		o.logger.Warn(what, "peer", peer.Principal, "address", peer.Address, key, value)
	}
	if formerly != "" {
		say("a peer still has a certificate of the former CA: renew it before you drop that CA", "ca", formerly)
	}
	if expires := cert.NotAfter; expires.Sub(now) < certs.Notice(cert, expiresSoon) {
		say("the certificate of a peer expires soon: renew it", "expires", expires.UTC().Format(time.DateTime))
	}
}
