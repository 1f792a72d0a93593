package certreload

import (
	"context"
	"time"

	"lockstep/transport"
	"lockstep/transport/certs"
)

const (
	// DrainTimeout is the maximum time taken to disconnect peers that are no longer trusted. Disconnects
	// are spread out to avoid a reconnection storm.
	DrainTimeout       = time.Minute
	maxDisconnectDelay = 100 * time.Millisecond
	// ExpiryWarningPeriod is how far in advance to warn about an expiring certificate.
	ExpiryWarningPeriod   = 30 * 24 * time.Hour
	warningRepeatInterval = 24 * time.Hour
)

// StaleConnSource finds connections that were established with old credentials. *quictcp.Network implements it.
type StaleConnSource interface {
	// DistrustedConns returns the connections to peers that the current credentials do not trust.
	DistrustedConns() []transport.Conn
	// OutdatedConns returns the outgoing connections that use a certificate from this process's previous CA.
	OutdatedConns() []transport.Conn
	Dial(ctx context.Context, address string) (transport.Conn, error)
}

type fileWatcher struct {
	*Reloader
	connSource       StaleConnSource
	lastCheckedCreds *certs.Credentials
	// needsConnRecheck forces one more check, to catch handshakes that were in progress during the reload.
	needsConnRecheck bool
	// lastDialError is the last reason why a peer did not accept the new certificate.
	lastDialError      string
	lastExpiryWarnings string
	lastWarnedAt       time.Time
}

// Watch polls the files until ctx is canceled. Changes take effect within two intervals, and peers
// that are no longer trusted are disconnected within DrainTimeout after that. If the new certificate
// is from a different CA, outgoing connections are also reestablished.
func (r *Reloader) Watch(ctx context.Context, interval time.Duration, conns StaleConnSource) {
	f := &fileWatcher{Reloader: r, connSource: conns, lastCheckedCreds: r.Current()}
	ticker := r.deps.Clock.NewTicker(interval)
	defer ticker.Stop()
	for {
		f.logExpiryWarnings()
		select {
		case <-ctx.Done():
			return
		case <-r.wakeCh:
		case <-ticker.Chan():
			r.poll()
		}
		f.closeStaleConns(ctx)
	}
}

// closeStaleConns closes connections that a credential change has invalidated.
func (f *fileWatcher) closeStaleConns(ctx context.Context) {
	creds := f.Current()
	if creds == f.lastCheckedCreds && !f.needsConnRecheck {
		return
	}
	f.needsConnRecheck = creds != f.lastCheckedCreds
	f.lastCheckedCreds = creds
	f.closeDistrustedConns(ctx)
	f.closeOutdatedConns(ctx)
}

// closeOutdatedConns closes outgoing connections that use a certificate from the previous CA, forcing their owners to
// redial before that CA is dropped. It keeps a connection if a test dial with the new certificate fails.
func (f *fileWatcher) closeOutdatedConns(ctx context.Context) {
	outdated := f.connSource.OutdatedConns()
	for i, c := range outdated {
		if i > 0 && !f.waitBetweenCloses(ctx, len(outdated)) {
			return
		}
		probe, err := f.connSource.Dial(ctx, c.Peer().Address)
		if err != nil {
			f.needsConnRecheck = true
			if reason := err.Error(); reason != f.lastDialError && ctx.Err() == nil {
				f.lastDialError = reason
				f.deps.Logger.Warn("failed to connect to peer with the new certificate; keeping the existing connection",
					"peer", c.Peer().Principal, "reason", err)
			}
			continue
		}
		_ = probe.Close("probe finished")
		_ = c.Close("reconnecting with a certificate from the new CA")
	}
}

func (f *fileWatcher) closeDistrustedConns(ctx context.Context) {
	distrusted := f.connSource.DistrustedConns()
	for i, c := range distrusted {
		if i > 0 && !f.waitBetweenCloses(ctx, len(distrusted)) {
			return
		}
		f.deps.Logger.Info("closing connection: peer certificate is from a CA that is no longer trusted",
			"peer", c.Peer().Principal, "address", c.Peer().Address)
		_ = c.Close("the certificate's CA is no longer trusted; reconnect with a new certificate")
	}
}

// waitBetweenCloses waits between two disconnects. The delay is chosen so that the given number of connections can
// be closed within DrainTimeout. It returns false if ctx is canceled.
func (f *fileWatcher) waitBetweenCloses(ctx context.Context, connCount int) bool {
	select {
	case <-ctx.Done():
		return false
	case <-f.deps.Clock.After(min(maxDisconnectDelay, DrainTimeout/time.Duration(connCount))):
		return true
	}
}

// logExpiryWarnings logs expiry warnings when they change, and repeats them daily.
func (f *fileWatcher) logExpiryWarnings() {
	text := ""
	warnings := f.Current().ExpiryWarnings(ExpiryWarningPeriod)
	for _, w := range warnings {
		text += w.Text + "\n"
	}
	if now := f.deps.Clock.Now(); text != f.lastExpiryWarnings || now.Sub(f.lastWarnedAt) >= warningRepeatInterval {
		f.lastExpiryWarnings, f.lastWarnedAt = text, now
		for _, w := range warnings {
			if w.Expired {
				f.deps.Logger.Error(w.Text)
			} else {
				f.deps.Logger.Warn(w.Text)
			}
		}
	}
}
