package system

import (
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
