//go:build unix

package conformance

import (
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"lockstep/internal/testenv"
)

func TestCloseWaitsForTheWork(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		block, bare, waiter := c.Hold("lock /a"), c.Hold("acquire /b"), c.Start("lock /a")
		s.awaitWaiters("/a", 1)
		closing := c.Start("close")
		waiter.Expect("error Closed")
		block.Lost()
		bare.Lost()
		s.requireStaysHeld("/a")
		block.ReleaseLost()
		s.requireStaysHeld("/b")
		closing.Pending()
		bare.ReleaseLost()
		closing.Expect("ok")
		s.awaitUnused("/")
		c.Start("lock /a").Expect("error Closed")
	})
}

func TestCloseLeavesOpenBlocksHeld(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a TTL")
	run(t, func(s *scenario) {
		c := s.open("ttl=10")
		blocks := []*Call{c.Hold("lock /open/a"), c.Hold("lock /open/b /open/c"), c.Hold("once /open/job run=1")}
		if s.language.Name != "go" { // in Go, the application extends an adopted lease
			blocks = append(blocks, c.Hold("adopt secret=%s", c.Do("lease /open/lease ttl=600")))
		}
		bare, finished, before := c.Hold("acquire /other/bare"), c.Hold("lock /other/finished"), s.holders("/open")
		closing := c.Start("close")
		finished.Lost()
		finished.ReleaseLost()
		closing.Expect("ok")
		s.awaitUnused("/other")
		bare.ReleaseLost()
		time.Sleep(12 * time.Second)
		require.Len(s, s.holders("/open"), len(before), "a block was released prematurely")
		for _, block := range blocks {
			block.Lost()
			block.ReleaseLost()
		}
		s.awaitUnused("/")
	})
}

// The stop margin is minutes long, so a close that waited for its caller would hang.
func TestCloseInsideABlockDoesNotWait(t *testing.T) {
	run(t, func(s *scenario) {
		block := s.open("").Hold("lock /a closing")
		block.Send("check").Expect("error LockLost")
		s.requireStaysHeld("/a")
		block.ReleaseLost()
		s.awaitUnused("/")
	})
}

// The outage outlasts the TTL, but the server does not count the time during which it has no leader.
func TestOutageLeavesOpenBlocksHeld(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts two TTLs")
	run(t, func(s *scenario) {
		c, node := s.open("ttl=10"), s.cluster.Nodes[0]
		blocks := []*Call{c.Hold("lock /open/a")}
		if s.language.Name != "go" {
			blocks = append(blocks, c.Hold("adopt secret=%s", c.Do("lease /open/lease ttl=600")))
		}
		bare := c.Hold("acquire /bare")
		node.Kill(s.T)
		time.Sleep(12 * time.Second)
		node.Start(s.T)
		s.cluster.WaitLeader(s.T)
		time.Sleep(14 * time.Second)
		require.Len(s, s.holders("/open"), len(blocks), "a block was released prematurely")
		s.awaitUnused("/bare")
		c.Hold("lock /later").Release()
		for _, call := range append(blocks, bare) {
			call.Lost()
			call.ReleaseLost()
		}
		s.awaitUnused("/")
	})
}

func TestRevocationWaitsForTheWork(t *testing.T) {
	run(t, func(s *scenario) {
		holder := s.open("").Hold("lock /a")
		s.revoke("/a", holder)
		require.Contains(s, holder.Lost(), "maintenance")
		holder.Send("check").Expect("error LockLost")
		s.requireStaysHeld("/a")
		holder.ReleaseLost()
		s.awaitUnused("/")
	})
}

func TestRevocationOfStuckWorkEndsAfterTheMargin(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts several margins")
	run(t, func(s *scenario) {
		net := s.newNetwork()
		c := s.open("ttl=15", net.env...)
		healthy, lost, closed := c.Hold("lock /healthy"), c.Hold("lock /lost"), c.Hold("lock /closed")
		revoke := func(path string, holder *Call) {
			s.requireStaysHeld(path)
			began := time.Now()
			s.revoke(path, holder)
			s.awaitUnused(path)
			require.Greater(s, time.Since(began), 5800*time.Millisecond, "%s was released prematurely", path)
			holder.ReleaseLost()
		}
		revoke("/healthy", healthy)
		net.partition()
		lost.Lost()
		net.heal()
		revoke("/lost", lost)
		c.Do("close")
		revoke("/closed", closed)
	})
}

