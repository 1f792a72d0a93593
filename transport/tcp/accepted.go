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
	// maxUnknown is the maximum number of unauthenticated sockets per port. It is higher than the limit on
	// running and queued handshakes.
	maxUnknown = 8192
	// A fraction of the socket limit, 1/reserveDivisor, is reserved for nodes and for peers that are
	// still authenticating.
	reserveDivisor = 8
	// maxSlow is the number of unauthenticated sockets per port whose timeouts can be extended. It is
	// enough for the connection pools of several applications that start together.
	maxSlow = 256
)

// accepted limits the number of incoming sockets. Otherwise anyone who can reach the port could
// exhaust the node's file descriptors, and the node would halt when it failed to open a log file.
type accepted struct {
	// limit is the maximum number of sockets. full, if not nil, is called when a socket is closed
	// because of that limit.
	limit int
	full  func()

	mu sync.Mutex
	// unknown holds the unauthenticated sockets. known counts the authenticated ones by host.
	unknown ratelimit.Lobby[netip.Prefix]
	known   ratelimit.Tally[netip.Prefix]
}

// socket registers a new connection, evicting an older unauthenticated one if necessary.
func (a *accepted) socket(raw net.Conn) *socket {
	s := newSocket(raw)
	s.table, s.host = a, authn.HostOf(raw.RemoteAddr())
	a.mu.Lock()
	free := a.limit - int(a.known.All)
	evicted := a.unknown.Enter(s, s.host, min(maxUnknown, free))
	s.arrivedInFlood = a.isFlooded(s)
	a.mu.Unlock()
	if evicted == nil {
		return s
	}
	_ = evicted.Close()
	if free < maxUnknown && a.full != nil {
		a.full()
	}
	return s
}

// move reassigns an unauthenticated socket to the client address from its PROXY header.
func (a *accepted) move(s *socket) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.unknown.Leave(s) {
		s.host = authn.HostOf(s.RemoteAddr())
		a.unknown.Enter(s, s.host, maxUnknown) // cannot evict, since Leave freed a slot
		s.arrivedInFlood = a.isFlooded(s)
	}
}

// hasSpareCapacity reports whether an unauthenticated socket may stay beyond its timeout. The state at
// its arrival also counts, or the end of a flood would get extra time once the rest has timed out.
func (a *accepted) hasSpareCapacity(s *socket) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return !s.arrivedInFlood && !a.isFlooded(s)
}

// isFlooded reports whether there are too many unauthenticated sockets to give s extra time. A flood
// from a few hosts does not affect the others. The caller must hold mu.
func (a *accepted) isFlooded(s *socket) bool {
	free := a.limit - int(a.known.All)
	return !a.unknown.IsWithinShare(s, min(maxSlow, free/reserveDivisor))
}

// keep protects an authenticated peer's socket from eviction. If the host has reached its limit, keep
// closes the socket instead, and the client falls back to QUIC, which does not need a file descriptor.
func (a *accepted) keep(s *socket, isNode bool) {
	a.mu.Lock()
	fits := a.known.Fits(s.host, 1, a.hostLimit(isNode))
	if fits && a.unknown.Leave(s) {
		s.known = true
		a.known.Add(s.host, 1)
	}
	rejected := !fits && !s.known
	a.mu.Unlock()
	if !rejected {
		return
	}
	_ = s.Close()
	if a.full != nil {
		a.full()
	}
}

// hostLimit returns the maximum number of sockets for a single host.
func (a *accepted) hostLimit(isNode bool) int64 {
	limit := a.limit
	if !isNode {
		limit -= a.limit / reserveDivisor
	}
	return int64(limit / 2)
}

// measure reports the number of authenticated sockets against limit l.
func (a *accepted) measure(r capacity.Report, l *capacity.Limit) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var top capacity.Top
	for host, n := range a.known.Of {
		top = top.Max(capacity.Top{Kind: "host", Name: host.Addr().String(), Used: n})
	}
	r.ObserveShared(l, top, a.known.All, 2*a.hostLimit(false /* isNode */), 1)
}

// release frees a closed socket's slot.
func (a *accepted) release(s *socket) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unknown.Leave(s)
	if s.known {
		s.known = false
		a.known.Add(s.host, -1)
	}
}
