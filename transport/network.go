package transport

import (
	"context"
	"io"
	"time"
)

// Network opens connections between named addresses. Nodes and clients get a Network from their
// caller, so that the same code runs over QUIC or TCP in production and over a simulated network in tests.
// Only the Network interprets an address, which is HOST:PORT.
//
// All methods of Network, Listener, Conn and Stream may be called from any goroutine, except where
// a method says otherwise.
type Network interface {
	// Listen accepts connections at address until the listener is closed. Port 0 selects a free
	// port, and Listener.Addr returns it.
	Listen(address string) (Listener, error)
	// Dial connects to address. It returns when the peer is authenticated or ctx ends. Errors wrap
	// ErrUnreachable, ErrBusy, ErrRejected or the context's error.
	Dial(ctx context.Context, address string) (Conn, error)
}

// Listener accepts connections that peers open.
type Listener interface {
	// Accept returns the next authenticated connection, which the peer may already have abandoned. After Close it returns ErrClosed.
	Accept(ctx context.Context) (Conn, error)
	// Addr returns the address that others can dial.
	Addr() string
	// Close stops accepting and closes every accepted connection.
	Close() error
}

// Conn is an authenticated connection that carries many independent streams. A slow reader on one
// stream does not delay another stream. A lost packet may: only QUIC keeps streams apart then.
// Several slow readers may, too, on the side that has accepted a QUIC connection: its streams share little memory.
type Conn interface {
	// OpenStream opens a stream for a purpose. The peer sees the stream only after the first Write
	// or CloseWrite. OpenStream blocks while the number of streams is at the peer's limit.
	OpenStream(ctx context.Context, purpose Purpose) (Stream, error)
	// AcceptStream returns the next stream that the peer opened.
	AcceptStream(ctx context.Context) (Stream, error)
	// Peer returns the identity of the other end.
	Peer() Peer
	// Context returns a context that ends with the connection. context.Cause then returns an error
	// that wraps ErrClosed if either side closed the connection, or ErrLost if the peer was silent
	// for the idle timeout or violated the protocol.
	Context() context.Context
	// Close closes the connection and all its streams. The peer receives reason, truncated to
	// MaxCloseReason bytes. Data that the peer has not read by then is lost. To be sure that the
	// peer has read everything, call CloseWrite and wait for the peer's end of stream.
	Close(reason string) error
}

// Stream is an ordered, reliable, flow-controlled stream of bytes in both directions. One goroutine
// may read while another one writes. Two goroutines must not call Read at the same time, nor Write
// or CloseWrite.
type Stream interface {
	io.Reader
	io.Writer
	// Purpose returns the purpose that the opener gave the stream.
	Purpose() Purpose
	// CloseWrite ends the write side. The peer reads all written data, then io.EOF.
	CloseWrite() error
	// Reset abandons both directions immediately. Pending and later reads and writes on both sides
	// fail with an error that wraps ErrReset. If a direction's end had already arrived through
	// CloseWrite, the peer can still read that direction.
	//
	// A stream counts towards the peer's limit until both directions are over. A direction is over
	// when it was ended and read to the end, or when it was reset and a Read on the other side has
	// returned the reset.
	Reset()
	// SetReadDeadline and SetWriteDeadline bound pending and future calls by a time on the
	// process's monotonic clock. The zero time means no deadline. A call that exceeds its deadline
	// fails with an error that wraps os.ErrDeadlineExceeded.
	SetReadDeadline(t time.Time) error
	SetWriteDeadline(t time.Time) error
}

// Purpose identifies what a stream carries. It is sent as the first byte of the stream.
type Purpose uint8

const (
	// PurposeRaft carries Raft's own RPCs between nodes, except snapshots.
	PurposeRaft Purpose = 1
	// PurposeHeartbeat carries session heartbeats of clients, and quorum checks between nodes.
	// These messages are small and urgent, and never wait behind others.
	PurposeHeartbeat Purpose = 2
	// PurposeOps carries requests, responses and a session's own events.
	PurposeOps Purpose = 3
	// PurposeBulk carries large transfers: snapshots and listings.
	PurposeBulk Purpose = 4
	// PurposeWatch carries all watches of a connection.
	PurposeWatch Purpose = 5
)

// Peer is the authenticated identity at the other end of a connection.
type Peer struct {
	// Principal is the name in the peer's certificate, such as "operator" or "node/n1". It is never
	// empty.
	Principal string
	// Node is the node ID if the certificate names a cluster node, or "".
	Node string
	// Address is the source address of the peer's packets. It is for logs, and for the limits of passwords.
	Address string
	// Transport is QUIC or TCP. It is for logs only.
	Transport Name
	// Serial is the serial number of the peer's certificate in hexadecimal digits, and Issued the time at
	// which it was issued. Both are zero in networks without certificates. A peer that has shown a password has
	// "password:" and its ID, and the time at which the password was issued.
	Serial string
	Issued time.Time
	// Expires is when the first certificate in either side's chain expires. The other side then closes
	// the connection. It is zero for passwords, and in networks without certificates.
	Expires time.Time
}

// Prefetcher is a Network that looks up names before they are dialed, so that a failover does not depend on the DNS.
type Prefetcher interface {
	// Prefetch replaces the addresses that may be dialed later. It does not block.
	Prefetch(addresses []string)
}
