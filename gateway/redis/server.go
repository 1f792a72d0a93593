package redis

import (
	"cmp"
	"context"
	"hash/maphash"
	"log/slog"
	"net"
	"runtime/debug"
	"sync"
	"time"

	"lockstep/gateway/redis/lua"
	"lockstep/nodes/serve"
	"lockstep/nodes/share"
	"lockstep/transport"
	"lockstep/transport/clocks"
)

// DefaultDatabases is the number of databases that Redis has by default.
const DefaultDatabases = 16

// Node is the node whose locks a Server serves. *nodes.Node implements it.
type Node interface {
	Authenticate(ctx context.Context, user, password, address string) (transport.Peer, error)
	Admit(peer transport.Peer) (*serve.Caller, error)
}

// Conn is a connection after its TLS handshake, if it has one. It bounds the time of a write, and the time until MarkAuthenticated.
// *secure.GatewayConn implements it.
type Conn interface {
	net.Conn
	Certified() (transport.Peer, error)
	MarkAuthenticated()
	Report(why error)
}

// Config configures a Server.
type Config struct {
	// Anonymous is the principal of clients that show neither a password nor a certificate. Empty: they must show one.
	Anonymous string
	// Databases bounds the numbers for SELECT. 0 stands for DefaultDatabases.
	Databases int
}

// Server serves RESP2 and RESP3. Its methods may be called from any goroutine.
type Server struct {
	cfg     Config
	node    Node
	clocks  clocks.Clocks
	logger  *slog.Logger
	scripts *share.Cache[*lua.Script]
	guesses guesses
	// unpaid is for the light scripts of connections without a credit.
	unpaid *share.FairSemaphore
	links  links
	// running ends when connections shall take no further commands, and lasting when they are closed.
	running, lasting context.Context //nolint:containedctx // they are no request's
	stop, cut        context.CancelFunc
	serving          sync.WaitGroup

	mu     sync.Mutex
	lastID int64
}

// New returns a Server. Close must follow.
func New(cfg Config, node Node, clocks clocks.Clocks, logger *slog.Logger) *Server {
	cfg.Databases = cmp.Or(cfg.Databases, DefaultDatabases)
	s := &Server{cfg: cfg, node: node, clocks: clocks, logger: logger, scripts: serve.NewScripts[*lua.Script]()}
	s.guesses.seed, s.links.of = maphash.MakeSeed(), map[transport.Peer]*link{}
	s.unpaid = share.NewFairSemaphore(1)
	s.lasting, s.cut = context.WithCancel(context.Background())
	s.running, s.stop = context.WithCancel(s.lasting)
	return s
}

// Serve begins to serve a connection, and closes it in the end.
func (s *Server) Serve(socket Conn) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.running.Err() != nil {
		go socket.Close() //nolint:errcheck // nothing was written
		return
	}
	s.lastID++
	c := newConn(s, socket, s.lastID)
	s.serving.Go(func() {
		defer context.AfterFunc(s.running, c.interrupt)()
		defer context.AfterFunc(s.lasting, func() { _ = socket.Close() })()
		defer s.survive()
		defer c.close()
		c.serve()
	})
}

// survive lets a bug end one connection.
func (s *Server) survive() {
	if bug := recover(); bug != nil {
		s.logger.Error("a bug has ended a Redis connection: please report it", "panic", bug, "stack", string(debug.Stack()))
	}
}

// Close ends all connections. Commands that have begun get their replies first, for about two seconds. So a node that stops in
// order leaves no client in doubt whether it has a lock.
func (s *Server) Close() {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	defer s.clocks.Mono.AfterFunc(patience+100*time.Millisecond, s.cut).Stop()
	s.serving.Wait()
	s.cut()
}
