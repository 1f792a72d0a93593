package adminserver

import (
	"net"
	"slices"
	"sync"
	"time"
)

// limitListener is a listener that keeps at most a number of connections open. It closes the oldest one to accept
// another.
type limitListener struct {
	net.Listener
	most int

	mu sync.Mutex
	// open has the connections, the oldest first.
	open []*conn
}

type conn struct {
	net.Conn
	listener *limitListener
}

// Accept implements net.Listener.
func (l *limitListener) Accept() (net.Conn, error) {
	time.Sleep(acceptPause)
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &conn{accepted, l}
	if oldest := l.add(c); oldest != nil {
		_ = oldest.Close()
	}
	return c, nil
}

// add adds a connection. It returns the oldest one if there are too many.
func (l *limitListener) add(c *conn) (oldest *conn) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.open) >= l.most {
		oldest = l.open[0]
	}
	l.open = append(l.open, c)
	return oldest
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.listener.mu.Lock()
	c.listener.open = slices.DeleteFunc(c.listener.open, func(other *conn) bool { return other == c })
	c.listener.mu.Unlock()
	return c.Conn.Close()
}
