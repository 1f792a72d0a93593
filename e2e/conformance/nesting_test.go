//go:build unix

package conformance

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestNestingIsExplicit(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		outer := c.Hold("lock /users/7")
		for _, request := range []string{"lock /users/7/mail", "acquire /users/7/mail", "lock /users/7 reentrant"} {
			c.Start("%s wait=0", request).Expect("error NotAcquired held")
			c.Start("%s wait=0 context=%s", request, outer).Expect("error NotAcquired held")
		}
		mail := c.Hold("lock /users/7/mail within=%s", outer)
		c.Hold("lock /users within=%s", mail)
	})
}

func TestSecondChildIsRejected(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		outer, rival := c.Hold("lock /outer"), c.Hold("lock /a")
		requireRejected := func() {
			for _, request := range []string{"/outer reentrant", "/a reentrant", "/a", "/b"} {
				message := c.Start("lock %s within=%s", request, outer).Expect("error Rejected second_child")
				require.Contains(s, message, "independent", "the error must show the alternatives")
			}
		}
		child := c.Start("lock /a within=%s", outer)
		s.awaitWaiters("/a", 1)
		requireRejected()
		rival.Release()
		child.Held()
		requireRejected()
		child.Release()
		c.Hold("lock /a /b within=%s", outer)
		requireRejected()
	})
}

func TestNextChildFollowsAPendingWithdrawal(t *testing.T) {
	run(t, func(s *scenario) {
		net := s.newNetwork()
		c, rival := s.open("", net.env...), s.open("").Hold("lock /a")
		outer := c.Hold("lock /outer")
		canceled := c.Start("lock /a within=%s", outer)
		s.awaitWaiters("/a", 1)
		net.partition()
		rival.Release()
		withdrawn := s.holders("/a")[0].Token
		canceled.Send("cancel")
		canceled.Expect("error Canceled")
		next := c.Start("lock /a within=%s", outer)
		c.Do("sync")
		net.heal()
		require.Greater(s, next.Held().Token, uint64(withdrawn))
		s.requireStaysHeld("/a")
		next.Release()
		s.awaitUnused("/a")
	})
}

func TestReentrancyIsExplicit(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		outer := c.Hold("lock /a")
		c.Start("lock /a within=%s", outer).Expect("error Deadlock")
		middle := c.Hold("lock /b shared within=%s", outer)
		c.Start("lock /b reentrant within=%s", middle).Expect("error Deadlock")
		c.Hold("lock /b shared within=%s", middle).Release()
		inner := c.Hold("lock /a reentrant within=%s", middle)
		require.Equal(s, outer.Token, inner.Token)
		inner.Release()
		middle.Release()
		c.Start("lock /a wait=0").Expect("error NotAcquired")
		outer.Release()
		s.awaitUnused("/")

		permit := c.Hold("lock /pool permits=1 total_permits=3")
		c.Start("lock /pool permits=1 total_permits=3 within=%s", permit).Expect("error Deadlock")
	})
}

func TestReleaseOutOfOrder(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		first := c.Hold("acquire /a")
		second := c.Hold("acquire /b within=%s", first)
		third := c.Hold("acquire /b reentrant within=%s", second)
		second.Release()
		c.Start("lock /c within=%s", first).Expect("error Rejected second_child")
		first.Release()
		s.awaitUnused("/a")
		c.Start("lock /b wait=0").Expect("error NotAcquired")
		c.Hold("lock /a within=%s", third).Release()
		third.Release()
		s.awaitUnused("/")
	})
}

func TestOuterGrantMustBeValid(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		outer := c.Hold("lock /a")
		c.Open(s.T, "").Start("lock /b within=%s", outer).Expect("error Rejected invalid")
		inner := c.Hold("lock /b within=%s", outer)
		s.revoke("/a", outer)
		outer.Lost()
		inner.Release() // each grant is lost on its own
		c.Start("lock /c within=%s", inner).Expect("error Rejected invalid")
		c.Start("lock /c within=%s", outer).Expect("error LockLost")
		c.Start("lock /a reentrant within=%s", outer).Expect("error LockLost")
	})
}

func TestLossFailsAWaitingChild(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		outer := c.Hold("lock /a")
		c.Hold("lock /b")
		child := c.Start("lock /b within=%s", outer)
		s.awaitWaiters("/b", 1)
		s.revoke("/a", outer)
		child.Expect("error LockLost")
		s.awaitWaiters("/b", 0)
		s.requireStaysHeld("/a")
	})
}

func TestLostChildKeepsItsSlot(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		outer := c.Hold("lock /a")
		child := c.Hold("lock /b within=%s", outer)
		s.revoke("/b", child)
		child.Lost()
		c.Start("lock /b/c within=%s", outer).Expect("error Rejected second_child")
		child.ReleaseLost()
		c.Hold("lock /b within=%s", outer)
	})
}

func TestServerDetectsDeadlocks(t *testing.T) {
	run(t, func(s *scenario) {
		c := s.open("")
		older, younger := c.Hold("lock /x/a"), c.Hold("lock /x/b")
		survivor := c.Start("lock /x/b within=%s", c.Hold("lock /x/c within=%s", older))
		s.awaitWaiters("/x/b", 1)
		c.Start("lock /x/a within=%s", younger).Expect("error Deadlock")
		younger.Release()
		survivor.Held()
		require.Contains(s, s.cli("deadlocks"), "/x/a")
	})
}
