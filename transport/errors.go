package transport

import (
	"errors"
	"fmt"
)

var (
	// ErrClosed is returned by every call on a listener, connection or frame writer that this
	// process or the peer closed on purpose. For connections, errors.As finds a *CloseError with
	// the reason.
	ErrClosed = errors.New("transport: closed")
	// ErrLost is returned by every call on a connection whose peer was silent for the idle timeout,
	// forgot the connection after a restart, or violated the protocol. Written data may or may not
	// have arrived.
	ErrLost = errors.New("transport: connection lost")
	// ErrReset is returned by reads and writes on a stream that either side reset.
	ErrReset = errors.New("transport: stream reset")
	// ErrUnreachable is returned by Dial if nothing answers at the address.
	ErrUnreachable = errors.New("transport: unreachable")
	// ErrRejected is returned by Dial if the peer answered but rejected the connection, or if this
	// side rejected the peer. Reasons are a certificate of another CA and a different protocol.
	// Retrying without a change is unlikely to help.
	ErrRejected = errors.New("transport: rejected")
	// ErrBusy is returned by Dial if the peer cannot accept a connection now, because it is accepting
	// too many others or closing. Retry after a pause, or dial another peer.
	ErrBusy = errors.New("transport: busy")
	// ErrAddress is returned by Listen and Dial for an address that the network cannot parse.
	ErrAddress = errors.New("transport: bad address")
	// ErrAddressInUse is returned by Listen if another listener uses the address.
	ErrAddressInUse = errors.New("transport: address in use")
	// ErrFrameTooLarge is returned by frame readers for a frame above their limit. After that, the
	// reader returns it forever, because the bytes after such a length are not trusted.
	ErrFrameTooLarge = errors.New("transport: frame too large")
	// ErrMalformed is returned by ReadMessage and DecodeMessage for a frame that is
	// not a message of the expected type.
	ErrMalformed = errors.New("transport: malformed message")
	// ErrFull is returned by the Try methods of FrameWriter if the queue of pending bytes is full.
	ErrFull = errors.New("transport: write queue full")
)

// CloseError reports that one side closed a connection on purpose. It wraps ErrClosed.
type CloseError struct {
	// Reason is the reason that the closing side gave. It may be empty.
	Reason string
	// Remote is true when the peer closed the connection.
	Remote bool
}

// Error returns which side closed the connection, and its reason.
func (e *CloseError) Error() string {
	side := "here"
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
