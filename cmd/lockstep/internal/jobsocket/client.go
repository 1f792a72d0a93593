package jobsocket

import (
	"bufio"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"lockstep/client"
	"lockstep/cmd/lockstep/internal/guard"
)

// Operation is an action that a command can request.
type Operation string

const (
	// OpConvert changes the mode of a grant. It uses Path, Mode and Wait.
	OpConvert Operation = "convert"
	// OpValidate confirms with the cluster that the grants are still held.
	OpValidate Operation = "validate"
	// OpGetLocks returns the locally cached state of the grants without contacting the cluster.
	OpGetLocks Operation = "show"
	// OpGetAllLocks is like OpGetLocks, but also returns the locks held by enclosing lockstep processes.
	OpGetAllLocks Operation = "above"
)

// Request is sent to the socket as a single line of JSON.
type Request struct {
	Operation Operation `json:"operation"`
	// Path is the lock path. It may be empty if the command holds a single lock.
	Path string `json:"path,omitempty"`
	Mode string `json:"mode,omitempty"`
	// MaxWaitNanos is nil for no limit.
	MaxWaitNanos *int64 `json:"wait_ns,omitempty"`
	// PID is the caller's process ID. It is used only on systems without SO_PEERCRED.
	PID int `json:"pid,omitempty"`
	// KillWithCommand is set if the caller relies on the locks, and must therefore be killed with the command.
	KillWithCommand bool `json:"kill_with_command,omitempty"`
	// OuterProcessCount is the number of enclosing lockstep processes to which KillWithCommand also
	// applies.
	OuterProcessCount int `json:"outer_process_count,omitempty"`
	// Paths lists the locks that the command requested. If the receiving process does not hold all of
	// them, it forwards OpValidate to its enclosing lockstep process.
	Paths []string `json:"paths,omitempty"`
}

// OuterProcess describes an enclosing lockstep process.
type OuterProcess struct {
	// Session identifies the session that holds the locks, formatted as cluster:epoch:id.
	Session string     `json:"session"`
	Locks   []HeldLock `json:"locks"`
	// GracePeriod is the longest time that the process's command has to exit after SIGTERM.
	GracePeriod time.Duration `json:"grace_ns"`
	// KillDaemons is the value of the process's --kill-daemons flag.
	KillDaemons bool `json:"kill_daemons,omitempty"`
}

// HeldLock is the state of a held lock.
type HeldLock struct {
	Path       string       `json:"path"`
	Token      client.Token `json:"token"`
	TokenFloor client.Token `json:"floor"`
	Mode       string       `json:"mode"`
	// Permits is the number of semaphore permits held.
	Permits uint32 `json:"permits,omitempty"`
	// PermitNumbers lists the permit numbers in the same format as LOCKSTEP_PERMIT.
	PermitNumbers string `json:"permit_numbers,omitempty"`
}

// EnvVarSuffix returns the environment variable suffix for the lock at index i: "" for the first
// lock, "_2" for the second, and so on.
func EnvVarSuffix(i int) string {
	if i == 0 {
		return ""
	}
	return "_" + strconv.Itoa(i+1)
}

// Response holds either the lock state or an error. It is sent as a single line of JSON.
type Response struct {
	HeldLock
	// AdditionalLocks lists any additional locks, in command-line order.
	AdditionalLocks []HeldLock `json:"additional_locks,omitempty"`
	// OuterProcesses lists the enclosing lockstep processes, innermost first.
	OuterProcesses []OuterProcess `json:"outer_processes,omitempty"`
	// Error is the error message, ErrorKind is its 1-based index in sentinelErrors, and Reason is
	// optional.
	Error     string        `json:"error,omitempty"`
	ErrorKind int           `json:"kind,omitempty"`
	Reason    client.Reason `json:"reason,omitempty"`
}

// sentinelErrors are preserved across the socket, so that callers can use errors.Is.
var sentinelErrors = []error{
	client.ErrHeld, client.ErrTimeout, client.ErrLost, client.ErrInvalid, client.ErrNotPermitted,
	client.ErrSessionExpired, client.ErrOutcomeUnknown, client.ErrUnavailable, errCallerOutsideCommand,
}

func newErrorResponse(err error) Response {
	resp := Response{Error: err.Error()}
	errors.As(err, &resp.Reason)
	resp.ErrorKind = 1 + slices.IndexFunc(sentinelErrors, func(kind error) bool { return errors.Is(err, kind) })
	return resp
}

// ErrNotUnderLock is returned if this process is not running under `lockstep lock`.
var ErrNotUnderLock = errors.New("this can only be called from a command run by `lockstep lock`")

// ErrOtherUser is returned if the enclosing lockstep process belongs to a different user.
var ErrOtherUser = errors.New("cannot connect to the enclosing `lockstep lock` because it is running as another user")

// errCallerOutsideCommand is returned to callers that are not part of the command. These are typically daemons
// that inherited its environment.
var errCallerOutsideCommand = fmt.Errorf("%w: daemons do not inherit locks from the command that started them", ErrNotUnderLock)

// remoteError is an error received over the socket, reconstructed so that errors.Is works.
type remoteError struct {
	message     string
	wrappedErrs []error
}

func (e *remoteError) Error() string   { return e.message }
func (e *remoteError) Unwrap() []error { return e.wrappedErrs }

// Call sends a request to the enclosing lockstep process. It returns ErrNotUnderLock if there is none.
// Failed operations return the same errors as package client.
func Call(ctx context.Context, req Request) (Response, error) {
	socket, set := os.LookupEnv(PathEnvVar)
	if !set { // the variable may have been removed by sudo or env -i
		if dir := guard.EnclosingScratchDir(); dir != "" {
			socket = filepath.Join(dir, socketFileName)
		}
	}
	if socket == "" {
		return Response{}, ErrNotUnderLock
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if errors.Is(err, fs.ErrPermission) {
		return Response{}, ErrOtherUser
	}
	if err != nil {
		return Response{}, fmt.Errorf("%w: %w", ErrNotUnderLock, err)
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	req.PID = os.Getpid()
	if err := json.NewEncoder(conn).Encode(req); err != nil {
		return Response{}, fmt.Errorf("failed to contact the enclosing lockstep process: %w", err)
	}
	reply, err := bufio.NewReader(io.LimitReader(conn, maxMessageBytes)).ReadBytes('\n')
	if ctx.Err() != nil {
		return Response{}, context.Cause(ctx)
	}
	var resp Response
	if err == nil {
		err = json.Unmarshal(reply, &resp)
	}
	switch {
	case err != nil:
		return Response{}, fmt.Errorf("no response from the enclosing lockstep process: %w", err)
	case resp.ErrorKind > 0 && resp.ErrorKind <= len(sentinelErrors):
		return resp, &remoteError{resp.Error, []error{sentinelErrors[resp.ErrorKind-1], resp.Reason}}
	case resp.Error != "":
		return resp, errors.New(resp.Error)
	}
	return resp, nil
}
