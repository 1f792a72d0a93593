package transport

import (
	"context"
	"io"
	"time"
)

// Network dials and listens on HOST:PORT addresses. It is injected into nodes and clients, so that the
// same code runs on real and simulated networks.
//
// Unless noted otherwise, Network, Listener, Conn and Stream are safe for concurrent use.
type Network interface {
	// Listen accepts connections at address until the listener is closed. Port 0 selects a free
	// port, and Listener.Addr returns it.
	Listen(address string) (Listener, error)
	// Dial connects to address and blocks until the peer is authenticated or ctx is done. Errors wrap
	// ErrUnreachable, ErrBusy, ErrRejected or the context's error.
	Dial(ctx context.Context, address string) (Conn, error)
}

// Listener accepts incoming connections.
type Listener interface {
	// Accept returns the next authenticated connection, which the peer may already have abandoned. After Close it returns ErrClosed.
	Accept(ctx context.Context) (Conn, error)
	// Addr returns the address that others can dial.
	Addr() string
	// Close stops accepting and closes every accepted connection.
	Close() error
}

// Conn is an authenticated connection that multiplexes independent streams. A slow reader on one
// stream does not block the others. However, packet loss stalls all streams on TCP, and several slow
// readers can exhaust the small shared window on the server side of a QUIC connection.
type Conn interface {
	// OpenStream opens a stream with the given purpose. The peer sees the stream only after the first
	// Write or CloseWrite. OpenStream blocks if the peer's stream limit has been reached.
	OpenStream(ctx context.Context, purpose StreamPurpose) (Stream, error)
	// AcceptStream returns the next stream that the peer opened.
	AcceptStream(ctx context.Context) (Stream, error)
	// Peer returns the identity of the other end.
	Peer() Peer
	// Context returns a context that is canceled when the connection closes. Its cause wraps ErrClosed
	// if either side called Close, or ErrConnLost after an idle timeout or protocol violation.
	Context() context.Context
	// Close closes the connection and all its streams. The peer receives reason, truncated to
	// MaxCloseReasonSize bytes. Data that the peer has not read by then is lost. To be sure that the
	// peer has read everything, call CloseWrite and wait for the peer's end of stream.
	Close(reason string) error
}

// Stream is a reliable, ordered, bidirectional byte stream with flow control. It supports one reader
// and one writer at a time. CloseWrite must not be called concurrently with Write.
type Stream interface {
	io.Reader
	io.Writer
	// Purpose returns the purpose passed to OpenStream.
	Purpose() StreamPurpose
	// CloseWrite closes the write side. The peer reads the remaining data and then io.EOF.
	CloseWrite() error
	// Reset aborts the stream in both directions. Pending and future reads and writes on both sides fail
	// with ErrStreamReset. The peer can still read data whose CloseWrite it has already received.
	//
	// A stream counts toward the peer's limit until both directions are finished, meaning that the
	// reader has seen either io.EOF or the reset.
	Reset()
	// SetReadDeadline and SetWriteDeadline set a deadline on the monotonic clock for pending and future calls. The
	// zero time clears it. Calls that time out return an error wrapping os.ErrDeadlineExceeded.
	SetReadDeadline(t time.Time) error
	SetWriteDeadline(t time.Time) error
}

// StreamPurpose identifies what a stream carries. It is sent as the first byte of the stream.
type StreamPurpose uint8

const (
	// PurposeRaft carries Raft's own RPCs between nodes, except snapshots.
	PurposeRaft StreamPurpose = 1
	// PurposeHeartbeat carries session heartbeats and quorum checks. These messages are small and
	// latency-sensitive, so they never queue behind other traffic.
	PurposeHeartbeat StreamPurpose = 2
	// PurposeOps carries requests, responses and a session's own events.
	PurposeOps StreamPurpose = 3
	// PurposeBulk carries large transfers, such as snapshots and the results of list requests.
	PurposeBulk StreamPurpose = 4
	// PurposeWatch carries all of a connection's watches.
	PurposeWatch StreamPurpose = 5
)

// Peer is the authenticated identity at the other end of a connection.
type Peer struct {
	// Principal is the name in the peer's certificate, such as "operator" or "node/n1". It is never
	// empty.
	Principal string
	// Node is the node ID if the certificate names a cluster node, or "".
	Node string
	// Address is the peer's remote address. It is used for logging and for limiting password attempts.
	Address string
	// Transport is the transport in use, QUIC or TCP.
	Transport Name
	// Credential identifies the certificate or password that the peer used: a hex serial number, or
	// "password:" followed by the password ID. IssuedAt is when it was issued. Both are zero on
	// networks without certificates.
	Credential string
	IssuedAt   time.Time
	// ExpiresAt is the earliest expiry time in either side's certificate chain, at which point the
	// connection is closed. It is zero for passwords and on networks without certificates.
	ExpiresAt time.Time
}

// DNSPrefetcher is a Network that resolves names ahead of time, so that failover does not depend on DNS.
type DNSPrefetcher interface {
	// Prefetch sets the addresses whose host names are periodically resolved in the background. It does not block.
	Prefetch(addresses []string)
}
