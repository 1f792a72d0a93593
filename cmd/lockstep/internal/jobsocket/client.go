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
	// Validate checks with the service that the grants are still held.
	Validate Verb = "validate"
	// Show returns the state of the grants as the lockstep process knows it, without asking the
	// service.
	Show Verb = "show"
	// Above returns the same for this lockstep process and all enclosing ones.
	Above Verb = "above"
)

// Request is a request, sent as one line to the socket.
type Request struct {
	Do Verb `json:"do"`
	// Path of the lock; may be empty if the command runs under a single lock.
	Path string `json:"path,omitempty"`
	Mode string `json:"mode,omitempty"`
	// Wait bounds the waiting time in nanoseconds; nil: no bound.
	Wait *int64 `json:"wait_ns,omitempty"`
	// PID is the caller's process ID. It is used only on systems without SO_PEERCRED.
	PID int `json:"pid,omitempty"`
	// Keep is set if the caller relies on the locks, and must therefore be killed with the command.
	Keep bool `json:"keep,omitempty"`
	// Outers is the number of enclosing lockstep processes to which Keep also applies.
	Outers int `json:"outers,omitempty"`
	// Paths names the locks that the command has asked for. Validate is forwarded for those that an enclosing process holds.
	Paths []string `json:"paths,omitempty"`
}

// Outer is a lockstep process that a command runs under.
type Outer struct {
	// Session names the session that holds the locks, as the lockstep process does.
	Session string     `json:"session"`
	Locks   []HeldLock `json:"locks"`
	// Yield is the time that its command gets to stop.
	Yield time.Duration `json:"yield_ns"`
}

// HeldLock is the state of a held lock.
type HeldLock struct {
	Path  string       `json:"path"`
	Token client.Token `json:"token"`
	Floor client.Token `json:"floor"`
	Mode  string       `json:"mode"`
	// Permits is the number of permits held of a counting lock.
	Permits uint32 `json:"permits,omitempty"`
	// Numbers has the numbers of the permits, as LOCKSTEP_PERMIT does.
	Numbers string `json:"numbers,omitempty"`
}

// VariableSuffix returns the suffix of the variable names for the i-th lock of a command, counted from 0:
// nothing for the first, _2 for the second.
func VariableSuffix(i int) string {
	if i == 0 {
		return ""
	}
	return "_" + strconv.Itoa(i+1)
}

// Response is the response, sent as one line: the state of the lock, or an error.
type Response struct {
	HeldLock
	// And has the other locks, in the order of the command line.
	And []HeldLock `json:"and,omitempty"`
	// Above has the response to Above, the innermost lockstep process first.
	Above []Outer `json:"above,omitempty"`
	// Error is the message. Kind is the position of its error in kinds, counted from 1, and Reason is
	// the reason that the error gives, if any.
	Error  string        `json:"error,omitempty"`
	Kind   int           `json:"kind,omitempty"`
	Reason client.Reason `json:"reason,omitempty"`
}

// kinds lists the errors that callers distinguish.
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

// ErrNoLock is returned if this process does not belong to the command of a lockstep process that holds a lock.
var ErrNoLock = errors.New("this works only in a command run by `lockstep lock`")

// ErrOtherUser is returned if this process runs as another user than the lockstep process that holds the lock.
var ErrOtherUser = errors.New("the `lockstep lock` that holds the lock runs as another user, and only that user may connect to it")

// errNotInCommand is the response to a process that does not belong to the command. Daemons keep the variables of the command
// that has started them.
var errNotInCommand = fmt.Errorf("%w: a daemon does not run under the lock of the command that has started it", ErrNoLock)

// remoteError is an error from the lockstep process that holds the lock: its message, and what errors.Is
// finds in it.
type remoteError struct {
	message string
	is      []error
}

func (e *remoteError) Error() string   { return e.message }
func (e *remoteError) Unwrap() []error { return e.is }

// Call sends a request to the lockstep process that runs this command. It returns ErrNoLock if there
// is no such process, and otherwise the client's errors.
func Call(ctx context.Context, q Request) (Response, error) {
	socket, set := os.LookupEnv(Variable)
	if !set { // env -i and sudo clear it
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
		return Response{}, fmt.Errorf("send a request to the lockstep process that holds the lock: %w", err)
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
		return Response{}, fmt.Errorf("the lockstep process that holds the lock did not answer: %w", err)
	case a.Kind > 0 && a.Kind <= len(kinds):
		return a, &remoteError{a.Error, []error{kinds[a.Kind-1], a.Reason}}
	case a.Error != "":
		return a, errors.New(a.Error)
	}
	return a, nil
}
