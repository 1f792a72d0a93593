package quic

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"sync"
	"syscall"

	quicgo "github.com/quic-go/quic-go"

	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/happyeyeballs"
)

var _ transport.Network = (*Network)(nil)

// ListenPacketFunc opens a socket bound to address. The Network is responsible for closing it.
// Production code uses ListenUDP.
type ListenPacketFunc func(address string) (net.PacketConn, error)

// Deps are the dependencies of a Network.
type Deps struct {
	ListenPacket ListenPacketFunc
	Auth         *authn.Authenticator
	// Resolver resolves host names on every Dial. If it is nil, net.DefaultResolver is used.
	Resolver happyeyeballs.Resolver
}

// Network implements transport.Network over the sockets that it opens. The caller must close it.
type Network struct {
	cfg            Config
	deps           Deps
	windowLimiter  windowLimiter
	backlogLimiter streamBacklogLimiter

	mu     sync.Mutex
	closed bool
	// sockets are the open sockets. The first one is used for dialing.
	sockets []*udpSocket
	conns   map[*conn]struct{}
}

// udpSocket is one UDP socket, for listening and dialing.
type udpSocket struct {
	packetConn    net.PacketConn
	quicTransport *quicgo.Transport
	// listener is nil unless the socket is being listened on. It is guarded by Network.mu.
	listener *listener
}

// New returns a Network. Sockets are opened on first use.
func New(cfg Config, deps Deps) (*Network, error) {
	if err := cfg.Validate(); err != nil {
		return nil, err
	}
	disableUDPBufferWarning()
	if deps.Resolver == nil {
		deps.Resolver = net.DefaultResolver
	}
	return &Network{cfg: cfg, deps: deps, conns: map[*conn]struct{}{}}, nil
}

// disableUDPBufferWarning suppresses the warning that quic-go prints when it cannot enlarge the socket
// buffers. Smaller buffers work fine.
var disableUDPBufferWarning = sync.OnceFunc(func() {
	const variable = "QUIC_GO_DISABLE_RECEIVE_BUFFER_WARNING"
	if _, set := os.LookupEnv(variable); !set {
		_ = os.Setenv(variable, "true")
	}
})

