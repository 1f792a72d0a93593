package tcp

import (
	"net"
	"net/netip"
	"sync"

	"lockstep/api/capacity"
	"lockstep/internal/ratelimit"
	"lockstep/transport/authn"
)

const (
	// maxUnauthenticatedSockets is the maximum number of unauthenticated sockets per port. It is higher than the limit on
	// running and queued handshakes.
	maxUnauthenticatedSockets = 8192
	// A fraction of the socket limit, 1/socketReserveDivisor, is reserved for nodes and for peers that are
	// still authenticating.
	socketReserveDivisor = 8
	// maxSlowSockets is the number of unauthenticated sockets per port whose timeouts can be extended. It is
	// enough for the connection pools of several applications that start together.
	maxSlowSockets = 256
)

// socketLimiter limits the number of incoming sockets. Otherwise anyone who can reach the port could
// exhaust the node's file descriptors, and the node would halt when it failed to open a log file.
type socketLimiter struct {
	maxSockets int
	// onLimit, if not nil, is called when a socket is closed because of maxSockets.
	onLimit func()

	mu                     sync.Mutex
	unauthenticatedSockets ratelimit.PendingConnSet[netip.Prefix]
	authenticatedCounts    ratelimit.UsageCounter[netip.Prefix]
}

// registerSocket registers a new connection, evicting an older unauthenticated one if necessary.
func (a *socketLimiter) registerSocket(raw net.Conn) *socket {
	s := newSocket(raw)
	s.limiter, s.host = a, authn.HostKey(raw.RemoteAddr())
	a.mu.Lock()
	free := a.maxSockets - int(a.authenticatedCounts.Total)
	evicted := a.unauthenticatedSockets.Add(s, s.host, min(maxUnauthenticatedSockets, free))
	s.acceptedDuringFlood = a.isFlooded(s)
	a.mu.Unlock()
	if evicted == nil {
		return s
	}
	_ = evicted.Close()
	if free < maxUnauthenticatedSockets && a.onLimit != nil {
		a.onLimit()
	}
	return s
}

// moveToProxiedHost reassigns an unauthenticated socket to the client address from its PROXY header.
func (a *socketLimiter) moveToProxiedHost(s *socket) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.unauthenticatedSockets.Remove(s) {
		s.host = authn.HostKey(s.RemoteAddr())
		a.unauthenticatedSockets.Add(s, s.host, maxUnauthenticatedSockets) // cannot evict, since Leave freed a slot
		s.acceptedDuringFlood = a.isFlooded(s)
	}
}

// hasSpareCapacity reports whether an unauthenticated socket may stay beyond its timeout. The state at
// its arrival also counts, or the end of a flood would get extra time once the rest has timed out.
func (a *socketLimiter) hasSpareCapacity(s *socket) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !s.acceptedDuringFlood && !a.isFlooded(s)
}

// isFlooded reports whether there are too many unauthenticated sockets to give s extra time. A flood
// from a few hosts does not affect the others. The caller must hold mu.
func (a *socketLimiter) isFlooded(s *socket) bool {
	free := a.maxSockets - int(a.authenticatedCounts.Total)
	return !a.unauthenticatedSockets.IsWithinFairShare(s, min(maxSlowSockets, free/socketReserveDivisor))
}

// markAuthenticated protects a socket from eviction. If the host has reached its limit, it closes the
// socket instead, and the client falls back to QUIC, which does not need a file descriptor.
func (a *socketLimiter) markAuthenticated(s *socket, isNode bool) {
	a.mu.Lock()
	fits := a.authenticatedCounts.HasCapacityFor(s.host, 1, a.hostLimit(isNode))
	if fits && a.unauthenticatedSockets.Remove(s) {
		s.isAuthenticated = true
		a.authenticatedCounts.Add(s.host, 1)
	}
	rejected := !fits && !s.isAuthenticated
	a.mu.Unlock()
	if !rejected {
		return
	}
	_ = s.Close()
	if a.onLimit != nil {
		a.onLimit()
	}
}

// hostLimit returns the maximum number of sockets for a single host.
func (a *socketLimiter) hostLimit(isNode bool) int64 {
	limit := a.maxSockets
	if !isNode {
		limit -= a.maxSockets / socketReserveDivisor
	}
	return int64(limit / 2)
}

// measureCapacity reports the number of authenticated sockets against limit l.
func (a *socketLimiter) measureCapacity(r capacity.UsageReport, l *capacity.Limit) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var top capacity.TopConsumer
	for host, n := range a.authenticatedCounts.ByKey {
		top = top.Max(capacity.TopConsumer{Kind: "host", Name: host.Addr().String(), Used: n})
	}
	r.ObserveFairShare(l, top, a.authenticatedCounts.Total, 2*a.hostLimit(false /* isNode */), 1)
}

// releaseSocket frees a closed socket's slot.
func (a *socketLimiter) releaseSocket(s *socket) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unauthenticatedSockets.Remove(s)
	if s.isAuthenticated {
		s.isAuthenticated = false
		a.authenticatedCounts.Add(s.host, -1)
	}
}
