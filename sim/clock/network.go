package clock

import (
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/sim/sandbox"
	"lockstep/transport"
)

// OnClock wraps a network whose streams take deadlines on the machine's clock. The streams of the
// returned network take them on clock, which may show a different time.
func OnClock(net transport.Network, clock clockwork.Clock) transport.Network {
	return sandbox.Deadlines(net, func(t time.Time) time.Time {
		if t.IsZero() {
			return t
		}
		return clockwork.NewRealClock().Now().Add(clock.Until(t))
	})
}
