//go:build unix

package conformance

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

func TestPriorityOrdersWaiters(t *testing.T) {
	runScenario(t, func(s *scenario) {
		s.mustRunCLI("policy /builds --queue priority")
		c := s.openClient("")
		c.StartCall("lock /builds/a priority=1001").Expect("error Rejected")
		holder, low := c.MustAcquire("lock /builds/a"), c.StartCall("lock /builds/a priority=1")
		s.awaitWaiters("/builds", 1)
		high := c.StartCall("lock /builds/a priority=1000")
		s.awaitWaiters("/builds", 2)
		holder.Release()
		high.WaitHeld().Release()
		low.WaitHeld().Release()
	})
}

func TestLockDelayOutlivesCrashedHolder(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("ttl=3")
		c.StartCall("lock /a delay=-1").Expect("error Rejected")
		c.doAndRelease("lock /a delay=50")
		c.MustAcquire("lock /a delay=50 wait=0")
		c.Signal(syscall.SIGKILL)
		harness.Eventually(s.T, "a lock delay", func() bool {
			lock, _, err := s.observerClient.GetLock(s.Context(), "/a")
			return err == nil && len(lock.LockDelays) == 1
		})
	})
}

// The server applies no delay after a release, so the client must wait for it.
func TestLockDelayExtendsStopMargin(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a stop margin and a lock delay")
	runScenario(t, func(s *scenario) {
		const margin, delay = 2 * time.Second, 4 * time.Second
		c := s.openClient("ttl=5")
		c.MustAcquire("acquire /a delay=%v", delay.Seconds())
		closedAt := time.Now()
		c.StartCall("close")
		if !s.language.hasBareGrants() {
			time.Sleep(margin + delay)
			s.requireStaysHeld("/a")
			return
		}
		s.awaitReleased("/a")
		require.GreaterOrEqual(s, time.Since(closedAt), margin+delay)
	})
}
