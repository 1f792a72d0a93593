package quic

import (
	"fmt"
	"time"

	quicgo "github.com/quic-go/quic-go"
)

// ALPNProtocol is the application protocol that TLS negotiates. Its version changes only when the
// framing of streams changes.
const ALPNProtocol = "lockstep/1"

// Config configures connections. The two ends may use different values.
type Config struct {
	// KeepAlive is how often an idle connection sends a packet. It must be positive, and at most
	// half of IdleTimeout.
	KeepAlive time.Duration
	// IdleTimeout is how long the connection may go without receiving a packet. The lower of the two
	// sides' values applies. It must be at least 100 ms.
	IdleTimeout time.Duration
	// HandshakeTimeout applies separately to each address that Dial tries. It must be positive.
	HandshakeTimeout time.Duration
	// StreamWindow is the initial per-stream receive window in bytes. It grows up to MaxStreamWindow if
	// the reader keeps up. Incoming connections start with a smaller window; see connToStreamWindowRatio.
	StreamWindow, MaxStreamWindow int
	// ConnectionWindow is the fixed receive window shared by all streams, in bytes. If slow readers fill it, every
	// stream stalls, so it should be at least StreamWindow times the expected number of slow readers.
	ConnectionWindow int
	// InitialIncomingWindow is the initial connection window for incoming connections. A smaller window is used
	// if many connections are open. The window grows up to ConnectionWindow if the reader keeps up.
	InitialIncomingWindow int
	// MaxStreams is how many streams the peer may have open on a connection. It must be positive.
	MaxStreams int
	// Backlog is how many connections may wait to be accepted. It must be positive.
	Backlog int
	// LocalDialAddr is the local address for dialing in a process that does not listen.
	LocalDialAddr string
}

// DefaultConfig returns a Config that detects a half-open connection within four seconds, and
// supports a hundred streams on a connection even if none of them is read.
func DefaultConfig() Config {
	return Config{
		KeepAlive:             time.Second,
		IdleTimeout:           4 * time.Second,
		HandshakeTimeout:      3 * time.Second,
		StreamWindow:          256 << 10,
		MaxStreamWindow:       4 << 20,
		ConnectionWindow:      256 << 20,
		InitialIncomingWindow: 1 << 20,
		MaxStreams:            16 << 10,
		Backlog:               1 << 10,
		LocalDialAddr:         ":0",
	}
}

// minIdleTimeout is the shortest allowed idle timeout. It is long enough that scheduling delays do not
// cause timeouts.
const minIdleTimeout = 100 * time.Millisecond

// Validate returns an error for the first invalid field.
func (c Config) Validate() error {
	for _, field := range []struct {
		name           string
		value, minimum int64
	}{
		{"KeepAlive", int64(c.KeepAlive), 1},
		{"IdleTimeout", int64(c.IdleTimeout), int64(minIdleTimeout)},
		{"HandshakeTimeout", int64(c.HandshakeTimeout), 1},
		{"StreamWindow", int64(c.StreamWindow), 1},
		{"MaxStreamWindow", int64(c.MaxStreamWindow), int64(c.StreamWindow)},
		{"ConnectionWindow", int64(c.ConnectionWindow), int64(c.MaxStreamWindow)},
		{"InitialIncomingWindow", int64(c.InitialIncomingWindow), minInitialWindow},
		{"MaxStreams", int64(c.MaxStreams), 1},
		{"Backlog", int64(c.Backlog), 1},
	} {
		if field.value < field.minimum {
			return fmt.Errorf("quic: %s is %d, must be at least %d", field.name, field.value, field.minimum)
		}
	}
	if c.KeepAlive > c.IdleTimeout/2 {
		return fmt.Errorf("quic: KeepAlive is %v, must be at most half of IdleTimeout (%v)", c.KeepAlive, c.IdleTimeout)
	}
	return nil
}

// packetSize is the UDP payload that fits into the minimum IPv6 MTU of 1280 bytes.
const packetSize = 1232

// toQUICConfig returns the configuration for quic-go. The packet size is fixed because quic-go never lowers
// its path MTU estimate, so large writes would stall if the MTU dropped.
func (c Config) toQUICConfig() *quicgo.Config {
	return &quicgo.Config{
		InitialPacketSize:              packetSize,
		DisablePathMTUDiscovery:        true,
		HandshakeIdleTimeout:           c.HandshakeTimeout,
		MaxIdleTimeout:                 c.IdleTimeout,
		KeepAlivePeriod:                c.KeepAlive,
		InitialStreamReceiveWindow:     uint64(c.StreamWindow),
		MaxStreamReceiveWindow:         uint64(c.MaxStreamWindow),
		InitialConnectionReceiveWindow: uint64(c.ConnectionWindow),
		MaxConnectionReceiveWindow:     uint64(c.ConnectionWindow),
		MaxIncomingStreams:             int64(c.MaxStreams),
		MaxIncomingUniStreams:          1, // the server sends its greeting on a unidirectional stream
	}
}
