package httpapi

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"io"
	"log/slog"
	"net"
	"net/http"
	"os"
	"runtime/debug"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"
	"github.com/jonboulle/clockwork"

	lockstepv1 "lockstep/api/lockstep/v1"
	"lockstep/nodes/group/watch"
	"lockstep/nodes/serve"
	"lockstep/transport"
)

const (
	// readWithin is how long a caller may take to send a request, and writeWithin to read an answer or a message of a stream.
	readWithin  = 10 * time.Second
	writeWithin = 30 * time.Second
	// idleFor is how long a connection stays open without requests.
	idleFor = 2 * time.Minute
	// maxHeader bounds the bytes of a request's headers, and maxBody those of its body. An access control list may have maxList.
	maxHeader = 16 << 10
	maxBody   = 64 << 10
	maxList   = 1 << 20
	// overhead is about what a request takes beside its body: a stack, headers and buffers.
	overhead = 16 << 10
	// maxStreams is more than a principal may have waiting leases. Otherwise a gRPC client would queue a release behind them.
	maxStreams = 4096
)

// Node is the node whose API a Server serves. *nodes.Node implements it.
type Node interface {
	Authenticate(ctx context.Context, user, password, address string) (transport.Peer, error)
	Admit(peer transport.Peer) (*serve.Caller, error)
	Watch(ctx context.Context, caller *serve.Caller, start *lockstepv1.StartWatch, send watch.Send) error
}

// Conn is a connection after its TLS handshake. *secure.GatewayConn implements it.
type Conn interface {
	net.Conn
	Certified() (transport.Peer, error)
	MarkAuthenticated()
	Report(why error)
}

// Config configures a Server.
type Config struct {
	// Origins lists the web pages that may send requests, such as "https://tools.example.com". Empty: none may.
	Origins []string
}

// Server serves HTTP/1.1 and HTTP/2. Its methods may be called from any goroutine.
type Server struct {
	cfg    Config
	node   Node
	clock  clockwork.Clock
	routes map[string]route
	http   *http.Server
	door   door
}

// route is what a path leads to.
type route struct {
	http.Handler
	// most bounds the bytes of a body.
	most int64
	// streams is set if the answer is a stream, and talks if the request is one, too.
	streams, talks bool
}

// New starts a Server. Close must follow. The clock must be the one by which connections measure their deadlines.
func New(cfg Config, node Node, clock clockwork.Clock, logger *slog.Logger) *Server {
	s := &Server{cfg: cfg, node: node, clock: clock, routes: routes(), door: door{conns: make(chan net.Conn), closed: make(chan struct{})}}
	s.http = &http.Server{
		Handler: surviving(http.HandlerFunc(s.serve), logger), ReadTimeout: readWithin, IdleTimeout: idleFor, MaxHeaderBytes: maxHeader,
		Protocols: new(http.Protocols), DisableGeneralOptionsHandler: true,
		HTTP2: &http.HTTP2Config{
			MaxConcurrentStreams: maxStreams, MaxReadFrameSize: 16 << 10,
			MaxReceiveBufferPerConnection: 2 * maxBody, MaxReceiveBufferPerStream: maxBody,
		},
		// Anybody can cause these lines.
		ErrorLog:    slog.NewLogLogger(logger.Handler(), slog.LevelDebug),
		ConnContext: func(ctx context.Context, v net.Conn) context.Context { return context.WithValue(ctx, visitKey{}, v) },
	}
	s.http.Protocols.SetHTTP1(true)
	s.http.Protocols.SetUnencryptedHTTP2(true) // a Conn has decrypted it
	go func() { _ = s.http.Serve(&s.door) }()  // it fails only after Close
	return s
}

// Serve begins to serve a connection, and closes it in the end.
func (s *Server) Serve(conn Conn) {
	// net/http sets no deadline until it knows the protocol, so a silent peer could keep the connection forever.
	_ = conn.SetReadDeadline(s.clock.Now().Add(readWithin)) // fails only if the connection is closed
	select {
	case s.door.conns <- &visit{Conn: conn, node: s.node, clock: s.clock, address: conn.RemoteAddr().String()}:
	case <-s.door.closed:
		_ = conn.Close()
	}
}

// Close closes all connections.
func (s *Server) Close() {
	_ = s.http.Close() // closing the listener never fails
}

func (s *Server) serve(w http.ResponseWriter, r *http.Request) {
	if !s.servesOrigin(w, r) {
		return
	}
	if r.URL.Path == descriptionPath && r.Method == http.MethodGet {
		answerAndClose(w, r, func() { describe(w) })
		return
	}
	c, err := visitOf(r).call(w, r)
	if err != nil {
		turnAway(w, r, err)
		return
	}
	defer c.end()
	to, err := s.route(r)
	if err == nil {
		err = c.begin(w, r, to)
	}
	if err != nil {
		turnAway(w, r, err)
		return
	}
	r = r.WithContext(c)
	if !to.talks {
		r.Body = io.NopCloser(bytes.NewReader(c.body))
	}
	to.ServeHTTP(&c.out, r)
}

