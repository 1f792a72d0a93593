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

// PathEnvVar is the environment variable that holds the socket path.
const PathEnvVar = "LOCKSTEP_CONTROL"

const socketFileName = "control"

const maxMessageBytes = 64 << 10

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
	// sessionName identifies the session that holds grants. The grants are in command-line order.
	sessionName         string
	grants              []Grant
	permitNumbersByPath map[string]string
	stopGracePeriod     time.Duration
	killDaemons         bool
	// StartServing sets isCommandProcess and then closes readyCh.
	readyCh          chan struct{}
	isCommandProcess func(pid int, track bool) bool
	listener         net.Listener
	socketDir        string
	ctx              context.Context
	stop             context.CancelFunc
	goroutines       sync.WaitGroup

	// mu guards reentrantCommandPID, and is held during a downgrade.
	mu sync.Mutex
	// reentrantCommandPID is the PID of the most recent nested command that reused these locks through --reentrant,
	// or 0 if there was none. That command provides a separate socket for its own children.
	reentrantCommandPID int
}

// Serve listens on a new socket. Requests block until StartServing is called. A Server with no grants
// forwards requests to the enclosing process. If the socket cannot be created, Serve returns an error
// along with a Server that is safe to use but is not listening.
func Serve[G Grant](session string, grants ...G) (*Server, error) {
	s := &Server{sessionName: session, readyCh: make(chan struct{})}
	parents := []string{os.TempDir(), "/tmp", "/dev/shm", "/var/tmp"}
	if outer := os.Getenv(PathEnvVar); len(grants) == 0 && outer != "" {
		parents = slices.Insert(parents, 0, filepath.Dir(outer)) // the outer process removes this directory even if we are killed
	}
	var err error
	s.listener, s.socketDir, err = listenInTempDir(parents...)
	if err != nil {
		return s, err
	}
	for _, g := range grants {
		s.grants = append(s.grants, g)
	}
	s.ctx, s.stop = context.WithCancel(context.Background())
	s.goroutines.Go(s.acceptLoop)
	return s, nil
}

// listenInTempDir creates the socket in a new temporary directory. It tries each parent directory in turn,
// because some may be read-only or have a path that is too long for a Unix socket.
func listenInTempDir(parents ...string) (net.Listener, string, error) {
	var problems []error
	for _, parent := range parents {
		dir, err := os.MkdirTemp(parent, "lockstep-")
		if err != nil {
			problems = append(problems, err)
			continue
		}
		l, err := net.Listen("unix", filepath.Join(dir, socketFileName))
		if err == nil {
			return l, dir, nil
		}
		problems = append(problems, err, os.RemoveAll(dir))
	}
	return nil, "", fmt.Errorf("cannot create the control socket: %w", errors.Join(problems...))
}

// StartServing starts serving requests from processes for which isCommandProcess returns true, and
// rejects all others. It must be called at most once.
func (s *Server) StartServing(isCommandProcess func(pid int, track bool) bool) {
	s.isCommandProcess = isCommandProcess
	close(s.readyCh)
}

// SetPermitNumbers sets the permit numbers, by path. Call it before StartServing.
func (s *Server) SetPermitNumbers(numbers map[string]string) { s.permitNumbersByPath = numbers }

// SetStopPolicy sets the longest time that the command has to exit after SIGTERM, and the value of
// --kill-daemons. Call it before StartServing.
func (s *Server) SetStopPolicy(grace time.Duration, killDaemons bool) {
	s.stopGracePeriod, s.killDaemons = grace, killDaemons
}

// Dir returns the socket's private directory, or "" if there is no socket.
func (s *Server) Dir() string { return s.socketDir }

// Path returns the path of the socket, or "" if there is none.
func (s *Server) Path() string {
	if s.listener == nil {
		return ""
	}
	return filepath.Join(s.socketDir, socketFileName)
}

// Close cancels all pending requests and removes the socket.
func (s *Server) Close() {
	if s.listener == nil {
		return
	}
	s.stop()
	_ = s.listener.Close() // nothing can be done about an error
	s.goroutines.Wait()
	_ = os.RemoveAll(s.socketDir)
}

func (s *Server) acceptLoop() {
	for {
		conn, err := s.listener.Accept()
		if err != nil {
			return
		}
		s.goroutines.Go(func() { s.serveConn(conn) })
	}
}

// serveConn handles one request. It cancels the request if the caller disconnects.
func (s *Server) serveConn(conn net.Conn) {
	ctx, cancel := context.WithCancel(s.ctx)
	defer cancel()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	defer conn.Close()
	line, err := bufio.NewReader(io.LimitReader(conn, maxMessageBytes)).ReadBytes('\n')
	if err != nil && len(line) < maxMessageBytes {
		return // the caller has disconnected
	}
	s.goroutines.Go(func() {
		// Read until the caller disconnects. Anything after the request is ignored: stopping at
		// excess input would drop the connection before the error response is sent.
		_, _ = io.Copy(io.Discard, conn)
		cancel()
	})
	_ = json.NewEncoder(conn).Encode(s.handleRequest(ctx, conn, line)) // the caller may have disconnected
}

