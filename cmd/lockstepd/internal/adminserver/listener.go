package adminserver

import (
	"net"
	"net/netip"
	"sync"
	"time"

	"lockstep/internal/ratelimit"
	"lockstep/transport/authn"
)

// limitListener is a listener that keeps at most a number of connections open. It closes the oldest one of the busiest
// hosts to accept another.
type limitListener struct {
	net.Listener
	most int

	mu   sync.Mutex
	open ratelimit.Lobby[netip.Prefix]
}

type conn struct {
	net.Conn
	listener *limitListener
	// untrack is used only by the goroutine that serves the connection.
	untrack func()
}

// Accept implements net.Listener.
func (l *limitListener) Accept() (net.Conn, error) {
	time.Sleep(acceptPause)
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &conn{Conn: accepted, listener: l}
	l.mu.Lock()
	evicted := l.open.Enter(c, authn.HostOf(c.RemoteAddr()), l.most)
	l.mu.Unlock()
	if evicted != nil {
		_ = evicted.Close()
	}
	return c, nil
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.listener.mu.Lock()
	c.listener.open.Leave(c)
	c.listener.mu.Unlock()
	return c.Conn.Close()
}
