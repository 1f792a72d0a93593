package adminserver

import (
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"time"
)

// Server limits. They are shared by all clients, because connecting does not require authentication.
const (
	// MaxConnections is the maximum number of open connections. When it is reached, the server closes the oldest
	// connection from the busiest host, so that health probes can still connect during a flood.
	MaxConnections = 64
	// minAcceptInterval is the minimum interval between accepts. It limits the CPU time spent on handshakes.
	minAcceptInterval = time.Millisecond
	// minRequestInterval is the minimum interval between requests that share a pacer. Each connection has at
	// most one request in flight, so no request waits longer than MaxConnections * minRequestInterval.
	minRequestInterval = 4 * time.Millisecond
	// Timeouts for reading a request, waiting for the next request, and writing a response.
	requestTimeout  = 5 * time.Second
	idleTimeout     = 2 * time.Minute
	responseTimeout = 30 * time.Second
	maxHeaderBytes  = 8 << 10
)

// Config configures a Server.
type Config struct {
	// TLS is the configuration for incoming connections. If it is nil, the server uses plain HTTP.
	TLS *tls.Config
	// MonitorClientCert, if not nil, closes a connection once its client certificate is no longer valid.
	MonitorClientCert func(*tls.Conn) (untrack func())
	// Access controls who may use the protected endpoints.
	Access AccessControl
	// PublicPaths lists the paths that do not require authentication.
	PublicPaths []string
}

// Server is the admin HTTP server.
type Server struct{ httpServer http.Server }

// New returns a server for handler.
func New(cfg Config, handler http.Handler, logger *slog.Logger) *Server {
	protocols := new(http.Protocols)
	protocols.SetHTTP1(true) // HTTP/2 multiplexing would bypass the limits
	return &Server{http.Server{
		Handler: cfg.Access.wrapHandler(handler, cfg.PublicPaths), ConnContext: connContext, TLSConfig: cfg.TLS, Protocols: protocols,
		ReadTimeout: requestTimeout, ReadHeaderTimeout: requestTimeout, WriteTimeout: responseTimeout, IdleTimeout: idleTimeout,
		MaxHeaderBytes: maxHeaderBytes, ConnState: cfg.onConnState,
		// Log at debug level, since unauthenticated clients can trigger these errors.
		ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}}
}

// onConnState passes a TLS connection to MonitorClientCert before its first request is served.
func (cfg Config) onConnState(accepted net.Conn, state http.ConnState) {
	secured, ok := accepted.(*tls.Conn)
	if !ok || cfg.MonitorClientCert == nil {
		return
	}
	switch c := secured.NetConn().(*trackedConn); {
	case state == http.StateActive && c.stopCertMonitor == nil:
		c.stopCertMonitor = cfg.MonitorClientCert(secured)
	case state == http.StateClosed && c.stopCertMonitor != nil:
		c.stopCertMonitor()
	}
}

// requestPacer spaces requests at least minRequestInterval apart.
type requestPacer struct {
	semaphore     chan struct{}
	lastRequestAt time.Time
}

func newRequestPacer() *requestPacer { return &requestPacer{semaphore: make(chan struct{}, 1)} }

// wait blocks until the request may proceed. It aborts the request if the connection closes first, so
// abandoned requests neither run nor delay others.
func (p *requestPacer) wait(r *http.Request) {
	select {
	case p.semaphore <- struct{}{}:
	default: // check for cancellation only when blocked, since a probe may have half-closed its connection
		select {
		case p.semaphore <- struct{}{}:
		case <-r.Context().Done():
			panic(http.ErrAbortHandler)
		}
	}
	time.Sleep(minRequestInterval - time.Since(p.lastRequestAt))
	p.lastRequestAt = time.Now()
	<-p.semaphore
}

// Serve accepts connections until Close is called.
func (s *Server) Serve(listener net.Listener) {
	listener = &limitListener{Listener: listener, maxConns: MaxConnections}
	if s.httpServer.TLSConfig != nil {
		listener = tls.NewListener(listener, s.httpServer.TLSConfig)
	}
	_ = s.httpServer.Serve(listener) // only returns once the server or listener is closed
}

// Close closes the listener and all connections.
func (s *Server) Close() error { return s.httpServer.Close() }
