package peers

import (
	"errors"
	"fmt"

	lockstepv1 "lockstep/api/lockstep/v1"
)

var (
	// ErrUnknownNode is returned by OpenStream for a node that is not a member.
	ErrUnknownNode = errors.New("peers: unknown node")
	// ErrNotConnected is returned by OpenStream immediately if the last attempt to connect failed and the
	// next one has not begun. It wraps the cause.
	ErrNotConnected = errors.New("peers: not connected")
	// ErrClosed is returned by every call on a closed Manager.
	ErrClosed = errors.New("peers: closed")
	// ErrWrongNode is returned when a dial reaches a different node than expected.
	ErrWrongNode = errors.New("peers: address belongs to a different node")
)

// RejectedError reports that the other node rejected a stream.
type RejectedError struct {
	Node    string
	Problem *lockstepv1.Problem
}

// Error implements error.
func (e *RejectedError) Error() string {
	return fmt.Sprintf("peers: node %s rejected the stream: %s: %s", e.Node, e.Problem.GetCode(), e.Problem.GetDetail())
}
