package simnet

import (
	"math/rand/v2"

	"github.com/jonboulle/clockwork"
)

// Deps are the dependencies of a simulated TCP or datagram network.
type Deps struct {
	// Clock is the reference clock for packet delivery. Hosts also use it for deadlines and timeouts
	// unless HostSpec.Clock is set.
	Clock clockwork.Clock
	// Rand is the network's source of randomness and must not be shared. It may be nil if no LinkQuality needs it.
	Rand *rand.Rand
	// OnEvent, if not nil, is called for every event, in order. The network's lock is held during the
	// call, so OnEvent must not call the network.
	OnEvent func(Event)
}
