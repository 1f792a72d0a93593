package jobsocket

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"lockstep/client"
)

// Variable is the environment variable that holds the socket path.
const Variable = "LOCKSTEP_CONTROL"

const name = "control"

// maxLine is the maximum size of a request or response, in bytes.
const maxLine = 64 << 10

// Grant is the part of *client.Grant that the server uses.
type Grant interface {
	Path() string
	Convert(ctx context.Context, to client.Mode, opts ...client.LockOption) error
	Validate(ctx context.Context) error
	State() client.GrantState
}

var _ Grant = (*client.Grant)(nil)

// Server handles requests from the command. The caller must close it.
type Server struct {
	// session identifies the session that holds grants. The grants are in command-line order.
	session string
	grants  []Grant
	// numbers maps paths to permit numbers.
	numbers map[string]string
	grace   time.Duration
	// Admit sets has and then closes admitted. The has function reports whether a process belongs to the command.
	admitted chan struct{}
	has      func(pid int, keep bool) bool
	listener net.Listener
	dir      string
	ctx      context.Context
	stop     context.CancelFunc
	serving  sync.WaitGroup

	// mu guards borrower, and is held during a downgrade.
	mu sync.Mutex
	// borrower is the PID of the most recent nested command that reused these locks through --reentrant,
	// or 0 if there was none. That command provides a separate socket for its own children.
	borrower int
}

// Serve listens on a new socket. Requests block until Admit is called. A Server with no grants
// forwards requests to the enclosing process. If the socket cannot be created, Serve returns an error
// along with a Server that is safe to use but is not listening.
func Serve[G Grant](session string, grants ...G) (*Server, error) {
	s := &Server{session: session, admitted: make(chan struct{})}
	parents := []string{os.TempDir(), "/tmp", "/dev/shm", "/var/tmp"}
	if outer := os.Getenv(Variable); len(grants) == 0 && outer != "" {
		parents = slices.Insert(parents, 0, filepath.Dir(outer)) // the outer process removes this directory even if we are killed
	}
	var err error
	s.listener, s.dir, err = listen(parents...)
	if err != nil {
		return s, err
	}
	for _, g := range grants {
		s.grants = append(s.grants, g)
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.serving.Go(s.accept)
	return s, nil
}

// listen creates the socket in a new temporary directory. It tries each parent directory in turn,
// because some may be read-only or have a path that is too long for a Unix socket.
func listen(parents ...string) (net.Listener, string, error) {
	var problems []error
	for _, parent := range parents {
		dir, err := os.MkdirTemp(parent, "lockstep-")
		if err != nil {
			problems = append(problems, err)
			continue
		}
		l, err := net.Listen("unix", filepath.Join(dir, name))
		if err == nil {
			return l, dir, nil
		}
		problems = append(problems, err, os.RemoveAll(dir))
	}
	return nil, "", fmt.Errorf("cannot create the control socket: %w", errors.Join(problems...))
}

// Admit starts serving requests. The has function reports whether a process belongs to the command,
// and all other processes are rejected. Admit must be called at most once.
func (s *Server) Admit(has func(pid int, keep bool) bool) {
	s.has = has
	close(s.admitted)
}

// SetPermitNumbers sets the permit numbers, by path. Call it before Admit.
func (s *Server) SetPermitNumbers(numbers map[string]string) { s.numbers = numbers }

// SetGrace sets the longest time that the command has to exit after SIGTERM. Call it before Admit.
func (s *Server) SetGrace(grace time.Duration) { s.grace = grace }

// Dir returns the socket's private directory, or "" if there is no socket.
func (s *Server) Dir() string { return s.dir }

// Path returns the path of the socket, or "" if there is none.
func (s *Server) Path() string {
	if s.listener == nil {
		return ""
	}
	return filepath.Join(s.dir, name)
}

// Close cancels all pending requests and removes the socket.
func (s *Server) Close() {
	if s.listener == nil {
		return
	}
	s.stop()
	_ = s.listener.Close() // nothing can be done about an error
	s.serving.Wait()
	_ = os.RemoveAll(s.dir)
}

func (s *Server) accept() {
	for {
		conn, err := s.listener.Accept()
		if err != nil {
			return
		}
		s.serving.Go(func() { s.serve(conn) })
	}
}

// serve handles one request. It cancels the request if the caller disconnects.
func (s *Server) serve(conn net.Conn) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	defer conn.Close()
	line, err := bufio.NewReader(io.LimitReader(conn, maxLine)).ReadBytes('\n')
	if err != nil && len(line) < maxLine {
		return // the caller has disconnected
	}
	s.serving.Go(func() {
		// Read until the caller disconnects. Anything after the request is ignored: stopping at
		// excess input would drop the connection before the error response is sent.
		_, _ = io.Copy(io.Discard, conn)
		cancel()
	})
	_ = json.NewEncoder(conn).Encode(s.respond(ctx, conn, line)) // the caller may have disconnected
}

