package tcp

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/clocks"
	"lockstep/transport/internal/accept"
)

// listener implements transport.Listener. It only returns a connection after authenticating the peer
// and sending the hello frame.
type listener struct {
	network     *Network
	netListener net.Listener
	ctx         context.Context
	cancel      context.CancelFunc

	// mu is held while a connection is added to acceptQueue, and while the listener is closed.
	mu          sync.Mutex
	acceptQueue chan *conn
}

var _ transport.Listener = (*listener)(nil)

// Listen implements transport.Network.
func (n *Network) Listen(address string) (transport.Listener, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return nil, errNetworkClosed
	}
	socket, err := n.deps.Sockets.Listen(address)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("%w: %s: %w", transport.ErrAddressInUse, address, err)
	case err != nil:
		return nil, fmt.Errorf("transport: listen on %s: %w", address, err)
	}
	l := &listener{network: n, netListener: socket, acceptQueue: make(chan *conn, n.cfg.Backlog)}
	l.ctx, l.cancel = context.WithCancel(context.Background())
	n.listeners = append(n.listeners, l)
	go l.acceptLoop()
	return l, nil
}

// Accept implements transport.Listener.
func (l *listener) Accept(ctx context.Context) (transport.Conn, error) {
	return accept.NextConn(ctx, l.ctx, l, l.acceptQueue)
}

// Addr implements transport.Listener.
func (l *listener) Addr() string { return l.netListener.Addr().String() }

// Close implements transport.Listener.
func (l *listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.cancel()
	n := l.network
	for _, c := range n.listConns() {
		if c.listener == l {
			_ = c.Close("listener closed")
		}
	}
	n.mu.Lock()
	n.listeners = slices.DeleteFunc(n.listeners, func(other *listener) bool { return other == l })
	n.mu.Unlock()
	if err := l.netListener.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

func (l *listener) acceptLoop() {
	defer l.cancel()
	for raw := range acceptedConns(l.ctx, l.netListener, l.network.deps.Clock) {
		go l.admitSocket(l.network.socketLimiter.registerSocket(raw))
	}
}

// acceptedConns yields accepted connections until the listener is closed or ctx is canceled.
func acceptedConns(ctx context.Context, from net.Listener, clock clockwork.Clock) iter.Seq[net.Conn] {
	return func(yield func(net.Conn) bool) {
		for more := true; more && ctx.Err() == nil; {
			switch raw, err := from.Accept(); {
			case err == nil:
				more = yield(raw)
			case errors.Is(err, net.ErrClosed), errors.Is(err, syscall.EINVAL): // the socket is no longer listening
				return
			default:
				pause, cancel := clocks.WithTimeout(ctx, clock, acceptRetryDelay, err)
				<-pause.Done()
				cancel()
			}
		}
	}
}

// withClientTimeout returns a context that is canceled when an authn.SlowClientTimer for s expires.
func withClientTimeout(ctx context.Context, clock clockwork.Clock, s *socket, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := authn.StartSlowClientTimer(clock, s, timeout, func() { cancel(authn.ErrNoResponse) })
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// admitSocket authenticates a peer and sends the hello. The Handshaker implementation limits
// concurrent handshakes.
func (l *listener) admitSocket(s *socket) {
	n := l.network
	ctx, cancel := withClientTimeout(l.ctx, n.deps.Clock, s, n.cfg.HandshakeTimeout)
	defer cancel()
	stopTimeout := context.AfterFunc(ctx, func() { _ = s.Close() })
	if s.readProxyHeader(n.cfg.Proxies, n.deps.OnBadProxyHeader) != nil {
		return
	}
	secured, err := n.deps.Handshaker.Server(ctx, s)
	if err != nil {
		return
	}
	stopTimeout()
	if secured.ServeGateway != nil {
		secured.ServeGateway()
		return
	}
	n.socketLimiter.markAuthenticated(s, secured.Peer.Node != "") // may close the socket, which is then handled like a reset
	c := n.newConn(l, s, secured)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.ctx.Err() != nil:
		_ = c.Close("listener closed")
	case len(l.acceptQueue) == cap(l.acceptQueue):
		_ = c.Close("too many connections are waiting to be accepted")
	default:
		c.sendHello()
		l.acceptQueue <- c
	}
	_ = n.startConn(c) // any error is reported through the connection
}
