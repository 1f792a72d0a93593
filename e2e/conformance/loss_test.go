//go:build unix

package conformance

import (
	"regexp"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/e2e/harness"
	"lockstep/internal/testenv"
)

// checkClosedBareGrant requires that a closed client releases a grant from `acquire`. If the client has no
// bare grants, it is a block and must stay held.
func (s *scenario) checkClosedBareGrant(path string) {
	s.Helper()
	if s.language.hasBareGrants() {
		s.awaitReleased(path)
	} else {
		s.requireStaysHeld(path)
	}
}

func TestCloseWaitsForCriticalSections(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		block, bare, waiter := c.MustAcquire("lock /a"), c.MustAcquire("acquire /b"), c.StartCall("lock /a")
		s.awaitWaiters("/a", 1)
		closing := c.StartCall("close")
		waiter.Expect("error Closed")
		block.WaitLost()
		bare.WaitLost()
		s.requireStaysHeld("/a")
		block.ReleaseExpectingLoss()
		s.requireStaysHeld("/b")
		closing.RequirePending()
		bare.ReleaseExpectingLoss()
		closing.Expect("ok")
		s.awaitReleased("/")
		c.StartCall("lock /a").Expect("error Closed")
	})
}

func TestCloseKeepsLocksOfRunningCriticalSections(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a TTL")
	runScenario(t, func(s *scenario) {
		c := s.openClient("ttl=10")
		blocks := []*DriverCall{c.MustAcquire("lock /open/a"), c.MustAcquire("lock /open/b /open/c"), c.MustAcquire("once /open/job run=1")}
		if s.language.Name != "go" { // in Go, the application extends an adopted lease
			blocks = append(blocks, c.MustAcquire("adopt secret=%s", c.MustCall("lease /open/lease ttl=600")))
		}
		bare, finished, before := c.MustAcquire("acquire /other/bare"), c.MustAcquire("lock /other/finished"), s.listHolders("/open")
		closing := c.StartCall("close")
		finished.WaitLost()
		finished.ReleaseExpectingLoss()
		closing.Expect("ok")
		s.awaitReleased("/other/finished")
		s.checkClosedBareGrant("/other")
		bare.ReleaseExpectingLoss()
		time.Sleep(12 * time.Second)
		require.Len(s, s.listHolders("/open"), len(before), "a block was released prematurely")
		for _, block := range blocks {
			block.WaitLost()
			block.ReleaseExpectingLoss()
		}
		s.awaitReleased("/")
	})
}

// The stop margin is minutes long, so a close that waited for its caller would hang.
func TestCloseInsideCriticalSectionDoesNotWait(t *testing.T) {
	runScenario(t, func(s *scenario) {
		block := s.openClient("").MustAcquire("lock /a closing")
		block.StartFollowUpCall("check").Expect("error LockLost")
		s.requireStaysHeld("/a")
		block.ReleaseExpectingLoss()
		s.awaitReleased("/")
	})
}

// The outage outlasts the TTL, but the server does not count the time during which it has no leader.
func TestOutageKeepsLocksOfRunningCriticalSections(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts two TTLs")
	runScenario(t, func(s *scenario) {
		c, node := s.openClient("ttl=10"), s.cluster.Nodes[0]
		blocks := []*DriverCall{c.MustAcquire("lock /open/a")}
		if s.language.Name != "go" {
			blocks = append(blocks, c.MustAcquire("adopt secret=%s", c.MustCall("lease /open/lease ttl=600")))
		}
		bare := c.MustAcquire("acquire /bare")
		node.Kill(s.T)
		time.Sleep(12 * time.Second)
		node.Start(s.T)
		s.cluster.WaitLeader(s.T)
		time.Sleep(14 * time.Second)
		require.Len(s, s.listHolders("/open"), len(blocks), "a block was released prematurely")
		s.requireStaysHeld("/bare")
		c.MustAcquire("lock /later").Release()
		for _, call := range append(blocks, bare) {
			call.WaitLost()
			call.ReleaseExpectingLoss()
		}
		s.awaitReleased("/")
	})
}

func TestRevocationWaitsForCriticalSection(t *testing.T) {
	runScenario(t, func(s *scenario) {
		holder := s.openClient("").MustAcquire("lock /a")
		s.revokeGrant("/a", holder)
		require.Contains(s, holder.WaitLost(), "maintenance")
		holder.StartFollowUpCall("check").Expect("error LockLost")
		s.requireStaysHeld("/a")
		holder.ReleaseExpectingLoss()
		s.awaitReleased("/")
	})
}

func TestRevokedBlockKeepsItsLockUntilItExits(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts several margins")
	runScenario(t, func(s *scenario) {
		net := s.newFaultyNetwork()
		c := s.openClient("ttl=15", net.clientEnv...)
		healthy, lost, closed := c.MustAcquire("lock /healthy"), c.MustAcquire("lock /lost"), c.MustAcquire("lock /closed")
		revoke := func(path string, holder *DriverCall) {
			s.revokeGrant(path, holder)
			time.Sleep(7 * time.Second) // the margin is 6 s
			s.requireStaysHeld(path)
			holder.ReleaseExpectingLoss()
			s.awaitReleased(path)
		}
		revoke("/healthy", healthy)
		net.partition()
		lost.WaitLost()
		net.heal()
		revoke("/lost", lost)
		c.MustCall("close")
		revoke("/closed", closed)
	})
}

