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
	// maxUnauthenticatedSockets is the maximum number of unauthenticated sockets per port. It is
	// higher than the limit on running and queued handshakes.
	maxUnauthenticatedSockets = 8192
	// A fraction of the socket limit, 1/reservedSocketsDivisor, is reserved for nodes and for peers that are
	// still authenticating.
	reservedSocketsDivisor = 8
	// maxSlowClientSockets is the number of unauthenticated sockets per port whose timeouts can be extended. It is
	// enough for the connection pools of several applications that start together.
	maxSlowClientSockets = 256
)

// socketLimiter limits the number of incoming sockets. Otherwise anyone who can reach the port could
// exhaust the node's file descriptors, and the node would halt when it failed to open a log file.
type socketLimiter struct {
	maxSockets int
	// onLimit, if not nil, is called when a socket is closed because of maxSockets.
	onLimit func()

	mu                     sync.Mutex
	unauthenticatedSockets ratelimit.PendingConnSet[netip.Prefix]
	authenticatedByHost    ratelimit.UsageCounter[netip.Prefix]
}

// registerSocket registers a new connection, evicting an older unauthenticated one if necessary.
func (sl *socketLimiter) registerSocket(raw net.Conn) *socket {
	s := newSocket(raw)
	s.socketLimiter, s.host = sl, authn.HostKey(raw.RemoteAddr())
	sl.mu.Lock()
	free := sl.maxSockets - int(sl.authenticatedByHost.Total)
	evicted := sl.unauthenticatedSockets.Add(s, s.host, min(maxUnauthenticatedSockets, free))
	s.acceptedDuringFlood = sl.isFlooded(s)
	sl.mu.Unlock()
	if evicted == nil {
		return s
	}
	_ = evicted.Close()
	if free < maxUnauthenticatedSockets && sl.onLimit != nil {
		sl.onLimit()
	}
	return s
}

// moveToProxiedHost reassigns an unauthenticated socket to the client address from its PROXY header.
func (sl *socketLimiter) moveToProxiedHost(s *socket) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	if sl.unauthenticatedSockets.Remove(s) {
		s.host = authn.HostKey(s.RemoteAddr())
		sl.unauthenticatedSockets.Add(s, s.host, maxUnauthenticatedSockets) // cannot evict, since Remove freed a slot
		s.acceptedDuringFlood = sl.isFlooded(s)
	}
}

// hasSpareCapacity reports whether an unauthenticated socket may stay beyond its timeout. The state at
// its arrival also counts, or the end of a flood would get extra time once the rest has timed out.
func (sl *socketLimiter) hasSpareCapacity(s *socket) bool {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	return !s.acceptedDuringFlood && !sl.isFlooded(s)
}

// isFlooded reports whether there are too many unauthenticated sockets to give s extra time. A flood
// from a few hosts does not affect the others. The caller must hold mu.
func (sl *socketLimiter) isFlooded(s *socket) bool {
	free := sl.maxSockets - int(sl.authenticatedByHost.Total)
	return !sl.unauthenticatedSockets.IsWithinFairShare(s, min(maxSlowClientSockets, free/reservedSocketsDivisor))
}

// markAuthenticated protects a socket from eviction. If the host has reached its limit, it closes the
// socket instead, and the client falls back to QUIC, which does not need a file descriptor.
func (sl *socketLimiter) markAuthenticated(s *socket, isNode bool) {
	sl.mu.Lock()
	fits := sl.authenticatedByHost.HasCapacityFor(s.host, 1, sl.maxSocketsPerHost(isNode))
	if fits && sl.unauthenticatedSockets.Remove(s) {
		s.isAuthenticated = true
		sl.authenticatedByHost.Add(s.host, 1)
	}
	rejected := !fits && !s.isAuthenticated
	sl.mu.Unlock()
	if !rejected {
		return
	}
	_ = s.Close()
	if sl.onLimit != nil {
		sl.onLimit()
	}
}

// maxSocketsPerHost returns the maximum number of sockets for a single host.
func (sl *socketLimiter) maxSocketsPerHost(isNode bool) int64 {
	limit := sl.maxSockets
	if !isNode {
		limit -= sl.maxSockets / reservedSocketsDivisor
	}
	return int64(limit / 2)
}

// measureCapacity reports the number of authenticated sockets against limit l.
func (sl *socketLimiter) measureCapacity(r capacity.UsageReport, l *capacity.Limit) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	var top capacity.TopConsumer
	for host, n := range sl.authenticatedByHost.ByKey {
		top = top.Max(capacity.TopConsumer{Kind: "host", Name: host.Addr().String(), Used: n})
	}
	r.ObserveFairShare(l, top, sl.authenticatedByHost.Total, 2*sl.maxSocketsPerHost(false /* isNode */), 1)
}

func (sl *socketLimiter) releaseSocket(s *socket) {
	sl.mu.Lock()
	defer sl.mu.Unlock()
	sl.unauthenticatedSockets.Remove(s)
	if s.isAuthenticated {
		s.isAuthenticated = false
		sl.authenticatedByHost.Add(s.host, -1)
	}
}
