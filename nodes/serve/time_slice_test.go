package serve

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jonboulle/clockwork"
	"github.com/stretchr/testify/require"

	"lockstep/nodes/fairshare"
)

func TestLongWorkYieldsAndIsFullyCharged(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		clock, slots := clockwork.NewFakeClock(), fairshare.NewFairSemaphore(1)
		account := fairshare.New(fairshare.DefaultLimits(), func(string) bool { return false }).RefAccount("busy")
		slots.Acquire("busy")
		work := cpuTimeSlice{largeReplySem: slots, clock: clock, principal: "busy", account: account, startedAt: clock.Now()}
		served := map[string]*atomic.Bool{"busy": {}, "other": {}}
		for _, principal := range []string{"busy", "other"} {
			go func() {
				slots.Acquire(principal)
				served[principal].Store(true)
				slots.Release()
			}()
			synctest.Wait()
		}
		for range time.Second / maxTimeSlice {
			clock.Advance(maxTimeSlice)
			for range workUnitsPerClockRead {
				work.recordWorkAndMaybeYield()
			}
			require.True(t, served["other"].Load())
			require.False(t, served["busy"].Load(), "one principal's unfinished responses would pile up")
		}
		work.chargeAndRelease()
		require.InDelta(t, 15, account.CPUDebtDelay(clock.Now()).Seconds(), 0.1,
			"20 s for each second, less the burst and the time that has passed")
	})
}
