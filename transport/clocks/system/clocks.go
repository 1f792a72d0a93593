package system

import (
	crand "crypto/rand"
	"math/rand/v2"

	"lockstep/transport/clocks"
)

// Clocks returns the system clocks. On platforms without a clock that runs during suspend, Boot falls
// back to the monotonic clock, and a suspend can only be detected through the wall clock.
func Clocks() clocks.Clocks {
	c := clocks.AllMonotonic()
	c.Boot = newBootClock(c.Boot)
	return c
}

// Rand returns a cryptographically strong generator, suitable for session secrets. It is not safe for
// concurrent use.
func Rand() *rand.Rand {
	var seed [32]byte
	_, _ = crand.Read(seed[:]) // never returns an error
	return rand.New(rand.NewChaCha8(seed))
}
