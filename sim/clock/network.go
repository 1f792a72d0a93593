package clock

import (
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/sim/sandbox"
	"lockstep/transport"
)

// WithDeadlinesOnClock wraps net so that stream deadlines are interpreted on clock instead of the system clock.
func WithDeadlinesOnClock(net transport.Network, clock clockwork.Clock) transport.Network {
	return sandbox.ConvertDeadlines(net, func(t time.Time) time.Time {
		if t.IsZero() {
			return t
		}
		return clockwork.NewRealClock().Now().Add(clock.Until(t))
	})
}
