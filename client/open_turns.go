//go:build !wasip1

package client

import (
	"context"
	"time"

	"github.com/jonboulle/clockwork"
)

const (
	// openAtOnce is how many clients of one process connect at the same time. With many more, they wait so long for the processor that
	// each tries further nodes and transports, and in the end none succeeds.
	openAtOnce = 32
	// turnPatience is how long a client waits for its turn at most, because the others may be dialing a cluster that is down.
	turnPatience = 5 * time.Second
)

// turns holds a value for each call of Open that is connecting.
type turns chan struct{}

var openTurns = make(turns, openAtOnce)

// take waits for a turn, but leaves the caller at least half of the time that ctx allows. done must be called once.
func (t turns) take(ctx context.Context, clock clockwork.Clock) (done func()) {
	patience := turnPatience
	if deadline, limited := ctx.Deadline(); limited {
		patience = min(patience, clock.Until(deadline)/2)
	}
	timer := clock.NewTimer(patience)
	defer timer.Stop()
	select {
	case t <- struct{}{}:
		return func() { <-t }
	case <-timer.Chan():
	case <-ctx.Done():
	}
	return func() {}
}
