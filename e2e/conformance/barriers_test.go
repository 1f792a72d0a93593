//go:build unix

package conformance

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestGateBlocksWhileClosed(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		c.MustCall("gate-wait /gate")
		c.MustCall("gate-close /gate")
		c.MustCall("gate-close /gate")
		require.Equal(s, "closed", c.MustCall("get /gate"))
		waiter, canceled := c.StartCall("gate-wait /gate"), c.StartCall("gate-wait /gate")
		c.StartCall("gate-wait /gate wait=1").Expect("error NotAcquired timed_out")
		canceled.StartFollowUpCall("cancel")
		canceled.Expect("error Canceled")
		s.setValue("/gate", "still-closed")
		time.Sleep(time.Second) // the other wait has started by now
		waiter.RequirePending()

		c.MustCall("gate-open /gate")
		c.MustCall("gate-close /gate")
		waiter.Expect("ok")
	})
}

func TestBarrierOpensForAllAndWaitsForItsRound(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		c.StartCall("barrier /barrier count=0").Expect("error Rejected")
		c.StartCall("barrier /barrier count=3 wait=0.5").Expect("error NotAcquired timed_out")
		s.awaitReleased("/barrier")
		canceled := c.StartCall("barrier /barrier count=3")
		s.awaitHolder("/barrier")
		canceled.StartFollowUpCall("cancel")
		canceled.Expect("error Canceled")
		s.awaitReleased("/barrier")

		first, second := c.StartCall("barrier /barrier count=3"), c.StartCall("barrier /barrier count=3")
		s.awaitHolders("/barrier", 2)
		first.RequirePending()
		last := c.StartCall("barrier /barrier count=3")
		first.WaitHeld().StartFollowUpCall("release")
		second.WaitHeld().StartFollowUpCall("release")
		last.WaitHeld()
		s.awaitHolders("/barrier", 1)
		next := c.StartCall("barrier /barrier count=3")
		s.awaitHolders("/barrier", 2)
		first.RequirePending()
		second.RequirePending()
		last.Release()
		first.Expect("ok")
		second.Expect("ok")
		next.RequirePending()
	})
}

// A client's participants share a watch, which must outlive the one that started it.
func TestBarrierOpensAfterFirstParticipantCancels(t *testing.T) {
	runScenario(t, func(s *scenario) {
		c := s.openClient("")
		canceled := c.StartCall("barrier /barrier count=3")
		s.awaitHolders("/barrier", 1)
		participants := []*DriverCall{c.StartCall("barrier /barrier count=3")}
		s.awaitHolders("/barrier", 2)
		canceled.StartFollowUpCall("cancel")
		canceled.Expect("error Canceled")
		s.awaitHolders("/barrier", 1)
		participants = append(participants, c.StartCall("barrier /barrier count=3"), c.StartCall("barrier /barrier count=3"))
		for _, p := range participants {
			p.WaitHeld().StartFollowUpCall("release")
		}
		for _, p := range participants {
			p.Expect("ok")
		}
	})
}

func TestBarrierFailsIfLockIsLostWhileWaiting(t *testing.T) {
	runScenario(t, func(s *scenario) {
		waiter := s.openClient("").StartCall("barrier /barrier count=2")
		s.awaitHolder("/barrier")
		s.mustRunCLI("release /barrier --force")
		waiter.Expect("error LockLost")
		s.awaitReleased("/barrier")
	})
}

// The last participant comes and goes while the first cannot receive events.
func TestBarrierOpensForSlowParticipant(t *testing.T) {
	runScenario(t, func(s *scenario) {
		net := s.newFaultyNetwork()
		c := s.openClient("", net.clientEnv...)
		slow := c.StartCall("barrier /barrier count=2")
		s.awaitHolder("/barrier")
		net.partition()
		fast := s.openClient("").MustAcquire("barrier /barrier count=2")
		fast.StartFollowUpCall("release")
		s.awaitHolders("/barrier", 1)
		net.resetConnections()
		net.heal()
		slow.WaitHeld().Release()
		fast.Expect("ok")
	})
}
