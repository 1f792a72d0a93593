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

// DefaultDatabaseCount is the number of databases that Redis has by default.
const DefaultDatabaseCount = 16

// Node is the backend for a Server. It is implemented by *nodes.Node.
type Node interface {
	Authenticate(ctx context.Context, user, password, address string) (transport.Peer, error)
	AdmitGatewayClient(peer transport.Peer) (*serve.Caller, error)
	CheckReadiness() error
	IsLeader() bool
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
	ReportRejection(err error)
	// Throttle delays the response to an unauthenticated request and reports whether the request is
	// within the rate limit.
	Throttle(ctx context.Context, cost authn.ResponseCost) bool
}

// Config configures a Server.
type Config struct {
	// AnonymousPrincipal is the principal of clients that present neither a password nor a certificate.
	// If it is empty, they must authenticate.
	AnonymousPrincipal string
	// DatabaseCount is the number of databases that SELECT accepts. 0 means DefaultDatabaseCount.
	DatabaseCount int
	// AdvertisedAddress is the host:port advertised to clients. If it is empty, Sentinel emulation is disabled.
	AdvertisedAddress string
	// SentinelAddresses optionally lists the advertised addresses of the cluster's nodes. It may
	// include AdvertisedAddress.
	SentinelAddresses []string
}

// Server serves RESP2 and RESP3. It is safe for concurrent use.
type Server struct {
	cfg       Config
	node      Node
	clocks    clocks.Clocks
	logger    *slog.Logger
	scripts   *fairshare.PerPrincipalCache[*lua.Script]
	keyCache  keyStateCache
	scanCache *scanCache
	// lightTaskSemaphore serializes short tasks from connections that have no CPU credit left. See runLightCPUTask.
	lightTaskSemaphore *fairshare.FairSemaphore
	callerPool         callerPool
	errorLogLimiter    errorLogLimiter
	// commandsCtx is canceled to stop connections from accepting commands. socketsCtx is canceled to
	// close their sockets.
	commandsCtx, socketsCtx    context.Context //nolint:containedctx // they belong to the server, not to a request
	stopCommands, closeSockets context.CancelFunc
	connsWG                    sync.WaitGroup
	// inOutage is set once the node has been unavailable for several seconds, until it recovers.
	inOutage atomic.Bool
	// lastCheckAt is the time of the latest check for a pause. The other two describe the latest pause, and are
	// math.MaxInt64 until they have happened. All are readings of clocks.Boot.
	lastCheckAt, backlogDrainedAt, quarantineEndedAt atomic.Int64

	// mu guards lastConnID and conns. It also ensures that Serve adds no connection after Close has
	// called stopCommands.
	mu         sync.Mutex
	lastConnID int64
	conns      map[*conn]struct{}
}

// New returns a Server. The caller must call Close.
func New(cfg Config, node Node, clocks clocks.Clocks, logger *slog.Logger) *Server {
	cfg.DatabaseCount = cmp.Or(cfg.DatabaseCount, DefaultDatabaseCount)
	s := &Server{cfg: cfg, node: node, clocks: clocks, logger: logger, scripts: serve.NewScriptCache[*lua.Script]()}
	s.keyCache.hashSeed, s.callerPool.callersByPeer = maphash.MakeSeed(), map[transport.Peer]*sharedCaller{}
	s.scanCache = newScanCache(clocks.Mono)
	s.lightTaskSemaphore = fairshare.NewFairSemaphore(1)
	s.socketsCtx, s.closeSockets = context.WithCancel(context.Background())
	s.commandsCtx, s.stopCommands = context.WithCancel(s.socketsCtx)
	s.conns, s.callerPool.windowsByPrincipal = map[*conn]struct{}{}, map[string]*pipelineWindow{}
	s.lastCheckAt.Store(int64(clocks.Boot()))
	go s.monitorNodeReadiness()
	go s.monitorPauses()
	return s
}

// Serve serves a connection in the background and closes it when done.
func (s *Server) Serve(socket Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.commandsCtx.Err() != nil {
		go socket.Close() //nolint:errcheck // nothing was written
		return
	}
	s.lastConnID++
	c := newConn(s, socket, s.lastConnID)
	s.conns[c] = struct{}{}
	s.connsWG.Go(func() {
		defer s.removeConn(c)
		defer context.AfterFunc(s.socketsCtx, func() { _ = socket.Close() })()
		defer s.recoverPanic()
		defer c.close()
		c.serve()
	})
}

// sleepUnlessClosed sleeps for d. It returns false if the Server is closed first.
func (s *Server) sleepUnlessClosed(d time.Duration) bool {
	select {
	case <-s.commandsCtx.Done():
		return false
	case <-s.clocks.Mono.After(d):
		return true
	}
}

func (s *Server) removeConn(c *conn) {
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
	s.stopCommands()
	s.mu.Unlock()
	s.interruptConnections()
	defer s.clocks.Mono.AfterFunc(commandTimeout+100*time.Millisecond, s.closeSockets).Stop()
	s.connsWG.Wait()
	s.closeSockets()
}
