package clocks

import (
	"context"
	"time"

	"github.com/jonboulle/clockwork"
)

// Clocks are the three clocks of a process. A single clock cannot distinguish a jump of the wall
// clock from the passing of time. Safety code reads Mono. Boot and Wall can only shorten a
// validity.
type Clocks struct {
	// Mono never jumps. It stops while the machine is suspended. All timers run on it. Only
	// differences between its readings are meaningful.
	Mono clockwork.Clock
	// Boot returns the time since some fixed instant, including suspension.
	Boot func() time.Duration
	// Wall returns the time of day. It may jump forwards or backwards.
	Wall func() time.Time
}

// WithTimeout is like context.WithTimeoutCause on the given clock. The context has no deadline, because that would be a time of
// the system's clock.
func WithTimeout(parent context.Context, clock clockwork.Clock, d time.Duration, cause error) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancelCause(parent)
	timer := clock.AfterFunc(d, func() { cancel(cause) })
	return ctx, func() {
		timer.Stop()
		cancel(nil)
	}
}
