package transport

import (
	"errors"
	"fmt"
)

var (
	// ErrClosed is returned after a listener, connection or frame writer has been closed by either side.
	// For connections, use errors.As with *CloseError to get the reason.
	ErrClosed = errors.New("transport: closed")
	// ErrConnLost is returned after a connection fails because the peer timed out, restarted or violated the
	// protocol. Data already written may or may not have been delivered.
	ErrConnLost = errors.New("transport: connection lost")
	// ErrStreamReset is returned by reads and writes on a stream that either side reset.
	ErrStreamReset = errors.New("transport: stream reset")
	// ErrUnreachable is returned by Dial if there is no response from the address.
	ErrUnreachable = errors.New("transport: unreachable")
	// ErrNotTLS accompanies ErrUnreachable if the address responded in another protocol, such as plain HTTP.
	ErrNotTLS = errors.New("the server does not use TLS, so this may be an admin or web UI port; use the node's client port (default 7411)")
	// ErrRejected is returned by Dial if either side rejected the handshake, for example because of an
	// untrusted certificate or a protocol mismatch. Retrying is unlikely to help.
	ErrRejected = errors.New("transport: rejected")
	// ErrBusy is returned by Dial if the peer is overloaded with new connections or shutting down. Retry
	// later or dial another peer.
	ErrBusy = errors.New("transport: busy")
	// ErrInvalidAddress is returned by Listen and Dial for an address that the network cannot parse.
	ErrInvalidAddress = errors.New("transport: invalid address")
	// ErrAddressInUse is returned by Listen if another listener uses the address.
	ErrAddressInUse = errors.New("transport: address in use")
	// ErrFrameTooLarge is returned when a frame exceeds the reader's limit. The error is permanent,
	// because the rest of the stream cannot be trusted.
	ErrFrameTooLarge = errors.New("transport: frame too large")
	// ErrMalformed is returned by ReadMessage and DecodeMessage for a frame that is
	// not a message of the expected type.
	ErrMalformed = errors.New("transport: malformed message")
	// ErrQueueFull is returned by the Try methods of FrameWriter if the queue of pending bytes is full.
	ErrQueueFull = errors.New("transport: write queue full")
)

// CloseError reports that one side closed a connection on purpose. It wraps ErrClosed.
type CloseError struct {
	// Reason is the reason that the closing side gave. It may be empty.
	Reason string
	// Remote is true when the peer closed the connection.
	Remote bool
}

// Error implements error.
func (e *CloseError) Error() string {
	side := "locally"
	if e.Remote {
		side = "by the peer"
	}
	if e.Reason == "" {
		return fmt.Sprintf("%v %s", ErrClosed, side)
	}
	return fmt.Sprintf("%v %s: %s", ErrClosed, side, e.Reason)
}

// Unwrap makes errors.Is(err, ErrClosed) true.
func (e *CloseError) Unwrap() error { return ErrClosed }
