package certreload

import (
	"context"
	"time"

	"lockstep/transport"
	"lockstep/transport/certs"
)

const (
	// DrainTimeout bounds how long it takes to close the connections to peers that are no longer trusted. Each peer
	// connects again, so they must not all do it at the same time.
	DrainTimeout = time.Minute
	// drainPause is the longest pause between two of these connections.
	drainPause = 100 * time.Millisecond
	// ExpiryWarning is how long before a certificate expires the log begins to warn.
	ExpiryWarning = 30 * 24 * time.Hour
	// reminderPause is how long the log does not repeat a warning.
	reminderPause = 24 * time.Hour
)

// Connections finds the connections that began with other credentials. *quictcp.Network implements it.
type Connections interface {
	// Distrusted returns the connections to peers that the current credentials do not trust.
	Distrusted() []transport.Conn
	// Outdated returns the connections that this process has dialed with a certificate of another CA.
	Outdated() []transport.Conn
	Dial(ctx context.Context, address string) (transport.Conn, error)
}

// follower is the state of Follow.
type follower struct {
	*Reloader
	conns Connections
	// checked are the credentials with which the connections were last checked, and again requests one
	// more check: a handshake may have begun with the old credentials.
	checked *certs.Credentials
	again   bool
	// rejected is the last reason why a peer did not accept the new certificate.
	rejected string
	// said is the last warning, which was logged at saidAt.
	said   string
	saidAt time.Time
}

// Follow looks at the files at the given interval until ctx ends. Changed files are in use after at most
// two intervals. Within DrainTimeout after that, all connections are closed whose peers are no longer trusted.
// If another CA has issued the new certificate, this process also replaces the connections that it
// dialed with the old one.
func (r *Reloader) Follow(ctx context.Context, interval time.Duration, conns Connections) {
	f := &follower{Reloader: r, conns: conns, checked: r.Current()}
	ticker := r.deps.Clock.NewTicker(interval)
	defer ticker.Stop()
	for {
		f.remind()
		select {
		case <-ctx.Done():
			return
		case <-r.wake:
		case <-ticker.Chan():
			r.poll()
		}
		f.check(ctx)
	}
}

// check ends the connections that do not fit the current credentials, if these have changed.
func (f *follower) check(ctx context.Context) {
	own := f.Current()
	if own == f.checked && !f.again {
		return
	}
	f.again = own != f.checked
	f.checked = own
	f.closeDistrusted(ctx)
	f.reconnect(ctx)
}

// reconnect closes connections that this process dialed with a certificate of another CA. Their
// owners dial again at once. So the former CA is out of use before it is dropped. A connection stays
// if its peer would not accept the new certificate.
func (f *follower) reconnect(ctx context.Context) {
	outdated := f.conns.Outdated()
	for i, c := range outdated {
		if i > 0 && !f.pause(ctx, len(outdated)) {
			return
		}
		trial, err := f.conns.Dial(ctx, c.Peer().Address)
		if err != nil {
			f.again = true
			if why := err.Error(); why != f.rejected && ctx.Err() == nil {
				f.rejected = why
				f.deps.Logger.Warn("a peer does not accept the new certificate; the old connection stays in use",
					"peer", c.Peer().Principal, "why", err)
			}
			continue
		}
		_ = trial.Close("probe finished")
		_ = c.Close("to connect again with a certificate of the new CA")
	}
}

// closeDistrusted closes the connections to peers that are no longer trusted.
func (f *follower) closeDistrusted(ctx context.Context) {
	distrusted := f.conns.Distrusted()
	for i, c := range distrusted {
		if i > 0 && !f.pause(ctx, len(distrusted)) {
			return
		}
		f.deps.Logger.Info("closing a connection: its certificate is from a CA that is no longer trusted",
			"peer", c.Peer().Principal, "address", c.Peer().Address)
		_ = c.Close("certificate of a CA that is no longer trusted: connect again with a new one")
	}
}

// pause waits between closing two of several connections. It returns false if ctx has ended.
func (f *follower) pause(ctx context.Context, of int) bool {
	select {
	case <-ctx.Done():
		return false
	case <-f.deps.Clock.After(min(drainPause, DrainTimeout/time.Duration(of))):
		return true
	}
}

// remind logs which certificates have expired or will do so soon: at once, and then once a day.
func (f *follower) remind() {
	said := ""
	warnings := f.Current().Warnings(ExpiryWarning)
	for _, w := range warnings {
		said += w.Text + "\n"
	}
	if now := f.deps.Clock.Now(); said != f.said || now.Sub(f.saidAt) >= reminderPause {
		f.said, f.saidAt = said, now
		for _, w := range warnings {
			if w.Expired {
				f.deps.Logger.Error(w.Text)
			} else {
				f.deps.Logger.Warn(w.Text)
			}
		}
	}
}
