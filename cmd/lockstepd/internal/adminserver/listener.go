package adminserver

import (
	"context"
	"crypto/tls"
	"net"
	"net/netip"
	"sync"
	"time"

	"lockstep/internal/ratelimit"
	"lockstep/transport/authn"
)

// limitListener caps the number of open connections. When the limit is reached, it closes the oldest
// connection from the host that has the most connections.
type limitListener struct {
	net.Listener
	most int

	mu   sync.Mutex
	open ratelimit.PendingConnSet[source]
}

// source is the key by which connections are grouped for eviction. A host's authenticated connections
// form a separate group, so that anonymous clients behind the same proxy can only evict each other.
type source struct {
	host          netip.Prefix
	authenticated bool
}

type conn struct {
	net.Conn
	listener *limitListener
	// untrack stops monitoring the client certificate. Only the connection's goroutine accesses it.
	untrack func()
	// cancel cancels the connection's requests. It is needed because net/http does not detect a closed
	// connection until the request body has been read.
	cancel context.CancelFunc
}

type connKey struct{}

// connContext returns a context that is canceled when the connection is closed. It needs no locking,
// because it runs on the Accept goroutine before the connection can be evicted.
func connContext(ctx context.Context, accepted net.Conn) context.Context {
	if secure, is := accepted.(*tls.Conn); is {
		accepted = secure.NetConn()
	}
	c := accepted.(*conn)
	ctx, c.cancel = context.WithCancel(context.WithValue(ctx, connKey{}, c))
	return ctx
}

// markAuthenticated records that a request on the connection had valid credentials.
func markAuthenticated(ctx context.Context) {
	c := ctx.Value(connKey{}).(*conn)
	l := c.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.open.Remove(c) {
		l.open.Add(c, source{host: authn.HostKey(c.RemoteAddr()), authenticated: true}, l.most)
	}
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
	evicted := l.open.Add(c, source{host: authn.HostKey(c.RemoteAddr())}, l.most)
	l.mu.Unlock()
	if evicted != nil {
		_ = evicted.Close()
	}
	return c, nil
}

// Close implements net.Conn.
func (c *conn) Close() error {
	c.listener.mu.Lock()
	c.listener.open.Remove(c)
	c.listener.mu.Unlock()
	c.cancel()
	return c.Conn.Close()
}
