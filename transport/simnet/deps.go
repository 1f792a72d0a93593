package simnet

import (
	"math/rand/v2"

	"github.com/jonboulle/clockwork"
)

// Deps are the dependencies of a simulated network of TCP sockets or of datagrams.
type Deps struct {
	// Mono is true time, on which data travels. Deadlines and timeouts run on the clock of their
	// host, which is Mono unless Machine.Clock is another one.
	Mono clockwork.Clock
	// Rand makes all random decisions. Only the network may use it. It may be nil if no Quality
	// needs randomness.
	Rand *rand.Rand
	// Trace, if not nil, is called for every event, in order. The network's lock is held during the
	// call, so Trace must not call the network.
	Trace func(Event)
}
