package tcp

import (
	"fmt"
	"time"
)

// Config configures connections. The two ends may use different values.
type Config struct {
	// KeepAlive is how long a peer may be silent before it is pinged. It must be at least a millisecond, and at most half
	// of IdleTimeout.
	KeepAlive time.Duration
	// IdleTimeout is how long a peer may be silent before the connection is lost. Silence is counted in steps of half of KeepAlive,
	// so both may take a step longer.
	IdleTimeout time.Duration
	// HandshakeTimeout bounds a handshake on both sides. It must be positive.
	HandshakeTimeout time.Duration
	// StreamWindow is the initial limit for unread data that a node sends on a stream, in bytes. It grows up to
	// MaxStreamWindow, at most 1 GiB, if it holds the writer up. The window of a client begins smaller, and grows up to StreamWindow.
	StreamWindow, MaxStreamWindow int
	// MaxStreams is how many streams the peer may have open on a connection. It must be positive.
	MaxStreams int
	// Backlog is how many connections may wait to be accepted. It must be positive.
	Backlog int
	// MaxSockets is how many sockets that others have dialed may be open, at least 2. The clients of one host may have nearly half
	// of them. Sockets of peers that have not authenticated give way to new ones.
	MaxSockets int
	// Proxies are the trusted proxies.
	Proxies Proxies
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

// Validate returns an error that names the first field that is out of range.
func (c Config) Validate() error {
	switch {
	case c.KeepAlive < time.Millisecond || c.KeepAlive > c.IdleTimeout/2:
		return fmt.Errorf("tcp: KeepAlive is %v, must be from 1ms to half of IdleTimeout, %v", c.KeepAlive, c.IdleTimeout)
	case c.HandshakeTimeout <= 0:
		return fmt.Errorf("tcp: HandshakeTimeout is %v, must be positive", c.HandshakeTimeout)
	case c.StreamWindow < 1:
		return fmt.Errorf("tcp: StreamWindow is %d, must be positive", c.StreamWindow)
	case c.MaxStreamWindow < c.StreamWindow || c.MaxStreamWindow > maxCredit:
		return fmt.Errorf("tcp: MaxStreamWindow is %d, must be from %d to %d", c.MaxStreamWindow, c.StreamWindow, maxCredit)
	case c.MaxStreams < 1 || c.MaxStreams > maxCredit:
		return fmt.Errorf("tcp: MaxStreams is %d, must be from 1 to %d", c.MaxStreams, maxCredit)
	case c.Backlog < 1:
		return fmt.Errorf("tcp: Backlog is %d, must be positive", c.Backlog)
	case c.MaxSockets < 2:
		return fmt.Errorf("tcp: MaxSockets is %d, must be at least 2", c.MaxSockets)
	}
	return nil
}

// step is the unit in which silence is counted.
func (c Config) step() time.Duration { return c.KeepAlive / 2 }
