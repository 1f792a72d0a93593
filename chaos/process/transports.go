//go:build unix

package process

import (
	"lockstep/chaos/random"
	"lockstep/transport"
)

// The streams of random.StreamNetwork.
const streamRelay, streamTransports = 0, 1

// transportOf selects the transport for a node or client process. Transports are assigned round-robin
// from a seed-dependent offset and rotate on restart, so every run uses all of them.
func (w *Cluster) transportOf(number, incarnation int) transport.Name {
	all := []transport.Name{transport.QUIC, transport.TCP, transport.Auto}
	first := random.New(w.plan.Seed, random.StreamNetwork, streamTransports).IntN(len(all))
	return all[(first+number+incarnation)%len(all)]
}
