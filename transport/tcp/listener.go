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
	network *Network
	socket  net.Listener
	ctx     context.Context
	stop    context.CancelFunc

	// mu is held while a connection is added to ready, and while the listener is closed.
	mu    sync.Mutex
	ready chan *conn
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
	l := &listener{network: n, socket: socket, ready: make(chan *conn, n.cfg.Backlog)}
	l.ctx, l.stop = context.WithCancel(context.Background())
	n.listeners = append(n.listeners, l)
	go l.run()
	return l, nil
}

// Accept implements transport.Listener.
func (l *listener) Accept(ctx context.Context) (transport.Conn, error) {
	return accept.Next(ctx, l.ctx, l, l.ready)
}

// Addr implements transport.Listener.
func (l *listener) Addr() string { return l.socket.Addr().String() }

// Close implements transport.Listener.
func (l *listener) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stop()
	n := l.network
	for _, c := range n.all() {
		if c.listener == l {
			_ = c.Close("listener closed")
		}
	}
	n.mu.Lock()
	n.listeners = slices.DeleteFunc(n.listeners, func(other *listener) bool { return other == l })
	n.mu.Unlock()
	if err := l.socket.Close(); !errors.Is(err, net.ErrClosed) {
		return err
	}
	return nil
}

// run accepts sockets until the listener is closed.
func (l *listener) run() {
	defer l.stop()
	for raw := range arriving(l.ctx, l.socket, l.network.deps.Clock) {
		go l.admit(l.network.accepted.socket(raw))
	}
}

// arriving yields accepted connections until the listener is closed or ctx is canceled.
func arriving(ctx context.Context, from net.Listener, clock clockwork.Clock) iter.Seq[net.Conn] {
	return func(yield func(net.Conn) bool) {
		for more := true; more && ctx.Err() == nil; {
			switch raw, err := from.Accept(); {
			case err == nil:
				more = yield(raw)
			case errors.Is(err, net.ErrClosed), errors.Is(err, syscall.EINVAL): // the socket is no longer listening
				return
			default:
				pause, cancel := clocks.WithTimeout(ctx, clock, acceptPause, err)
				<-pause.Done()
				cancel()
			}
		}
	}
}

// withClientTimeout returns a context that is canceled when an authn.ClientTimer for s expires.
func withClientTimeout(ctx context.Context, clock clockwork.Clock, s *socket, timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	timer := authn.StartClientTimer(clock, s, timeout, func() { cancel(authn.ErrNoResponse) })
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}

// admit authenticates a peer and sends the hello. The Security implementation limits concurrent handshakes.
func (l *listener) admit(s *socket) {
	n := l.network
	ctx, cancel := withClientTimeout(l.ctx, n.deps.Clock, s, n.cfg.HandshakeTimeout)
	defer cancel()
	keep := context.AfterFunc(ctx, func() { _ = s.Close() })
	if s.readProxyHeader(n.cfg.Proxies, n.deps.Rejected) != nil {
		return
	}
	secured, err := n.deps.Security.Server(ctx, s)
	if err != nil {
		return
	}
	keep()
	if secured.ServeGateway != nil {
		secured.ServeGateway()
		return
	}
	n.accepted.keep(s, secured.Peer.Node != "") // may close the socket, which is then handled like a reset
	c := n.newConn(l, s, secured)
	l.mu.Lock()
	defer l.mu.Unlock()
	switch {
	case l.ctx.Err() != nil:
		_ = c.Close("listener closed")
	case len(l.ready) == cap(l.ready):
		_ = c.Close("too many connections are waiting to be accepted")
	default:
		c.greet()
		l.ready <- c
	}
	_ = n.start(c) // any error is reported through the connection
}
