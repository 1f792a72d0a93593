//go:build unix

package process

import (
	"lockstep/chaos/random"
	"lockstep/transport"
)

// The streams of random.StreamNetwork.
const rngRelay, rngTransports = 0, 1

// chooseTransport selects the transport for a node or client process. Transports are assigned round-robin
// from a seed-dependent offset and rotate on restart, so every run uses all of them.
func (cluster *Cluster) chooseTransport(number, incarnation int) transport.Name {
	transports := []transport.Name{transport.QUIC, transport.TCP, transport.Auto}
	offset := random.New(cluster.plan.Seed, random.StreamNetwork, rngTransports).IntN(len(transports))
	return transports[(offset+number+incarnation)%len(transports)]
}
