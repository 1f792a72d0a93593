package redis

import (
	"cmp"
	"context"
	"hash/maphash"
	"log/slog"
	"net"
	"runtime/debug"
	"sync"
	"sync/atomic"
	"time"

	"lockstep/gateway/redis/lua"
	"lockstep/nodes/fairshare"
	"lockstep/nodes/serve"
	"lockstep/transport"
	"lockstep/transport/authn"
	"lockstep/transport/clocks"
)

// DefaultDatabases is the number of databases that Redis has by default.
const DefaultDatabases = 16

// Node is the backend for a Server. It is implemented by *nodes.Node.
type Node interface {
	Authenticate(ctx context.Context, user, password, address string) (transport.Peer, error)
	Admit(peer transport.Peer) (*serve.Caller, error)
	CheckReadiness() error
	// RequestMeter returns the metrics recorder. If it returns nil, command errors are neither counted nor logged.
	RequestMeter() serve.RequestMeter
}

// Conn is a client connection that has completed the TLS handshake, if any. It enforces write and
// authentication timeouts. It is implemented by *authn.GatewayConn.
type Conn interface {
	net.Conn
	// CertificatePeer returns the identity in the client's certificate, or an error from package certs.
	CertificatePeer() (transport.Peer, error)
	// MarkAuthenticated lifts the limits for unauthenticated connections.
	MarkAuthenticated()
	// ReportRejection logs that the client was rejected.
	ReportRejection(why error)
	// Throttle delays the response to an unauthenticated request and reports whether the request is
	// within the rate limit.
	Throttle(ctx context.Context, cost authn.ResponseCost) bool
}

// Config configures a Server.
type Config struct {
	// Anonymous is the principal of clients that present neither a password nor a certificate. If it is empty, they must authenticate.
	Anonymous string
	// Databases is the number of databases that SELECT accepts. 0 means DefaultDatabases.
	Databases int
	// Address is the host:port advertised to clients. If it is empty, Sentinel emulation is disabled.
	Address string
	// Sentinels optionally lists the advertised addresses of the cluster's nodes. It may include Address.
	Sentinels []string
}

// Server serves RESP2 and RESP3. It is safe for concurrent use.
type Server struct {
	cfg     Config
	node    Node
	clocks  clocks.Clocks
	logger  *slog.Logger
	scripts *fairshare.Cache[*lua.Script]
	guesses guesses
	// shortTasks serializes short tasks from connections that have no CPU credit left. See runThrottled.
	shortTasks *fairshare.FairSemaphore
	links      links
	errorLog   errorLog
	// running is canceled to stop connections from accepting commands. alive is canceled to close their sockets.
	running, alive context.Context //nolint:containedctx // they belong to the server, not to a request
	stop, abort    context.CancelFunc
	serving        sync.WaitGroup
	// outage is set once the node has been unavailable for several seconds, until it recovers.
	outage atomic.Bool

	// mu guards lastID and conns. It also ensures that Serve adds no connection after Close has called stop.
	mu     sync.Mutex
	lastID int64
	conns  map[*conn]struct{}
}

// New returns a Server. The caller must call Close.
func New(cfg Config, node Node, clocks clocks.Clocks, logger *slog.Logger) *Server {
	cfg.Databases = cmp.Or(cfg.Databases, DefaultDatabases)
	s := &Server{cfg: cfg, node: node, clocks: clocks, logger: logger, scripts: serve.NewScriptCache[*lua.Script]()}
	s.guesses.seed, s.links.byPeer = maphash.MakeSeed(), map[transport.Peer]*link{}
	s.shortTasks = fairshare.NewFairSemaphore(1)
	s.alive, s.abort = context.WithCancel(context.Background())
	s.running, s.stop = context.WithCancel(s.alive)
	s.conns, s.links.windows = map[*conn]struct{}{}, map[string]*window{}
	go s.watchNode()
	return s
}

// Serve serves a connection in the background and closes it when done.
func (s *Server) Serve(socket Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running.Err() != nil {
		go socket.Close() //nolint:errcheck // nothing was written
		return
	}
	s.lastID++
	c := newConn(s, socket, s.lastID)
	s.conns[c] = struct{}{}
	s.serving.Go(func() {
		defer s.forget(c)
		defer context.AfterFunc(s.alive, func() { _ = socket.Close() })()
		defer s.recoverPanic()
		defer c.close()
		c.serve()
	})
}

func (s *Server) forget(c *conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.conns, c)
}

// recoverPanic recovers and logs a panic so that it only affects one connection. It must be deferred.
func (s *Server) recoverPanic() {
	if bug := recover(); bug != nil {
		s.logger.Error("panic in a Redis connection; please report this bug", "panic", bug, "stack", string(debug.Stack()))
	}
}

// Close closes all connections. It first waits about two seconds for running commands to finish, so
// that a graceful shutdown does not leave clients with unknown outcomes.
func (s *Server) Close() {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	s.endConnections()
	defer s.clocks.Mono.AfterFunc(commandTimeout+100*time.Millisecond, s.abort).Stop()
	s.serving.Wait()
	s.abort()
}