// Listen implements transport.Network. address is HOST:PORT, where HOST is a local address or empty.
func (n *Network) Listen(address string) (transport.Listener, error) {
	if _, _, err := happyeyeballs.ParseHostPort(address); err != nil {
		return nil, err
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	s, err := n.socketForListen(address)
	if err != nil {
		return nil, err
	}
	l := newListener(n, s)
	l.quicListener, err = s.quicTransport.Listen(n.serverTLS(l.ctx.Done()), n.serverConfig())
	if err != nil {
		l.cancel()
		return nil, fmt.Errorf("transport: listen on %s: %w", address, err)
	}
	s.listener = l
	go l.acceptLoop()
	return s.listener, nil
}

// Close notifies the peers and closes all connections and sockets.
func (n *Network) Close() error {
	n.mu.Lock()
	n.closed = true
	sockets := n.sockets
	n.sockets = nil
	var listeners []*listener
	for _, s := range sockets {
		if s.listener != nil {
			listeners = append(listeners, s.listener)
		}
	}
	conns := slices.Collect(maps.Keys(n.conns))
	n.mu.Unlock()
	for _, l := range listeners {
		_ = l.Close()
	}
	for _, c := range conns {
		_ = c.Close("network closed")
	}
	var errs []error
	for _, s := range sockets {
		errs = append(errs, s.quicTransport.Close(), s.packetConn.Close())
	}
	return errors.Join(errs...)
}

// socketForListen finds or opens the socket for listening at address. The caller must hold mu.
func (n *Network) socketForListen(address string) (*udpSocket, error) {
	for _, s := range n.sockets {
		if s.packetConn.LocalAddr().String() == address {
			if s.listener != nil {
				return nil, fmt.Errorf("%w: %s", transport.ErrAddressInUse, address)
			}
			return s, nil
		}
	}
	s, err := n.openSocket(address)
	if err != nil {
		return nil, err
	}
	n.sockets = append([]*udpSocket{s}, n.sockets...)
	return s, nil
}

// socketForDial returns the socket for dialing, and opens it if necessary.
func (n *Network) socketForDial() (*udpSocket, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(n.sockets) == 0 {
		s, err := n.openSocket(n.cfg.LocalDialAddr)
		if err != nil {
			return nil, err
		}
		n.sockets = []*udpSocket{s}
	}
	return n.sockets[0], nil
}

func (n *Network) openSocket(address string) (*udpSocket, error) {
	if n.closed {
		return nil, fmt.Errorf("%w: network", transport.ErrClosed)
	}
	packets, err := n.deps.ListenPacket(address)
	switch {
	case errors.Is(err, syscall.EADDRINUSE):
		return nil, fmt.Errorf("%w: %s: %w", transport.ErrAddressInUse, address, err)
	case err != nil:
		return nil, fmt.Errorf("transport: failed to open socket on %s: %w", address, err)
	}
	resetKey := quicgo.StatelessResetKey(n.deps.Auth.Credentials().StatelessResetKey())
	return &udpSocket{
		packetConn: packets,
		quicTransport: &quicgo.Transport{
			Conn: packets, StatelessResetKey: &resetKey,
			ConnContext: n.newConnContext, VerifySourceAddress: func(net.Addr) bool { return n.deps.Auth.Overloaded() },
		},
	}, nil
}

// serverTLS returns a configuration that fetches the current credentials for each handshake. Client certificates
// are normally verified after the handshake, so that rejections can include a reason. Under load they are
// verified during the handshake instead, so that unauthenticated peers cannot open thousands of streams first.
func (n *Network) serverTLS(closed <-chan struct{}) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			// stop waiting on Close, which waits for all handshakes
			if err := handshakeFromContext(hello.Context()).AwaitAdmission(closed); err != nil {
				return nil, err
			}
			creds := n.deps.Auth.Credentials()
			if n.deps.Auth.Overloaded() {
				return creds.ServerTLS(ALPNProtocol, func(cause error) { n.deps.Auth.ReportRejection(hello.Conn.RemoteAddr(), cause) }), nil
			}
			return creds.UnverifiedServerTLS(ALPNProtocol), nil
		},
	}
}

func (n *Network) serverConfig() *quicgo.Config {
	cfg := n.cfg.toQUICConfig()
	cfg.MaxIncomingUniStreams = -1 // only the server opens a unidirectional stream
	cfg.AllowConnectionWindowIncrease = func(c *quicgo.Conn, change uint64) bool {
		return n.windowLimiter.tryGrow(c.Context(), int64(change))
	}
	cfg.GetConfigForClient = func(*quicgo.ClientInfo) (*quicgo.Config, error) {
		connCfg, window := cfg.Clone(), n.windowLimiter.initialWindow(n.cfg.InitialIncomingWindow)
		connCfg.InitialConnectionReceiveWindow = uint64(window)
		connCfg.InitialStreamReceiveWindow = uint64(min(n.cfg.StreamWindow, max(window/connToStreamWindowRatio, minInitialWindow/2)))
		return connCfg, nil
	}
	return cfg
}

// newConnContext is called with the context of each new connection before its handshake.
func (n *Network) newConnContext(ctx context.Context, info *quicgo.ClientInfo) (context.Context, error) {
	handshake, err := n.deps.Auth.BeginHandshake(ctx, info.RemoteAddr, info.AddrVerified, authn.WeightQUIC)
	if err != nil {
		return nil, err
	}
	return n.windowLimiter.registerConn(context.WithValue(ctx, handshakeContextKey{}, handshake)), nil
}

// handshakeContextKey is the context key for a connection's *authn.Handshake.
type handshakeContextKey struct{}

func handshakeFromContext(ctx context.Context) *authn.Handshake {
	return ctx.Value(handshakeContextKey{}).(*authn.Handshake)
}

// trackConn registers a connection until it ends. It returns false if the network is closed.
func (n *Network) trackConn(c *conn) bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.closed {
		return false
	}
	n.conns[c] = struct{}{}
	return true
}

func (n *Network) untrackConn(c *conn) {
	n.mu.Lock()
	defer n.mu.Unlock()
	delete(n.conns, c)
}
