package tcp

import (
	"net"
	"net/netip"
	"sync"

	"lockstep/transport/internal/fair"
	"lockstep/transport/secure"
)

// accepted counts the open sockets that each host has dialed. Anybody who reaches the port can open some, and each takes a file
// descriptor. A node that has none left for its log halts.
type accepted struct {
	mu sync.Mutex
	fair.Tally[netip.Prefix]
}

// take returns nil if a host has used up its share of limit sockets. Otherwise it returns the function that releases the slot.
func (a *accepted) take(from net.Addr, limit int) (giveBack func()) {
	host := secure.HostOf(from)
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.Fits(host, 1, int64(limit/2)) {
		return nil
	}
	a.Add(host, 1)
	return sync.OnceFunc(func() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.Add(host, -1)
	})
}

// socket returns nil if the connection exceeds the limit. It then closes it silently, so that the dialer falls back to QUIC,
// which needs no file descriptor. full is Deps.Full.
func (a *accepted) socket(raw net.Conn, limit int, full func()) *socket {
	s := newSocket(raw)
	s.closed = a.take(raw.RemoteAddr(), limit)
	if s.closed != nil {
		return s
	}
	_ = s.Close()
	if full != nil {
		full()
	}
	return nil
}