func TestRevokingOneOfSeveralLocksKeepsThemAll(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a margin")
	runScenario(t, func(s *scenario) {
		holder := s.openClient("ttl=10").MustAcquire("lock /a /b")
		s.revokeGrant("/a", holder)
		time.Sleep(5 * time.Second)
		s.requireStaysHeld("/a")
		s.requireStaysHeld("/b")
		holder.ReleaseExpectingLoss()
		s.awaitReleased("/")
	})
}

func TestBlockedEventLoopKeepsRevokedLock(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a TTL")
	runScenario(t, func(s *scenario) {
		c := s.openClient("ttl=10")
		holder := c.MustAcquire("lock /a")
		c.StartCall("stall time=600")
		s.requireStaysHeld("/a")
		s.revokeGrant("/a", holder)
		time.Sleep(11 * time.Second)
		s.requireStaysHeld("/a")
	})
}

func TestKeptLostLockIsLoggedOnce(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts two margins")
	runScenario(t, func(s *scenario) {
		c := s.openClient("ttl=10")
		stuck, prompt := c.MustAcquire("lock /stuck"), c.MustAcquire("lock /prompt")
		s.revokeGrant("/stuck", stuck)
		s.revokeGrant("/prompt", prompt)
		prompt.WaitLost()
		prompt.ReleaseExpectingLoss()
		findWarnings := func() []string { return regexp.MustCompile(`.*still held.*`).FindAllString(c.LogOutput(), -1) }
		harness.Eventually(s.T, "a warning", func() bool { return len(findWarnings()) > 0 })
		c.MustCall("close")
		time.Sleep(5 * time.Second)
		require.Len(s, findWarnings(), 1)
		require.Contains(s, findWarnings()[0], "/stuck")
		stuck.ReleaseExpectingLoss()
	})
}

func TestLossIsReportedAfterCancellation(t *testing.T) {
	runScenario(t, func(s *scenario) {
		holder := s.openClient("").MustAcquire("lock /a")
		holder.StartFollowUpCall("cancel").Expect("ok")
		s.mustRunCLI("release /a --force --now")
		holder.ReleaseExpectingLoss()
	})
}

func TestHoldExpiryIsSignaledOneStopMarginEarly(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a hold limit")
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		extended := c.MustAcquire("lock /extended hold=8")
		extended.StartFollowUpCall("extend hold=600").Expect("ok")
		holder := c.MustAcquire("lock /a hold=24")
		holder.WaitLost()
		s.requireStaysHeld("/a")
		holder.StartFollowUpCall("extend hold=600").NextEvent()
		holder.StartFollowUpCall("check").Expect("error LockLost")
		s.awaitReleased("/a")
		holder.ReleaseExpectingLoss()
		extended.Release()
	})
}

// A lost lock must stay lost, and held until it is released, even if the session recovers.
func TestLostLockStaysLostAfterSessionRecovers(t *testing.T) {
	testenv.SkipIfShort(t, "needs an outage")
	runScenario(t, func(s *scenario) {
		net := s.newFaultyNetwork()
		c := s.openClient("ttl=15", net.clientEnv...)
		holder := c.MustAcquire("acquire /a")
		net.partition()
		holder.WaitLost()
		net.heal()
		s.requireStaysHeld("/a")
		c.MustAcquire("lock /b")
		holder.StartFollowUpCall("check").Expect("error LockLost")
		time.Sleep(7 * time.Second) // the margin is 6 s
		s.requireStaysHeld("/a")
		holder.ReleaseExpectingLoss()
		s.awaitReleased("/a")
	})
}

func TestPartitionedHolderStopsBeforeItsSuccessorStarts(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a TTL")
	runScenario(t, func(s *scenario) {
		net := s.newFaultyNetwork()
		holder := s.openClient("ttl=10 timeout=5", net.clientEnv...).MustAcquire("lock /a")
		successor := s.openClient("").StartCall("lock /a")
		holder.StartFollowUpCall("cancel").Expect("ok") // must not hide the loss
		net.partition()
		holder.WaitLost()
		successor.RequirePending()
		successor.WaitHeld()
		holder.ReleaseExpectingLoss()
	})
}

func TestPausedWaitersBlockOthersForOnlyOneTTL(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a TTL")
	runScenario(t, func(s *scenario) {
		rival, c := s.openClient(""), s.openClient("ttl=8")
		first, holder := rival.MustAcquire("lock /hot"), c.MustAcquire("acquire /a")
		var waiters []*DriverCall
		for range 10 {
			waiters = append(waiters, c.StartCall("lock /hot"))
		}
		s.awaitWaiters("/hot", len(waiters))
		c.Signal(syscall.SIGSTOP)
		first.Release()
		paused := s.listHolders("/hot")[0].Token
		second := rival.MustAcquire("lock /hot") // one TTL for each waiter would count as a hang
		require.EqualValues(s, paused+1, second.Token, "only one paused waiter gets the lock")
		check := holder.StartFollowUpCall("check")
		c.Signal(syscall.SIGCONT)
		check.Expect("error LockLost")
		s.awaitWaiters("/hot", len(waiters))
		holder.ReleaseExpectingLoss()
		for _, w := range waiters {
			w.RequirePending()
			w.StartFollowUpCall("release")
		}
		second.Release()
		for _, w := range waiters {
			w.WaitHeld().Expect("ok")
		}
	})
}
