package raftwire

import (
	"runtime"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"
)

func TestProcessPauseIsNotDiskStall(t *testing.T) {
	for _, returns := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			var halted atomic.Bool
			clock := clockwork.NewFakeClock()
			g := &storeFailureGuard{clock: clock, operationTimeout: 10 * time.Second, halt: func(error) {
				halted.Store(true)
				runtime.Goexit()
			}}
			write := g.startWatchdog("writing")
			clock.Advance(time.Minute)
			synctest.Wait()
			if returns {
				write.Stop()
			}
			clock.Advance(3 * time.Second)
			synctest.Wait()
			require.Equal(t, !returns, halted.Load())
		})
	}
}
