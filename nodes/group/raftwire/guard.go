package raftwire

import (
	"fmt"
	"sync/atomic"
	"time"

	"github.com/jonboulle/clockwork"

	"lockstep/internal/testprobe"
)

// storeFailureGuard halts the process when a store fails or stalls (rules U5 and U8). Raft cannot handle store
// errors safely: it either panics or continues without knowing whether the write succeeded. A restart
// recovers the true state from disk.
type storeFailureGuard struct {
	clock            clockwork.Clock
	operationTimeout time.Duration
	halt             func(reason error)
}

// haltf stops the process. It does not return, even if halt returns.
func (g *storeFailureGuard) haltf(format string, args ...any) {
	g.halt(fmt.Errorf(format, args...))
	select {}
}

func (g *storeFailureGuard) haltWithStoreError(format string, args ...any) {
	g.haltf("%w", &StoreError{fmt.Errorf(format, args...)})
}

// watchdog enforces the deadline for a single disk operation.
type watchdog struct {
	timer   clockwork.Timer
	stopped atomic.Bool
}

// Stop disarms the watchdog.
func (w *watchdog) Stop() {
	w.stopped.Store(true)
	w.timer.Stop()
}

// startWatchdog halts the process unless the caller stops the watchdog within the deadline, even if
// the call blocks forever.
//
// If the process or VM is paused, a single timer could fire on resume before a completed call gets to
// return. To avoid this, the last quarter of the deadline uses a second timer that is only started
// once the first has fired.
func (g *storeFailureGuard) startWatchdog(operation string) *watchdog {
	w, last := new(watchdog), g.operationTimeout/4
	w.timer = g.clock.AfterFunc(g.operationTimeout-last, func() {
		g.clock.AfterFunc(last, func() {
			if !w.stopped.Load() {
				g.haltOnStall(operation)
			}
		})
	})
	return w
}

func (g *storeFailureGuard) haltOnStall(operation string) {
	testprobe.Reached(testprobe.RaftStoreStalled)
	g.haltWithStoreError("%s took longer than %v: %w; check the disk and restart the node", operation, g.operationTimeout, ErrDiskStalled)
}
