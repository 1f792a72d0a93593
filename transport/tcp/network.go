package tcp

import (
	"container/list"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"sync"

	"github.com/jonboulle/clockwork"

	"lockstep/api/capacity"
	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/clocks"
	"lockstep/transport/happyeyeballs"
)

// SocketProvider opens TCP sockets. SystemSockets is the implementation for production.
//
// Closing a net.Conn must unblock Read and Write, because the Network does not set deadlines. Connections may
// optionally implement CloseWrite() error and a non-blocking TryWrite([]byte) (int, error).
type SocketProvider interface {
	Listen(address string) (net.Listener, error)
	Dial(ctx context.Context, address string) (net.Conn, error)
}

// Handshaker authenticates the peer on a new socket. NewTLSHandshaker returns the production implementation. The
// Network closes the socket if ctx is canceled during a call. Errors other than transport.ErrRejected
// and transport.ErrBusy are reported as an unreachable peer.
type Handshaker interface {
	Client(ctx context.Context, socket net.Conn) (HandshakeResult, error)
	Server(ctx context.Context, socket net.Conn) (HandshakeResult, error)
}

// HandshakeResult carries bytes to and from an authenticated peer.
type HandshakeResult struct {
	io.ReadWriter
	Peer transport.Peer
	// OnEstablished, if not nil, is called once with the connection.
	OnEstablished func(transport.Conn)
	// ServeGateway is set, instead of the other fields, if the peer uses another protocol. It takes
	// ownership of the socket.
	ServeGateway func()
}

// Deps are the dependencies of a Network.
type Deps struct {
	Sockets    SocketProvider
	Handshaker Handshaker
	// Clock is used for all timeouts and stream deadlines.
	Clock clockwork.Clock
	// Resolver resolves host names on every Dial. If it is nil, addresses are passed to Sockets unchanged.
	Resolver happyeyeballs.Resolver
	// OnSocketLimit, if not nil, is called when a socket is rejected or evicted because of
	// Config.MaxSockets. It must return quickly.
	OnSocketLimit func()
	// OnBadProxyHeader, if not nil, is called when a trusted proxy sends an invalid PROXY header.
	// It must not block.
	OnBadProxyHeader func(remote net.Addr, cause error)
}

// Network implements transport.Network. The caller must close it.
type Network struct {
	cfg                 Config
	deps                Deps
	windowLimiter       windowLimiter
	controlFrameLimiter controlFrameLimiter
	socketLimiter       socketLimiter

	mu        sync.Mutex
	closed    bool
	listeners []*listener
	// conns lists every *conn with an open socket, oldest first.
	conns list.List
	// idleTimer runs the idle checks for all connections, so that more connections do not cause more
	// wakeups. It runs only while needsIdleCheck is true.
	idleTimer clockwork.Timer
}

var _ transport.Network = (*Network)(nil)

// New returns a Network. Sockets are opened on first use.
func New(cfg Config, deps Deps) (*Network, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	return &Network{cfg: cfg, deps: deps, socketLimiter: socketLimiter{maxSockets: cfg.MaxSockets, onLimit: deps.OnSocketLimit}}, nil
}

// MeasureCapacity reports the usage of Config.MaxSockets.
func (n *Network) MeasureCapacity(r capacity.UsageReport) {
	n.socketLimiter.measureCapacity(r, capacity.TCPSockets)
}

// Dial implements transport.Network.
func (n *Network) Dial(ctx context.Context, address string) (transport.Conn, error) {
	if n.deps.Resolver == nil {
		return n.dialAddr(ctx, address, address)
	}
	return happyeyeballs.Dial(ctx, n.deps.Resolver, address,
		func(ctx context.Context, to netip.AddrPort, label string) (transport.Conn, error) {
			return n.dialAddr(ctx, to.String(), label)
		})
}