func TestRevocationSparesTheOtherLocksOfABlock(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a margin")
	run(t, func(s *scenario) {
		holder := s.open("ttl=10").Hold("lock /a /b")
		s.revoke("/a", holder)
		s.awaitUnused("/a")
		s.requireStaysHeld("/b")
		holder.ReleaseLost()
		s.awaitUnused("/")
	})
}

func TestBlockedEventLoopDoesNotDelayRevocation(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a margin")
	run(t, func(s *scenario) {
		c := s.open("ttl=10")
		holder := c.Hold("lock /a")
		c.Start("stall time=600")
		s.requireStaysHeld("/a")
		s.revoke("/a", holder)
		s.requireStaysHeld("/a")
		s.awaitUnused("/a")
	})
}

func TestLossIsReportedAfterCancellation(t *testing.T) {
	run(t, func(s *scenario) {
		holder := s.open("").Hold("lock /a")
		holder.Send("cancel").Expect("ok")
		s.cli("release /a --force --now")
		holder.ReleaseLost()
	})
}

func TestHoldLimitIsSignaledAMarginEarly(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a hold limit")
	run(t, func(s *scenario) {
		c := s.open("")
		extended := c.Hold("lock /extended hold=8")
		extended.Send("extend hold=600").Expect("ok")
		holder := c.Hold("lock /a hold=24")
		holder.Lost()
		s.requireStaysHeld("/a")
		holder.Send("extend hold=600").Next()
		holder.Send("check").Expect("error LockLost")
		s.awaitUnused("/a")
		holder.ReleaseLost()
		extended.Release()
	})
}

// A lost lock must stay lost, even if the session recovers and the application never calls release.
func TestLossIsFinal(t *testing.T) {
	testenv.SkipIfShort(t, "needs an outage")
	run(t, func(s *scenario) {
		net := s.newNetwork()
		c := s.open("ttl=15", net.env...)
		holder := c.Hold("acquire /a")
		net.partition()
		holder.Lost()
		net.heal()
		s.requireStaysHeld("/a")
		c.Hold("lock /b")
		holder.Send("check").Expect("error LockLost")
		s.awaitUnused("/a")
		holder.ReleaseLost()
	})
}

func TestPartitionedHolderStopsBeforeItsSuccessorStarts(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a TTL")
	run(t, func(s *scenario) {
		net := s.newNetwork()
		holder := s.open("ttl=10 timeout=5", net.env...).Hold("lock /a")
		successor := s.open("").Start("lock /a")
		holder.Send("cancel").Expect("ok") // must not hide the loss
		net.partition()
		holder.Lost()
		successor.Pending()
		successor.Held()
		holder.ReleaseLost()
	})
}

func TestPausedProcessCostsOneTTL(t *testing.T) {
	testenv.SkipIfShort(t, "outlasts a TTL")
	run(t, func(s *scenario) {
		rival, c := s.open(""), s.open("ttl=8")
		first, holder := rival.Hold("lock /hot"), c.Hold("acquire /a")
		var waiters []*Call
		for range 10 {
			waiters = append(waiters, c.Start("lock /hot"))
		}
		s.awaitWaiters("/hot", len(waiters))
		c.Signal(syscall.SIGSTOP)
		first.Release()
		paused := s.holders("/hot")[0].Token
		second := rival.Hold("lock /hot")
		require.EqualValues(s, paused+1, second.Token, "only one paused waiter gets the lock")
		check := holder.Send("check")
		c.Signal(syscall.SIGCONT)
		check.Expect("error LockLost")
		s.awaitWaiters("/hot", len(waiters))
		holder.ReleaseLost()
		for _, w := range waiters {
			w.Pending()
			w.Send("release")
		}
		second.Release()
		for _, w := range waiters {
			w.Held().Expect("ok")
		}
	})
}
