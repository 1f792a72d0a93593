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

// Verb is an operation that a command can request.
type Verb string

const (
	// Convert changes the mode of a grant. It uses Path, Mode and Wait.
	Convert Verb = "convert"
	// Validate confirms with the cluster that the grants are still held.
	Validate Verb = "validate"
	// Show returns the locally cached state of the grants without contacting the cluster.
	Show Verb = "show"
	// Above is like Show, but also returns the locks held by enclosing lockstep processes.
	Above Verb = "above"
)

// Request is sent to the socket as a single line of JSON.
type Request struct {
	Verb Verb `json:"verb"`
	// Path is the lock path. It may be empty if the command holds a single lock.
	Path string `json:"path,omitempty"`
	Mode string `json:"mode,omitempty"`
	// Wait is the maximum wait in nanoseconds, or nil for no limit.
	Wait *int64 `json:"wait_ns,omitempty"`
	// PID is the caller's process ID. It is used only on systems without SO_PEERCRED.
	PID int `json:"pid,omitempty"`
	// KillWithCommand is set if the caller relies on the locks, and must therefore be killed with the command.
	KillWithCommand bool `json:"kill_with_command,omitempty"`
	// EnclosingCount is the number of enclosing lockstep processes to which Keep also applies.
	EnclosingCount int `json:"enclosing_count,omitempty"`
	// Paths lists the locks that the command requested. If the receiving process does not hold all of
	// them, it forwards a Validate request to its enclosing lockstep process.
	Paths []string `json:"paths,omitempty"`
}

// Outer describes an enclosing lockstep process.
type Outer struct {
	// Session identifies the session that holds the locks, formatted as cluster:epoch:id.
	Session string     `json:"session"`
	Locks   []HeldLock `json:"locks"`
	// Grace is the longest time that the process's command has to exit after SIGTERM.
	Grace time.Duration `json:"grace_ns"`
}

// HeldLock is the state of a held lock.
type HeldLock struct {
	Path  string       `json:"path"`
	Token client.Token `json:"token"`
	Floor client.Token `json:"floor"`
	Mode  string       `json:"mode"`
	// Permits is the number of semaphore permits held.
	Permits uint32 `json:"permits,omitempty"`
	// PermitNumbers lists the permit numbers in the same format as LOCKSTEP_PERMIT.
	PermitNumbers string `json:"permit_numbers,omitempty"`
}

// VariableSuffix returns the environment variable suffix for the lock at index i: "" for the first
// lock, "_2" for the second, and so on.
func VariableSuffix(i int) string {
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
	// Enclosing lists the enclosing lockstep processes, innermost first.
	Enclosing []Outer `json:"enclosing,omitempty"`
	// Error is the error message, Kind is its 1-based index in kinds, and Reason is its reason code, if any.
	Error  string        `json:"error,omitempty"`
	Kind   int           `json:"kind,omitempty"`
	Reason client.Reason `json:"reason,omitempty"`
}

// kinds lists the sentinel errors that are preserved across the socket, so that callers can use errors.Is.
var kinds = []error{
	client.ErrHeld, client.ErrTimeout, client.ErrLost, client.ErrInvalid, client.ErrNotPermitted,
	client.ErrSessionExpired, client.ErrOutcomeUnknown, client.ErrUnavailable, errNotInCommand,
}

func failed(err error) Response {
	a := Response{Error: err.Error()}
	errors.As(err, &a.Reason)
	a.Kind = 1 + slices.IndexFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
	return a
}

// ErrNoLock is returned if this process is not running under `lockstep lock`.
var ErrNoLock = errors.New("this can only be called from a command run by `lockstep lock`")

// ErrOtherUser is returned if the enclosing lockstep process belongs to a different user.
var ErrOtherUser = errors.New("cannot connect to the enclosing `lockstep lock` because it is running as another user")

// errNotInCommand is returned to callers that are not part of the command. These are typically daemons
// that inherited its environment.
var errNotInCommand = fmt.Errorf("%w: daemons do not inherit locks from the command that started them", ErrNoLock)

// remoteError is an error received over the socket, reconstructed so that errors.Is works.
type remoteError struct {
	message string
	is      []error
}

func (e *remoteError) Error() string   { return e.message }
func (e *remoteError) Unwrap() []error { return e.is }

// Call sends a request to the enclosing lockstep process. It returns ErrNoLock if there is none.
// Failed operations return the same errors as package client.
func Call(ctx context.Context, q Request) (Response, error) {
	socket, set := os.LookupEnv(Variable)
	if !set { // the variable may have been removed by sudo or env -i
		if dir := guard.Scratch(); dir != "" {
			socket = filepath.Join(dir, name)
		}
	}
	if socket == "" {
		return Response{}, ErrNoLock
	}
	conn, err := new(net.Dialer).DialContext(ctx, "unix", socket)
	if errors.Is(err, fs.ErrPermission) {
		return Response{}, ErrOtherUser
	}
	if err != nil {
		return Response{}, fmt.Errorf("%w: %w", ErrNoLock, err)
	}
	defer conn.Close()
	stop := context.AfterFunc(ctx, func() { _ = conn.Close() })
	defer stop()
	q.PID = os.Getpid()
	if err := json.NewEncoder(conn).Encode(q); err != nil {
		return Response{}, fmt.Errorf("failed to contact the enclosing lockstep process: %w", err)
	}
	reply, err := bufio.NewReader(io.LimitReader(conn, maxLine)).ReadBytes('\n')
	if ctx.Err() != nil {
		return Response{}, context.Cause(ctx)
	}
	var a Response
	if err == nil {
		err = json.Unmarshal(reply, &a)
	}
	switch {
	case err != nil:
		return Response{}, fmt.Errorf("no response from the enclosing lockstep process: %w", err)
	case a.Kind > 0 && a.Kind <= len(kinds):
		return a, &remoteError{a.Error, []error{kinds[a.Kind-1], a.Reason}}
	case a.Error != "":
		return a, errors.New(a.Error)
	}
	return a, nil
}
