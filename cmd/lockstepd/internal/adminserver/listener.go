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
	maxConns int

	mu        sync.Mutex
	openConns ratelimit.PendingConnSet[evictionGroup]
}

// evictionGroup is the key by which connections are grouped for eviction. A host's authenticated connections
// form a separate group, so that anonymous clients behind the same proxy can only evict each other.
type evictionGroup struct {
	host          netip.Prefix
	authenticated bool
}

type trackedConn struct {
	net.Conn
	listener *limitListener
	// stopCertMonitor stops monitoring the client certificate. Only the connection's goroutine accesses it.
	stopCertMonitor func()
	// cancelRequests cancels the connection's requests. It is needed because net/http does not detect a closed
	// connection until the request body has been read.
	cancelRequests context.CancelFunc
}

type connContextKey struct{}

// connContext returns a context that is canceled when the connection is closed. It needs no locking,
// because it runs on the Accept goroutine before the connection can be evicted.
func connContext(ctx context.Context, accepted net.Conn) context.Context {
	if secure, ok := accepted.(*tls.Conn); ok {
		accepted = secure.NetConn()
	}
	c := accepted.(*trackedConn)
	ctx, c.cancelRequests = context.WithCancel(context.WithValue(ctx, connContextKey{}, c))
	return ctx
}

func markAuthenticated(ctx context.Context) {
	c := ctx.Value(connContextKey{}).(*trackedConn)
	l := c.listener
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.openConns.Remove(c) {
		l.openConns.Add(c, evictionGroup{host: authn.HostKey(c.RemoteAddr()), authenticated: true}, l.maxConns)
	}
}

// Accept implements net.Listener.
func (l *limitListener) Accept() (net.Conn, error) {
	time.Sleep(minAcceptInterval)
	accepted, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	c := &trackedConn{Conn: accepted, listener: l}
	l.mu.Lock()
	evicted := l.openConns.Add(c, evictionGroup{host: authn.HostKey(c.RemoteAddr())}, l.maxConns)
	l.mu.Unlock()
	if evicted != nil {
		_ = evicted.Close()
	}
	return c, nil
}

// Close implements net.Conn.
func (c *trackedConn) Close() error {
	c.listener.mu.Lock()
	c.listener.openConns.Remove(c)
	c.listener.mu.Unlock()
	c.cancelRequests()
	return c.Conn.Close()
}
