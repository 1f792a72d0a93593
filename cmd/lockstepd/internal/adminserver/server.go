package adminserver

import (
	"crypto/tls"
	"log/slog"
	"net"
	"net/http"
	"time"
)

// Bounds of the server. All clients share them, because connecting needs no authentication.
const (
	// MaxConnections is the number of open connections. A new connection beyond it closes the oldest
	// one of the busiest hosts, so that probes get through even if somebody else takes all connections.
	MaxConnections = 64
	// acceptPause is the shortest time between two connections. It bounds the CPU time that
	// handshakes can take.
	acceptPause = time.Millisecond
	// requestPause is the same for two requests of one pacer. A connection has one request at a time, so
	// a probe waits for at most MaxConnections of these pauses.
	requestPause = 4 * time.Millisecond
	// requestTimeout bounds the time to read a request, idleTimeout the time between two requests, and
	// responseTimeout the time in which the client has to read the response.
	requestTimeout  = 5 * time.Second
	idleTimeout     = 2 * time.Minute
	responseTimeout = 30 * time.Second
	// maxHeader is the size of a request's header in bytes.
	maxHeader = 8 << 10
)

// Config configures a Server.
type Config struct {
	// TLS is the configuration for incoming connections. If it is nil, the server uses plain HTTP.
	TLS *tls.Config
	// Track, if not nil, closes a connection once its client certificate is no longer valid.
	Track func(*tls.Conn) (untrack func())
	// Access says who may use the protected handler.
	Access Access
	// Open serves requests for these paths without authentication.
	Open []string
}

// Server serves a handler until Close.
type Server struct{ http http.Server }

// New returns a server for handler.
func New(cfg Config, handler http.Handler, logger *slog.Logger) *Server {
	only := new(http.Protocols)
	only.SetHTTP1(true) // HTTP/2 has many requests in one connection, which the bounds do not count
	return &Server{http.Server{
		Handler: cfg.Access.protect(handler, cfg.Open), ConnContext: connContext, TLSConfig: cfg.TLS, Protocols: only,
		ReadTimeout: requestTimeout, ReadHeaderTimeout: requestTimeout, WriteTimeout: responseTimeout, IdleTimeout: idleTimeout,
		MaxHeaderBytes: maxHeader, ConnState: cfg.trackState,
		// An unauthenticated peer can cause an error with each connection.
		ErrorLog: slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
	}}
}

// trackState passes a TLS connection to Track before its first request is served.
func (cfg Config) trackState(accepted net.Conn, state http.ConnState) {
	secured, is := accepted.(*tls.Conn)
	if !is || cfg.Track == nil {
		return
	}
	switch c := secured.NetConn().(*conn); {
	case state == http.StateActive && c.untrack == nil:
		c.untrack = cfg.Track(secured)
	case state == http.StateClosed && c.untrack != nil:
		c.untrack()
	}
}

// pacer lets requests begin one after the other, with requestPause between them.
type pacer struct {
	turn chan struct{}
	last time.Time
}

func newPacer() *pacer { return &pacer{turn: make(chan struct{}, 1)} }

// wait returns when a request may begin. It aborts the request if its connection ends first, so
// abandoned requests neither run nor delay others.
func (p *pacer) wait(r *http.Request) {
	select {
	case p.turn <- struct{}{}:
	default: // a probe may have closed only its sending side, so a free turn has priority
		select {
		case p.turn <- struct{}{}:
		case <-r.Context().Done():
			panic(http.ErrAbortHandler)
		}
	}
	time.Sleep(requestPause - time.Since(p.last))
	p.last = time.Now()
	<-p.turn
}

// Serve accepts connections until Close.
func (s *Server) Serve(listener net.Listener) {
	listener = &limitListener{Listener: listener, most: MaxConnections}
	if s.http.TLSConfig != nil {
		listener = tls.NewListener(listener, s.http.TLSConfig)
	}
	_ = s.http.Serve(listener) // it always returns http.ErrServerClosed, or the error of a closed listener
}

// Close ends all connections and the listener.
func (s *Server) Close() error { return s.http.Close() }
