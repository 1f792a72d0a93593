package datagrams

import (
	"fmt"
	"time"
)

// Config describes the network's behavior without faults.
type Config struct {
	// Latency is the default one-way delay, which SetLink can override. It must not be negative.
	Latency time.Duration
	// MTU is the maximum size of a packet in bytes, at least MinMTU. Larger packets are dropped
	// silently.
	MTU int
	// LinkQueueSize is the size in bytes of the queue in front of a link with limited bandwidth. It must be
	// at least MTU. Packets that do not fit are dropped.
	LinkQueueSize int
	// SocketBuffer is the size in bytes of a socket's receive buffer. It must be at least MTU.
	// Packets that do not fit are dropped.
	SocketBuffer int
}

// MinMTU is the packet size that QUIC requires.
const MinMTU = 1280

// DefaultConfig returns a Config that resembles Linux hosts in a data center, without latency.
func DefaultConfig() Config {
	return Config{MTU: 1472, LinkQueueSize: 256 << 10, SocketBuffer: 208 << 10}
}

// Validate returns an error for the first invalid field.
func (c Config) Validate() error {
	for _, field := range []struct {
		name           string
		value, minimum int64
	}{
		{"Latency", int64(c.Latency), 0},
		{"MTU", int64(c.MTU), MinMTU},
		{"LinkQueueSize", int64(c.LinkQueueSize), int64(c.MTU)},
		{"SocketBuffer", int64(c.SocketBuffer), int64(c.MTU)},
	} {
		if field.value < field.minimum {
			return fmt.Errorf("datagrams: %s is %d, must be at least %d", field.name, field.value, field.minimum)
		}
	}
	return nil
}
