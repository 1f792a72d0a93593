//go:build unix

package conformance

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNestingIsExplicit(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		outer := c.MustAcquire("lock /users/7")
		for _, request := range []string{"lock /users/7/mail", "acquire /users/7/mail", "lock /users/7 reentrant"} {
			c.StartCall("%s wait=0", request).Expect("error NotAcquired held")
			c.StartCall("%s wait=0 context=%s", request, outer).Expect("error NotAcquired held")
		}
		mail := c.MustAcquire("lock /users/7/mail within=%s", outer)
		c.MustAcquire("lock /users within=%s", mail)
	})
}

func TestSecondConcurrentNestedLockIsRejected(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		outer, rival := c.MustAcquire("lock /outer"), c.MustAcquire("lock /a")
		requireRejected := func() {
			for _, request := range []string{"/outer reentrant", "/a reentrant", "/a", "/b"} {
				message := c.StartCall("lock %s within=%s", request, outer).Expect("error Rejected second_child")
				require.Contains(s, message, "independent", "the error must show the alternatives")
			}
		}
		child := c.StartCall("lock /a within=%s", outer)
		s.awaitWaiters("/a", 1)
		requireRejected()
		rival.Release()
		child.WaitHeld()
		requireRejected()
		child.Release()
		c.MustAcquire("lock /a /b within=%s", outer)
		requireRejected()
	})
}

func TestNestedLockWaitsForCanceledSiblingCleanup(t *testing.T) {
	runScenario(t, func(s *scenario) {
		net := s.newFaultyNetwork()
		c, rival := s.openClient("", net.clientEnv...), s.openClient("").MustAcquire("lock /a")
		outer := c.MustAcquire("lock /outer")
		canceled := c.StartCall("lock /a within=%s", outer)
		s.awaitWaiters("/a", 1)
		net.partition()
		rival.Release()
		withdrawn := s.listHolders("/a")[0].Token
		canceled.StartFollowUpCall("cancel")
		canceled.Expect("error Canceled")
		next := c.StartCall("lock /a within=%s", outer)
		c.MustCall("sync")
		net.heal()
		require.Greater(s, next.WaitHeld().Token, uint64(withdrawn))
		s.requireStaysHeld("/a")
		next.Release()
		s.awaitReleased("/a")
	})
}

func TestReentrancyIsExplicit(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		outer := c.MustAcquire("lock /a")
		c.StartCall("lock /a within=%s", outer).Expect("error Deadlock")
		middle := c.MustAcquire("lock /b shared within=%s", outer)
		c.StartCall("lock /b reentrant within=%s", middle).Expect("error Deadlock")
		c.MustAcquire("lock /b shared within=%s", middle).Release()
		inner := c.MustAcquire("lock /a reentrant within=%s", middle)
		require.Equal(s, outer.Token, inner.Token)
		inner.Release()
		middle.Release()
		c.StartCall("lock /a wait=0").Expect("error NotAcquired")
		outer.Release()
		s.awaitReleased("/")

		permit := c.MustAcquire("lock /pool permits=1 total_permits=3")
		c.StartCall("lock /pool permits=1 total_permits=3 within=%s", permit).Expect("error Deadlock")
	})
}

func TestReleaseOutOfOrder(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		first := c.MustAcquire("acquire /a")
		second := c.MustAcquire("acquire /b within=%s", first)
		third := c.MustAcquire("acquire /b reentrant within=%s", second)
		second.Release()
		c.StartCall("lock /c within=%s", first).Expect("error Rejected second_child")
		first.Release()
		s.awaitReleased("/a")
		c.StartCall("lock /b wait=0").Expect("error NotAcquired")
		c.MustAcquire("lock /a within=%s", third).Release()
		third.Release()
		s.awaitReleased("/")
	})
}

func TestOuterGrantMustBeValid(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		outer := c.MustAcquire("lock /a")
		c.OpenClient(s.T, "").StartCall("lock /b within=%s", outer).Expect("error Rejected invalid")
		inner := c.MustAcquire("lock /b within=%s", outer)
		s.revokeGrant("/a", outer)
		outer.WaitLost()
		inner.Release() // each grant is lost on its own
		c.StartCall("lock /c within=%s", inner).Expect("error Rejected invalid")
		c.StartCall("lock /c within=%s", outer).Expect("error LockLost")
		c.StartCall("lock /a reentrant within=%s", outer).Expect("error LockLost")
	})
}

func TestOuterLockLossFailsWaitingNestedRequest(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		outer := c.MustAcquire("lock /a")
		c.MustAcquire("lock /b")
		child := c.StartCall("lock /b within=%s", outer)
		s.awaitWaiters("/b", 1)
		s.revokeGrant("/a", outer)
		child.Expect("error LockLost")
		s.awaitWaiters("/b", 0)
		s.requireStaysHeld("/a")
	})
}

func TestLostNestedLockBlocksSiblingsUntilReleased(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		outer := c.MustAcquire("lock /a")
		child := c.MustAcquire("lock /b within=%s", outer)
		s.revokeGrant("/b", child)
		child.WaitLost()
		c.StartCall("lock /b/c within=%s", outer).Expect("error Rejected second_child")
		child.ReleaseExpectingLoss()
		c.MustAcquire("lock /b within=%s", outer)
	})
}

func TestServerDetectsDeadlocks(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		older, younger := c.MustAcquire("lock /x/a"), c.MustAcquire("lock /x/b")
		survivor := c.StartCall("lock /x/b within=%s", c.MustAcquire("lock /x/c within=%s", older))
		s.awaitWaiters("/x/b", 1)
		c.StartCall("lock /x/a within=%s", younger).Expect("error Deadlock")
		younger.Release()
		survivor.WaitHeld()
		require.Contains(s, s.mustRunCLI("deadlocks"), "/x/a")
	})
}
