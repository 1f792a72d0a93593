//go:build !wasip1

package client

import (
	"context"
	"sync"
	"time"

	"github.com/jonboulle/clockwork"
)

const (
	// openAtOnce is how many clients of one process connect at the same time. With many more, they wait so long for the processor that
	// each tries further nodes and transports, and in the end none succeeds.
	openAtOnce = 32
	// turnPatience is how long a client waits for its turn at most, because the others may be dialing a cluster that is down.
	turnPatience = 5 * time.Second
	// briefTurn is how long a client that dials again keeps others waiting at most. Their sessions cannot wait for a dead node.
	briefTurn = 50 * time.Millisecond
)

// turns holds a value for each client that is connecting.
type turns chan struct{}

// openTurns are for Open, and laterTurns for clients that have lost their node, or look for a better one.
var openTurns, laterTurns = make(turns, openAtOnce), make(turns, openAtOnce)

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

// takeBriefly waits for a turn that ends by itself after briefTurn.
func (t turns) takeBriefly(ctx context.Context, clock clockwork.Clock) (done func()) {
	select {
	case t <- struct{}{}:
		done = sync.OnceFunc(func() { <-t })
		clock.AfterFunc(briefTurn, done)
		return done
	case <-ctx.Done():
		return func() {}
	}
}
