package transport

import (
	"context"
	"time"

	"lockstep/transport/clocks"
)

// minConnRenewalDelay limits the rate of handshakes just before a certificate expires.
const minConnRenewalDelay = 50 * time.Millisecond

// RenewalDelay returns how long to wait before trying to replace an expiring connection. There is no
// way to tell when the peer will renew its certificate, so the delay is half of the remaining time.
// This picks up even a late renewal within a few attempts, regardless of the certificate lifetime.
func (p Peer) RenewalDelay(now time.Time) time.Duration {
	return max(p.ExpiresAt.Sub(now)/2, minConnRenewalDelay)
}

// CertExpiresLater reports whether conn expires later than old.
func CertExpiresLater(conn, old Conn) bool { return conn.Peer().ExpiresAt.After(old.Peer().ExpiresAt) }

// AwaitConnRenewal blocks until it is time to try replacing conn with a connection that expires later. It
// returns false if conn is closed or ctx is canceled.
func AwaitConnRenewal(ctx context.Context, conn Conn, clock clocks.Clocks) bool {
	var due <-chan time.Time
	if peer := conn.Peer(); !peer.ExpiresAt.IsZero() && clock.Wall().Before(peer.ExpiresAt) {
		timer := clock.Mono.NewTimer(peer.RenewalDelay(clock.Wall()))
		defer timer.Stop()
		due = timer.Chan()
	}
	select {
	case <-due:
		return true
	case <-conn.Context().Done():
	case <-ctx.Done():
	}
	return false
}