func (s *Server) respond(ctx context.Context, conn net.Conn, line []byte) Response {
	var q Request
	if err := json.Unmarshal(line, &q); err != nil {
		return failed(fmt.Errorf("%w: malformed request: %w", client.ErrInvalid, err))
	}
	select {
	case <-s.admitted:
	case <-ctx.Done():
		return failed(errNotInCommand)
	}
	q.PID = peer(conn, q.PID)
	if !s.has(q.PID, q.KillWithCommand) {
		return failed(errNotInCommand)
	}
	if q.KillWithCommand && !s.lend(q.PID) {
		return failed(errSecondChild)
	}
	if len(s.grants) == 0 {
		return forward(ctx, q)
	}
	var err error
	switch q.Verb {
	case Convert:
		err = s.convert(ctx, q)
	case Validate:
		err = s.validate(ctx, q)
	case Show:
	case Above:
		return s.above(ctx, q)
	default:
		err = fmt.Errorf("%w: unknown operation %q", client.ErrInvalid, q.Verb)
	}
	if err != nil {
		return failed(err)
	}
	return s.held()
}

// forward passes a request to the enclosing lockstep process.
func forward(ctx context.Context, q Request) Response {
	response, err := Call(ctx, q)
	if err != nil {
		return failed(err)
	}
	return response
}

// held returns the current state of the held locks.
func (s *Server) held() Response {
	all := make([]HeldLock, len(s.grants))
	for i, g := range s.grants {
		all[i] = s.heldLock(g, g.State())
	}
	return Response{HeldLock: all[0], AdditionalLocks: all[1:]}
}

func (s *Server) heldLock(g Grant, now client.GrantState) HeldLock {
	return HeldLock{
		Path: g.Path(), Token: now.Token, Floor: now.Floor, Mode: now.Mode.String(), Permits: now.Permits, PermitNumbers: s.numbers[g.Path()],
	}
}

// above returns the locks that this process and the enclosing ones still hold.
func (s *Server) above(ctx context.Context, q Request) Response {
	own := Outer{Session: s.session, Grace: s.grace}
	for _, g := range s.grants {
		if now := g.State(); !now.HeldUntil.IsZero() {
			own.Locks = append(own.Locks, s.heldLock(g, now))
		}
	}
	now := s.held()
	now.Enclosing = []Outer{own}
	outer, err := Call(ctx, Request{
		Verb: Above, KillWithCommand: q.KillWithCommand && q.EnclosingCount > 0, EnclosingCount: q.EnclosingCount - 1,
	})
	if errors.Is(err, client.ReasonSecondChild) {
		return failed(err)
	}
	if err == nil { // an error means that there is no enclosing process
		now.Enclosing = append(now.Enclosing, outer.Enclosing...)
	}
	return now
}

var errSecondChild = &client.Error{
	Op: "reenter", Err: client.ErrInvalid, Reason: client.ReasonSecondChild,
	Detail: "another --reentrant command is using the outer command's locks: run them one at a time, or without the outer lock",
}

// lend allows the --reentrant command with the given PID to reuse the locks. It returns false if
// another command is already using them.
func (s *Server) lend(pid int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if pid != s.borrower && s.isLentLocked() {
		return false
	}
	s.borrower = pid
	return true
}

// isLentLocked reports whether a --reentrant command is using the locks. The caller must hold s.mu.
func (s *Server) isLentLocked() bool { return s.borrower != 0 && s.has(s.borrower, false /* keep */) }

// validate checks this process's grants and any that the command borrowed from enclosing processes.
func (s *Server) validate(ctx context.Context, q Request) (err error) {
	for _, g := range s.grants {
		err = errors.Join(err, g.Validate(ctx))
		q.Paths = slices.DeleteFunc(q.Paths, func(path string) bool { return path == g.Path() })
	}
	if err == nil && len(q.Paths) > 0 {
		if _, outer := Call(ctx, q); !errors.Is(outer, ErrNoLock) && !errors.Is(outer, ErrOtherUser) {
			return outer
		}
	}
	return err
}

// grantAt returns the grant that a request refers to.
func (s *Server) grantAt(path string) (Grant, error) {
	for _, g := range s.grants {
		if g.Path() == path || path == "" && len(s.grants) == 1 {
			return g, nil
		}
	}
	if path == "" {
		return nil, fmt.Errorf("%w: this command holds several locks; specify a PATH, such as %s", client.ErrInvalid, s.grants[0].Path())
	}
	return nil, fmt.Errorf("%w: %s is not held by the innermost `lockstep lock`", client.ErrInvalid, path)
}

func (s *Server) convert(ctx context.Context, q Request) error {
	grant, err := s.grantAt(q.Path)
	if err != nil {
		return err
	}
	mode, err := client.ParseMode(q.Mode)
	if err != nil {
		return err
	}
	if !mode.Covers(grant.State().Mode) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.isLentLocked() {
			return fmt.Errorf("%w: cannot downgrade %s while a --reentrant command is using it", client.ErrInvalid, grant.Path())
		}
	}
	var options []client.LockOption
	if q.Wait != nil {
		options = append(options, client.WithWait(time.Duration(*q.Wait)))
	}
	return grant.Convert(ctx, mode, options...)
}