func (n *Network) dialAddr(ctx context.Context, to, label string) (transport.Conn, error) {
	timeoutCtx, cancel := clocks.WithTimeout(ctx, n.deps.Clock, n.cfg.HandshakeTimeout, authn.ErrNoResponse)
	defer cancel()
	c, err := n.connect(timeoutCtx, to)
	switch {
	case err == nil:
		return c, nil
	case ctx.Err() != nil:
		return nil, fmt.Errorf("transport: dial %s: %w", label, context.Cause(ctx))
	case timeoutCtx.Err() != nil:
		err = authn.ErrNoResponse
	case errors.Is(err, errNetworkClosed), errors.Is(err, transport.ErrInvalidAddress):
		return nil, err
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		err = errors.New("connection closed during the handshake")
	}
	if failed, ok := err.(*net.OpError); ok { //nolint:errorlint // only strip the outer error, which repeats the address
		err = failed.Err
	}
	return nil, authn.WrapDialError(label, err)
}

// connect dials, authenticates and waits for the listener's hello.
func (n *Network) connect(ctx context.Context, to string) (*conn, error) {
	raw, err := n.deps.Sockets.Dial(ctx, to)
	if err != nil {
		return nil, err
	}
	s := newSocket(raw)
	stopTimeout := context.AfterFunc(ctx, func() { _ = s.Close() }) // also runs on failure, since dialAddr cancels ctx
	secured, err := n.deps.Handshaker.Client(ctx, s)
	if err != nil {
		return nil, err
	}
	c := n.newConn(nil /* listener */, s, secured)
	err = c.receiveFrame()
	if err == nil && (!stopTimeout() || ctx.Err() != nil) {
		err = context.Cause(ctx)
	}
	if closed, ok := errors.AsType[*transport.CloseError](err); ok {
		err = &authn.DialError{Kind: transport.ErrBusy, Cause: errors.New(closed.Reason)}
	}
	if err != nil {
		c.cancel(err)
		_ = s.Close()
		return nil, err
	}
	c.sendHello()
	return c, n.startConn(c)
}

// startConn launches the connection's read loop, or closes the connection if the network is closed.
func (n *Network) startConn(c *conn) error {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		c.abort()
		return errNetworkClosed
	}
	c.listElement = n.conns.PushBack(c)
	n.scheduleIdleCheck()
	go c.readLoop()
	return nil
}

func (n *Network) untrackConn(c *conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.conns.Remove(c.listElement)
	n.stopIdleCheckIfUnneeded()
}

// needsIdleCheck reports whether there are connections to check or buckets to prune. The caller must hold mu.
func (n *Network) needsIdleCheck() bool {
	return n.conns.Len() > 0 || !n.closed && n.controlFrameLimiter.hasBuckets()
}

// stopIdleCheckIfUnneeded cancels the next idle check if it has nothing to do. The caller must hold mu.
func (n *Network) stopIdleCheckIfUnneeded() {
	if !n.needsIdleCheck() && n.idleTimer != nil && n.idleTimer.Stop() {
		n.idleTimer = nil
	}
}

// scheduleIdleCheck arms the timer for the next idle check. Idle time is measured by counting
// checks instead of reading the clock, so that a paused process does not time out its peers when it
// resumes. The caller must hold mu.
func (n *Network) scheduleIdleCheck() {
	if n.idleTimer != nil || !n.needsIdleCheck() {
		return
	}
	n.idleTimer = n.deps.Clock.AfterFunc(n.cfg.idleCheckInterval(), func() {
		n.pruneControlFrameBuckets()
		for _, c := range n.listConns() {
			c.checkIdle()
		}
		n.mu.Lock()
		defer n.mu.Unlock()
		n.idleTimer = nil
		n.scheduleIdleCheck()
	})
}

func (n *Network) listConns() []*conn {
	n.mu.Lock()
	defer n.mu.Unlock()
	all := make([]*conn, 0, n.conns.Len())
	for e := n.conns.Front(); e != nil; e = e.Next() {
		all = append(all, e.Value.(*conn))
	}
	return all
}

// Close closes every listener, connection and socket. It notifies the peers, but does not wait for them.
func (n *Network) Close() error {
	n.mu.Lock()
	n.closed = true
	n.stopIdleCheckIfUnneeded()
	listeners := slices.Clone(n.listeners)
	n.mu.Unlock()
	var errs []error
	for _, l := range listeners {
		errs = append(errs, l.Close())
	}
	for _, c := range n.listConns() {
		c.abort()
	}
	return errors.Join(errs...)
}

// abort closes the connection without waiting for the peer to close its side.
func (c *conn) abort() {
	_ = c.Close("network closed")
	_ = c.socket.Close()
}