func (s *Server) handleRequest(ctx context.Context, conn net.Conn, line []byte) Response {
	var req Request
	if err := json.Unmarshal(line, &req); err != nil {
		return newErrorResponse(fmt.Errorf("%w: malformed request: %w", client.ErrInvalid, err))
	}
	select {
	case <-s.readyCh:
	case <-ctx.Done():
		return newErrorResponse(errCallerOutsideCommand)
	}
	req.PID = peerPID(conn, req.PID)
	if !s.isCommandProcess(req.PID, req.KillWithCommand) {
		return newErrorResponse(errCallerOutsideCommand)
	}
	if req.KillWithCommand && !s.tryAllowReentry(req.PID) {
		return newErrorResponse(errConcurrentReentry)
	}
	if len(s.grants) == 0 {
		return forwardToOuterProcess(ctx, req)
	}
	var err error
	switch req.Operation {
	case OpConvert:
		err = s.convertGrant(ctx, req)
	case OpValidate:
		err = s.validateGrants(ctx, req)
	case OpGetLocks:
	case OpGetAllLocks:
		return s.outerLocksResponse(ctx, req)
	default:
		err = fmt.Errorf("%w: unknown operation %q", client.ErrInvalid, req.Operation)
	}
	if err != nil {
		return newErrorResponse(err)
	}
	return s.heldLocksResponse()
}

func forwardToOuterProcess(ctx context.Context, req Request) Response {
	response, err := Call(ctx, req)
	if err != nil {
		return newErrorResponse(err)
	}
	return response
}

func (s *Server) heldLocksResponse() Response {
	all := make([]HeldLock, len(s.grants))
	for i, g := range s.grants {
		all[i] = s.describeGrant(g, g.State())
	}
	return Response{HeldLock: all[0], AdditionalLocks: all[1:]}
}

func (s *Server) describeGrant(g Grant, state client.GrantState) HeldLock {
	return HeldLock{
		Path: g.Path(), Token: state.Token, TokenFloor: state.Floor, Mode: state.Mode.String(),
		Permits: state.Permits, PermitNumbers: s.permitNumbersByPath[g.Path()],
	}
}

// outerLocksResponse returns the locks that this process and the enclosing ones still hold.
func (s *Server) outerLocksResponse(ctx context.Context, req Request) Response {
	own := OuterProcess{Session: s.sessionName, GracePeriod: s.stopGracePeriod, KillDaemons: s.killDaemons}
	for _, g := range s.grants {
		if resp := g.State(); !resp.HeldUntil.IsZero() {
			own.Locks = append(own.Locks, s.describeGrant(g, resp))
		}
	}
	resp := s.heldLocksResponse()
	resp.OuterProcesses = []OuterProcess{own}
	outer, err := Call(ctx, Request{
		Operation: OpGetAllLocks, KillWithCommand: req.KillWithCommand && req.OuterProcessCount > 0, OuterProcessCount: req.OuterProcessCount - 1,
	})
	if errors.Is(err, client.ReasonSecondChild) {
		return newErrorResponse(err)
	}
	if err == nil { // an error means that there is no enclosing process
		resp.OuterProcesses = append(resp.OuterProcesses, outer.OuterProcesses...)
	}
	return resp
}

var errConcurrentReentry = &client.Error{
	Op: "reenter", Err: client.ErrInvalid, Reason: client.ReasonSecondChild,
	Detail: "another --reentrant command is using the outer command's locks: run them one at a time, or without the outer lock",
}

// tryAllowReentry allows the --reentrant command with the given PID to reuse the locks. It returns false if
// another command is already using them.
func (s *Server) tryAllowReentry(pid int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if pid != s.reentrantCommandPID && s.hasReentrantCommandLocked() {
		return false
	}
	s.reentrantCommandPID = pid
	return true
}

// hasReentrantCommandLocked reports whether a --reentrant command is using the locks. The caller must hold s.mu.
func (s *Server) hasReentrantCommandLocked() bool {
	return s.reentrantCommandPID != 0 && s.isCommandProcess(s.reentrantCommandPID, false /* track */)
}

// validateGrants checks this process's grants and any that the command borrowed from enclosing processes.
func (s *Server) validateGrants(ctx context.Context, req Request) (err error) {
	for _, g := range s.grants {
		err = errors.Join(err, g.Validate(ctx))
		req.Paths = slices.DeleteFunc(req.Paths, func(path string) bool { return path == g.Path() })
	}
	if err == nil && len(req.Paths) > 0 {
		if _, outer := Call(ctx, req); !errors.Is(outer, ErrNotUnderLock) && !errors.Is(outer, ErrOtherUser) {
			return outer
		}
	}
	return err
}

func (s *Server) findGrant(path string) (Grant, error) {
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

func (s *Server) convertGrant(ctx context.Context, req Request) error {
	grant, err := s.findGrant(req.Path)
	if err != nil {
		return err
	}
	mode, err := client.ParseMode(req.Mode)
	if err != nil {
		return err
	}
	if !mode.Covers(grant.State().Mode) {
		s.mu.Lock()
		defer s.mu.Unlock()
		if s.hasReentrantCommandLocked() {
			return fmt.Errorf("%w: cannot downgrade %s while a --reentrant command is using it", client.ErrInvalid, grant.Path())
		}
	}
	var options []client.LockOption
	if req.MaxWaitNanos != nil {
		options = append(options, client.WithWait(time.Duration(*req.MaxWaitNanos)))
	}
	return grant.Convert(ctx, mode, options...)
}
