package raftwire

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/internal/testprobe"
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

// watchdog times one call that accesses a disk.
type watchdog struct {
	timer   clockwork.Timer
	stopped atomic.Bool
}

// Stop is called when the call has returned.
func (w *watchdog) Stop() {
	w.stopped.Store(true)
	w.timer.Stop()
}

// watch halts the process unless the caller stops the watchdog within the deadline, even if the call blocks forever.
//
// After a pause of the process or its machine, a timer is due before a finished call can return. So the last quarter of the
// deadline has its own timer, which starts only once the process runs.
func (g *guard) watch(operation string) *watchdog {
	w, last := new(watchdog), g.deadline/4
	w.timer = g.clock.AfterFunc(g.deadline-last, func() {
		g.clock.AfterFunc(last, func() {
			if !w.stopped.Load() {
				g.stalled(operation)
			}
		})
	})
	return w
}

func (g *guard) stalled(operation string) {
	testprobe.Reached(testprobe.RaftStoreStalled)
	g.failed("%s has taken longer than %v: the disk is stalled; "+
		"the outcome of what was being written is unknown until the restart", operation, g.deadline)
}
