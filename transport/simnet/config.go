package simnet

import (
	"fmt"
	"time"

	"lockstep/transport/tcp"
)

// Config describes the network's behavior without faults.
type Config struct {
	// Latency is how long data takes between any two hosts, unless SetLink changes it. It must not
	// be negative. With 0, data arrives immediately.
	Latency time.Duration
	// SocketBuffer is how many bytes a socket takes that its peer has not read. It must be positive.
	SocketBuffer int
	// TCP configures the transport of each Host.
	TCP tcp.Config
}

// DefaultConfig returns the defaults of production, without latency.
func DefaultConfig() Config { return Config{SocketBuffer: 1 << 20, TCP: tcp.DefaultConfig()} }

// Validate returns an error that names the first field that is out of range.
func (c Config) Validate() error {
	switch {
	case c.Latency < 0:
		return fmt.Errorf("simnet: Latency is %v, must not be negative", c.Latency)
	case c.SocketBuffer < 1:
		return fmt.Errorf("simnet: SocketBuffer is %d, must be positive", c.SocketBuffer)
	}
	return c.TCP.Validate()
}
