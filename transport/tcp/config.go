package tcp

import (
	"fmt"
	"time"
)

// Config configures connections. The two ends may use different values.
type Config struct {
	// KeepAlive is how long to wait without receiving data before sending a ping. It must be between 1
	// ms and half of IdleTimeout.
	KeepAlive time.Duration
	// IdleTimeout is how long to wait without receiving data before dropping the connection. Both timers
	// are checked every KeepAlive/2, so they may fire late by that much.
	IdleTimeout time.Duration
	// HandshakeTimeout applies to both incoming and outgoing handshakes. It must be positive. While few
	// sockets are unauthenticated, an incoming handshake may take up to authn.SlowClientTimeout.
	HandshakeTimeout time.Duration
	// StreamWindow is the initial per-stream receive window for data from nodes, in bytes. If the sender
	// fills the window, it grows up to MaxStreamWindow (at most 1 GiB). Client windows start smaller and
	// grow up to StreamWindow.
	StreamWindow, MaxStreamWindow int
	// MaxStreams is how many streams the peer may have open on a connection. It must be positive.
	MaxStreams int
	// Backlog is how many connections may wait to be accepted. It must be positive.
	Backlog int
	// MaxSockets limits incoming sockets and must be at least 2. A single host may use just under half
	// of them. At the limit, unauthenticated sockets are evicted.
	MaxSockets int
	// Proxies lists the proxies that are trusted to report client addresses in a PROXY header.
	Proxies TrustedProxies
}

// DefaultConfig returns a Config that detects a half-open connection within five seconds.
func DefaultConfig() Config {
	return Config{
		KeepAlive:        2 * time.Second,
		IdleTimeout:      4 * time.Second,
		HandshakeTimeout: 3 * time.Second,
		StreamWindow:     256 << 10,
		MaxStreamWindow:  4 << 20,
		MaxStreams:       16 << 10,
		Backlog:          1 << 10,
		MaxSockets:       128 << 10,
	}
}

// Validate returns an error for the first invalid field.
func (c Config) Validate() error {
	switch {
	case c.KeepAlive < time.Millisecond || c.KeepAlive > c.IdleTimeout/2:
		return fmt.Errorf("tcp: KeepAlive is %v, must be between 1ms and half of IdleTimeout (%v)", c.KeepAlive, c.IdleTimeout)
	case c.HandshakeTimeout <= 0:
		return fmt.Errorf("tcp: HandshakeTimeout is %v, must be positive", c.HandshakeTimeout)
	case c.StreamWindow < 1:
		return fmt.Errorf("tcp: StreamWindow is %d, must be positive", c.StreamWindow)
	case c.MaxStreamWindow < c.StreamWindow || c.MaxStreamWindow > maxFlowCredit:
		return fmt.Errorf("tcp: MaxStreamWindow is %d, must be between %d and %d", c.MaxStreamWindow, c.StreamWindow, maxFlowCredit)
	case c.MaxStreams < 1 || c.MaxStreams > maxFlowCredit:
		return fmt.Errorf("tcp: MaxStreams is %d, must be between 1 and %d", c.MaxStreams, maxFlowCredit)
	case c.Backlog < 1:
		return fmt.Errorf("tcp: Backlog is %d, must be positive", c.Backlog)
	case c.MaxSockets < 2:
		return fmt.Errorf("tcp: MaxSockets is %d, must be at least 2", c.MaxSockets)
	}
	return nil
}

func (c Config) idleCheckInterval() time.Duration { return c.KeepAlive / 2 }
