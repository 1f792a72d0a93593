package simnet

import (
	"fmt"
	"time"
)

// LinkQuality describes a one-way link in a TCP or datagram network. Probabilities range from 0 to 1 and
// apply per packet, meaning one datagram or PacketSize bytes of TCP data.
type LinkQuality struct {
	// Latency is the one-way delay. It must not be negative.
	Latency time.Duration
	// Jitter is the maximum random delay in addition to Latency. It must not be negative.
	Jitter time.Duration
	// MiddleboxTimeout simulates a middlebox's idle timeout. Once a TCP connection has been idle this long,
	// all its packets are silently dropped. Zero disables it.
	MiddleboxTimeout time.Duration
	// LossRate is the probability of losing a packet. A TCP connection stalls until the packet is retransmitted.
	LossRate float64
	// RetransmitTimeout is the TCP retransmission timeout, which doubles each time the same packet is lost. Zero
	// means three round trips, but at least MinRetransmitTimeout. It does not apply to datagrams.
	RetransmitTimeout time.Duration
	// ReorderRate is the chance that a packet is delayed so long that later ones overtake it. TCP
	// stalls until the packet has arrived.
	ReorderRate float64
	// DuplicateRate is the chance that a packet arrives twice. It does not affect TCP.
	DuplicateRate float64
	// ResetRate is the chance that a packet breaks its connection. Both sides then lose the connection.
	ResetRate float64
	// Bandwidth is the number of bytes per second that the link carries. Zero means no limit.
	Bandwidth int64
	// MaxPacketSize is the largest payload that the link delivers, in bytes, or 0 for no limit. Larger
	// packets are silently dropped, which stalls a TCP connection. A limit of PacketSize or more affects
	// only datagrams, because TCP would adapt to the lower MTU.
	MaxPacketSize int
}

// Validate returns an error for the first invalid field.
func (q LinkQuality) Validate() error {
	for _, field := range []struct {
		name  string
		value int64
	}{
		{"Latency", int64(q.Latency)},
		{"Jitter", int64(q.Jitter)},
		{"MiddleboxTimeout", int64(q.MiddleboxTimeout)},
		{"RetransmitTimeout", int64(q.RetransmitTimeout)},
		{"Bandwidth", q.Bandwidth},
		{"MaxPacketSize", int64(q.MaxPacketSize)},
	} {
		if field.value < 0 {
			return fmt.Errorf("simnet: %s is %d, must not be negative", field.name, field.value)
		}
	}
	for _, chance := range []struct {
		name  string
		value float64
	}{
		{"LossRate", q.LossRate},
		{"ReorderRate", q.ReorderRate},
		{"DuplicateRate", q.DuplicateRate},
		{"ResetRate", q.ResetRate},
	} {
		if !(chance.value >= 0 && chance.value <= 1) { // also rejects NaN
			return fmt.Errorf("simnet: %s is %v, must be between 0 and 1", chance.name, chance.value)
		}
	}
	return nil
}

// AllowsPacketSize reports whether a packet with a payload of this size is within MaxPacketSize.
func (q LinkQuality) AllowsPacketSize(size int) bool {
	return q.MaxPacketSize == 0 || size <= q.MaxPacketSize
}

// NeedsRand reports whether simulating the link requires a random number generator.
func (q LinkQuality) NeedsRand() bool {
	return q.Jitter > 0 || q.LossRate > 0 || q.ReorderRate > 0 || q.DuplicateRate > 0 || q.ResetRate > 0
}
