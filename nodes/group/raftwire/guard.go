package raftwire

import (
	"fmt"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/internal/probe"
)

// guard hides store errors and slow stores from Raft (rules U5 and U8). If Raft saw an error, it
// would not know the outcome of the write, or would panic. The process ends first instead, and the
// next process reads from disk what happened.
type guard struct {
	clock    clockwork.Clock
	deadline time.Duration
	halt     func(reason error)
}

// fatal stops the process. It does not return, even if halt returns.
func (g *guard) fatal(format string, args ...any) {
	g.halt(fmt.Errorf(format, args...))
	select {}
}

// failed is fatal for a store that has failed or stalls.
func (g *guard) failed(format string, args ...any) {
	g.fatal("%w", &StoreError{fmt.Errorf(format, args...)})
}

// watch starts a timer for a call that accesses a disk. The caller stops the timer when the call
// returns. The timer fires even if the call blocks forever.
func (g *guard) watch(operation string) clockwork.Timer {
	return g.clock.AfterFunc(g.deadline, func() { g.stalled(operation) })
}

func (g *guard) stalled(operation string) {
	probe.Reached(probe.RaftStoreStalled)
	g.failed("%s has taken longer than %v: the disk is stalled; "+
		"the outcome of what was being written is unknown until the restart", operation, g.deadline)
}
