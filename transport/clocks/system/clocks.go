package system

import (
	crand "crypto/rand"
	"math/rand/v2"

	"lockstep/transport/clocks"
)

// Clocks returns the machine's clocks. If the system has no clock that counts suspension, Boot
// equals the monotonic clock. Suspension then shortens a validity only as far as the wall clock
// shows it.
func Clocks() clocks.Clocks {
	c := clocks.Steady()
	c.Boot = bootReader(c.Boot)
	return c
}

// Rand returns a generator that is unpredictable enough for the secrets of sessions. It is not safe for concurrent use.
func Rand() *rand.Rand {
	var seed [32]byte
	_, _ = crand.Read(seed[:]) // never returns an error; a failure ends the program
	return rand.New(rand.NewChaCha8(seed))
}
