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
	// maxUnknown bounds the sockets of a port whose peers have not authenticated. It exceeds the handshakes that may run and wait.
	maxUnknown = 8192
	// reserveDivisor: clients leave this fraction of the sockets to nodes, and to peers that are about to authenticate.
	reserveDivisor = 8
)

// accepted bounds the open sockets that others have dialed. Anybody who reaches the port can open some, and each takes a file
// descriptor. A node that has none left for its log halts.
type accepted struct {
	// limit is Config.MaxSockets, and full is Deps.Full.
	limit int
	full  func()

	mu sync.Mutex
	// unknown has the sockets whose peers have not authenticated, and known counts the others.
	unknown ratelimit.Lobby[netip.Prefix]
	known   ratelimit.Tally[netip.Prefix]
}

// socket counts a new connection. It closes an older one of an unknown peer if there is no room.
func (a *accepted) socket(raw net.Conn) *socket {
	s := newSocket(raw)
	s.table, s.host = a, authn.HostOf(raw.RemoteAddr())
	a.mu.Lock()
	free := a.limit - int(a.known.All)
	evicted := a.unknown.Enter(s, s.host, min(maxUnknown, free))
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

// move counts the socket of an unknown peer for the host that a proxy has named.
func (a *accepted) move(s *socket) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.unknown.Leave(s) {
		s.host = authn.HostOf(s.RemoteAddr())
		a.unknown.Enter(s, s.host, maxUnknown) // it has just made room
	}
}

// keep protects the socket of an authenticated peer from eviction. It closes the socket instead if its host has used up its share.
// A client then falls back to QUIC, which needs no file descriptor.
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

// hostLimit returns how many sockets one host may have while no other host has any.
func (a *accepted) hostLimit(isNode bool) int64 {
	limit := a.limit
	if !isNode {
		limit -= a.limit / reserveDivisor
	}
	return int64(limit / 2)
}

// measure reports the sockets of authenticated peers as the usage of l.
func (a *accepted) measure(r capacity.Report, l *capacity.Limit) {
	a.mu.Lock()
	defer a.mu.Unlock()
	var top capacity.Top
	for host, n := range a.known.Of {
		top = top.Max(capacity.Top{Kind: "host", Name: host.Addr().String(), Used: n})
	}
	r.ObserveShared(l, top, a.known.All, 2*a.hostLimit(false /* isNode */), 1)
}

// release gives the place of a closed socket back.
func (a *accepted) release(s *socket) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.unknown.Leave(s)
	if s.known {
		s.known = false
		a.known.Add(s.host, -1)
	}
}
