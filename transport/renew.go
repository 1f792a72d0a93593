package transport

import (
	"context"
	"time"

	"lockstep/transport/clocks"
)

// minRenewalDelay limits the rate of handshakes just before a certificate expires.
const minRenewalDelay = 50 * time.Millisecond

// RenewalDelay returns how long to wait before trying to replace a connection that expires. Neither
// side knows when the other renews its certificate. Halving the remaining time finds even a late
// renewal in a few attempts, whether certificates last for seconds or years.
func (p Peer) RenewalDelay(now time.Time) time.Duration {
	return max(p.Expires.Sub(now)/2, minRenewalDelay)
}

// Outlives reports whether conn expires later than old.
func Outlives(conn, old Conn) bool { return conn.Peer().Expires.After(old.Peer().Expires) }

// AwaitRenewal waits until the dialer should try to replace conn with a connection that outlives it.
// It returns false once conn or ctx has ended.
func AwaitRenewal(ctx context.Context, conn Conn, clock clocks.Clocks) bool {
	var due <-chan time.Time
	if peer := conn.Peer(); !peer.Expires.IsZero() && clock.Wall().Before(peer.Expires) {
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
