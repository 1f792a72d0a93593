//go:build unix

package process

import (
	"lockstep/chaos/random"
	"lockstep/transport"
)

// transportOf returns with which transport a process dials; number counts the nodes, or the clients. Neighbours differ, so every
// run has all transports. A restart changes the transport, and the seed says who begins with which.
func (w *Cluster) transportOf(number, incarnation int) transport.Name {
	all := []transport.Name{transport.QUIC, transport.TCP, transport.Auto}
	first := random.New(w.plan.Seed, random.ForNetwork, 1).IntN(len(all))
	return all[(first+number+incarnation)%len(all)]
}