// begin charges the caller for a request, and reads the body. end must follow, also after an error.
func (c *call) begin(w http.ResponseWriter, r *http.Request, to route) (err error) {
	size := r.ContentLength
	if size < 0 {
		size, r.Body = to.most, http.MaxBytesReader(w, r.Body, to.most)
	}
	if to.streams {
		err = c.count()
	}
	err = cmp.Or(err, c.hold(int(size)+overhead))
	if err != nil || to.talks {
		return err
	}
	c.body, err = readBody(r)
	if err != nil {
		return err
	}
	c.charged.Decoding(c, len(c.body))
	return c.hold(len(c.body) + overhead)
}

// hold sets how many bytes the caller is charged for.
func (c *call) hold(bytes int) error {
	err := c.charged.Hold(bytes - c.held)
	if err == nil {
		c.held = bytes
	}
	return err
}

func (c *call) end() {
	_, _ = c.count(), c.hold(0) // the request is over
}

// readBody reads a body whose size is bounded.
func readBody(r *http.Request) (body []byte, err error) {
	if r.ContentLength < 0 {
		body, err = io.ReadAll(r.Body)
	} else {
		body = make([]byte, r.ContentLength)
		_, err = io.ReadFull(r.Body, body)
	}
	switch large, is := errors.AsType[*http.MaxBytesError](err); {
	case is:
		return nil, tooLarge(large.Limit)
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, failure(connect.CodeInvalidArgument, "too_slow", "the request was not complete after %v: send it at once", readWithin)
	case err != nil:
		return nil, invalid("the body is incomplete: %v", err)
	}
	return body, nil
}

func tooLarge(most int64) error {
	return failure(connect.CodeResourceExhausted, "too_large", "the body is too large: send at most %d bytes", most)
}

// route returns where a request goes, or what is wrong with its first line or its headers.
func (s *Server) route(r *http.Request) (route, error) {
	to, found := s.routes[r.URL.Path]
	media := r.Header.Get("Content-Type")
	grpc := strings.HasPrefix(media, "application/grpc")
	switch {
	case ofTerraform(r):
		to = route{Handler: http.HandlerFunc(terraform), most: maxBody}
	case !found && grpc:
		return to, failure(connect.CodeUnimplemented, "unknown_method", "there is no method %.100q: server reflection lists them", r.URL.Path)
	case !found && strings.HasPrefix(r.URL.Path, "/terraform/"):
		return to, invalid("Lockstep stores no state: use this URL as lock_address and unlock_address") // 404 would mean an empty state
	case !found:
		return to, failure(connect.CodeNotFound, "unknown_method", "there is no method %.100q: GET %s lists them", r.URL.Path, descriptionPath)
	case r.Method != http.MethodPost:
		return to, invalid("the method is %.20q: use POST, with a JSON object as the body", r.Method)
	case r.Header["Content-Encoding"] != nil && r.Header.Get("Content-Encoding") != "identity":
		return to, invalid("the body is compressed: send it as it is")
	case grpc, to.streams && strings.HasPrefix(media, "application/connect+"):
	case to.streams:
		return to, invalid("this method answers with a stream: use gRPC, gRPC-Web, or the content type application/connect+json")
	case media != "application/json" && media != "application/proto":
		r.Header.Set("Content-Type", "application/json") // curl -d calls everything a form
	}
	if r.ContentLength > to.most {
		return to, tooLarge(to.most)
	}
	return to, nil
}

func turnAway(w http.ResponseWriter, r *http.Request, err error) {
	answerAndClose(w, r, func() { writeError(w, r, err) })
}

// surviving logs a panic as an error. It ends only its request.
func surviving(next http.Handler, logger *slog.Logger) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		defer func() {
			if bug := recover(); bug != nil {
				if bug != http.ErrAbortHandler { //nolint:errorlint // net/http compares it likewise
					logger.Error("a bug has ended an HTTP request; please report it", "bug", bug, "stack", string(debug.Stack()))
				}
				panic(http.ErrAbortHandler)
			}
		}()
		next.ServeHTTP(w, r)
	})
}

// door is the net.Listener through which connections reach net/http.
type door struct {
	conns  chan net.Conn
	closed chan struct{}
	once   sync.Once
}

func (d *door) Accept() (net.Conn, error) {
	select {
	case conn := <-d.conns:
		return conn, nil
	case <-d.closed:
		return nil, net.ErrClosed
	}
}

func (d *door) Close() error {
	d.once.Do(func() { close(d.closed) })
	return nil
}

func (*door) Addr() net.Addr { return new(net.TCPAddr) }
